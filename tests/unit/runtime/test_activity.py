"""Reads keep a server active, but only other activity wakes its jobs."""

import asyncio
from types import SimpleNamespace

import pytest

from rucket.runtime import activity as module
from rucket.runtime.activity import IDLE_AFTER_S, Activity, IdleTimer


def test_reads_end_idleness_but_keep_a_server_quiet():
    clock, wakeups = SimpleNamespace(now_s=0.0), []
    timer = IdleTimer(lambda: clock.now_s, lambda: wakeups.append(clock.now_s))
    timer.start(30.0, may_be_dormant=True)

    states = []
    for clock.now_s, note in (
        (20, timer.note_read),
        (40, timer.note_read),
        (50, timer.note),
        (60, timer.note),
        (100, timer.note_read),
        (110, timer.note_read),
    ):
        note()
        assert not timer.is_idle()
        states.append(timer.is_quiet())

    assert states == [False, True, False, False, True, True]
    assert wakeups == [50, 100]
    assert timer.awake_s() == 10


@pytest.mark.parametrize(
    ("now_s", "pause_s"), [(10.5, 2.0), (40.0, 2.0), (40.25, 1.75), (41.5, 0.5), (41.75, 2.25)]
)
def test_the_polls_of_a_quiet_server_end_at_multiples_of_their_interval(now_s, pause_s):
    clock = SimpleNamespace(now_s=0.0)
    timer = IdleTimer(lambda: clock.now_s, lambda: None)
    timer.start(30.0, may_be_dormant=True)
    clock.now_s = now_s

    assert timer.aligned_pause_s(2.0) == pause_s


@pytest.mark.parametrize("ending", ["change", "slow poll", "deadline"])
async def test_a_job_on_a_quiet_server_waits_through_reads(ending, monkeypatch):
    monkeypatch.setattr(module, "QUIET_POLL_S", 0.05 if ending == "slow poll" else 1e9)
    activity, clock = Activity(), SimpleNamespace(now_s=0.0)
    activity._now_s = lambda: clock.now_s
    with activity.shared(["maintenance"], may_be_dormant=True):
        activity.join("maintenance")
        for _ in range(3):
            clock.now_s += IDLE_AFTER_S / 2
            activity.note_read()
        job = asyncio.create_task(activity.wait_while_quiet(0.05 if ending == "deadline" else 1e9))

        if ending == "change":
            for _ in range(20):
                activity.note_read()
                await asyncio.sleep(0)
            assert not job.done()
            activity.note()
        await asyncio.wait_for(job, 60)

        assert activity.is_quiet() == (ending != "change")
        asyncio.get_running_loop().remove_reader(activity.descriptors["maintenance"])
