"""What the background jobs of a node move together."""

import asyncio

import pytest

from rucket.jobs.pacing.throttle import Pacer, Throttle
from rucket.jobs.reclaiming.compaction import PacedCompaction
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system_threads import SystemThreads
from tests.unit.fakes import FakeClock


class _Device:
    def step(self) -> int:
        return 100


def test_jobs_share_one_budget() -> None:
    """Each waits for what the others have moved; time that nobody used is gone."""
    clock = FakeClock()
    throttle = Throttle(clock, SystemThreads(), 100)

    assert [throttle.pause_s(50), throttle.pause_s(100)] == [0.5, 1.5]
    clock.now_ms += 10_000
    assert throttle.pause_s(200) == 2.0


def test_without_a_budget_no_job_waits_for_another() -> None:
    """Their own rates hold."""
    throttle = Throttle(FakeClock(), SystemThreads(), 0)

    assert throttle.pause_s(1 << 40) == 0.0


def test_what_is_sent_waits_for_what_was_sent_before() -> None:
    """A short burst is free; all else takes as long as it should."""
    clock = FakeClock()
    throttle = Throttle(clock, SystemThreads(), 1000, burst_s=0.25)

    assert [throttle.wait_s(500) for _ in range(4)] == pytest.approx([0.0, 0.25, 0.75, 1.25])
    clock.now_ms += 60_000
    assert throttle.wait_s(10) == 0.0


def test_the_lower_of_both_rates_holds() -> None:
    """That of the job, and what the budget has left."""

    async def pauses(own: int, common: int) -> list[float]:
        throttle = Throttle(FakeClock(), SystemThreads(), common)
        paced = PacedCompaction(AsyncioTasks(1), [_Device()], own, throttle=throttle)
        return [(await paced.step()).pause_s, (await paced.step()).pause_s]

    assert asyncio.run(pauses(50, 100)) == [2.0, 2.0]
    assert asyncio.run(pauses(1000, 100)) == [1.0, 2.0]


@pytest.mark.parametrize(("own", "common"), [(100, 0), (0, 100), (100, 100)])
def test_the_time_spent_working_is_deducted_from_the_pause(own: int, common: int) -> None:
    clock = FakeClock()
    pacer = Pacer(clock, own, Throttle(clock, SystemThreads(), common))
    pauses_s = []
    for worked_ms in (250, 750, 5000, 0):
        clock.now_ms += worked_ms
        pauses_s.append(pacer.pause_s(100))
        clock.now_ms += round(pauses_s[-1] * 1000)

    assert pauses_s == pytest.approx([0.75, 0.25, 0, 1])
