"""The load balancer leaves a region that is ready, but full, read-only or incomplete."""

import pytest

from rucket_platform.front import regions, steering
from tests.support.polling import wait_until_async
from tests.unit.platform.front.scripted_regions import scripted_lab


@pytest.fixture(autouse=True)
def _short_timers(monkeypatch):
    for name in ("_POLL_S", "_CHECK_PAUSE_S", "_BACKOFF_S"):
        monkeypatch.setattr(steering, name, 0.02)
    monkeypatch.setattr(regions, "_PROBATION_S", 0.0)
    monkeypatch.setattr(regions, "DEGRADED_S_MAX", 0.0)


async def _await_probes(*scripted):
    """Waits until the load balancer has had time to act on the regions' current state."""
    goals = [(each, each.probe_count + 15) for each in scripted]
    await wait_until_async(lambda: all(each.probe_count > goal for each, goal in goals))


@pytest.mark.parametrize(
    ("degraded", "reason"),
    [("writes", "cannot store new objects"), ("reads", "cannot read some objects")],
)
async def test_clients_leave_with_their_writes_and_return_after_the_repair(
    tmp_path, degraded, reason
):
    async with scripted_lab(tmp_path) as lab, lab.front():
        lab.eu.degraded, lab.us.has_writes = degraded, False
        await lab.await_waiting("region us has not caught up")
        assert await (await lab.connect()).get() == "eu"

        lab.us.has_writes = True
        await lab.await_region("us")
        await lab.await_waiting(f"region eu {reason}")

        lab.eu.degraded = ""
        await lab.await_region("eu")


@pytest.mark.parametrize("degraded", ["writes", "writes,commits", "reads,writes"])
async def test_clients_leave_only_for_a_region_that_can_write(tmp_path, degraded):
    async with scripted_lab(tmp_path, ("eu", "us", "ap")) as lab, lab.front():
        lab.us.degraded, lab.regions[2].is_ready = "writes", False
        await _await_probes(*lab.regions)
        lab.eu.degraded = degraded
        await _await_probes(lab.eu)
        assert lab.routing.active == "eu"

        lab.regions[2].is_ready = True

        await lab.await_region("ap")


async def test_a_read_only_region_is_left_although_it_cannot_confirm_its_writes(tmp_path):
    async with scripted_lab(tmp_path) as lab, lab.front():
        lab.eu.degraded, lab.us.has_writes = "writes,commits", False

        await lab.await_region("us")


async def test_a_short_degradation_moves_nobody(tmp_path, monkeypatch):
    monkeypatch.setattr(regions, "DEGRADED_S_MAX", 3600.0)
    async with scripted_lab(tmp_path) as lab, lab.front():
        lab.eu.degraded = "writes,commits"
        await _await_probes(lab.eu)

        assert lab.routing.active == "eu"


async def test_a_failover_prefers_a_region_that_can_write_and_accepts_a_full_one(tmp_path):
    async with scripted_lab(tmp_path, ("eu", "us", "ap")) as lab, lab.front():
        lab.us.degraded, lab.regions[2].has_writes = "writes", False
        await _await_probes(lab.us)

        lab.eu.is_ready = False
        await lab.await_region("ap")

        lab.regions[2].is_ready = False
        await lab.await_region("us")


async def test_a_pin_to_a_full_region_is_refused(tmp_path):
    async with scripted_lab(tmp_path) as lab, lab.front():
        lab.us.degraded = "writes"
        await _await_probes(lab.us)

        routing = await lab.pin("us")

        assert (routing.active, routing.refusal) == ("eu", "region us cannot store new objects")
