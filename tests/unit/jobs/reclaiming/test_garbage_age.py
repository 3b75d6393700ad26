"""The metrics of garbage that waits for its removal."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

from rucket.jobs.reclaiming.garbage_age import INTERVAL_S, measure_garbage, watch_garbage
from rucket.model.hlc import LOGICAL_BITS
from rucket.state.rows import put_garbage
from tests.unit.fakes import FakeClock
from tests.unit.service.world import World


def test_the_oldest_garbage_decides_the_age() -> None:
    """It is found beyond the first scan, and the age is 0 without garbage."""
    world, clock = World(), FakeClock()
    gateway = replace(world.gateway, clock=clock)
    assert world.run(measure_garbage(gateway)) == (0, 0.0)
    with world.index.transaction() as transaction:
        for number in range(1500):
            since_ms = clock.wall_ms() - (90_000 if number == 1200 else 1000)
            put_garbage(transaction, number.to_bytes(16), since_ms << LOGICAL_BITS)

    assert world.run(measure_garbage(gateway)) == (1500, 90.0)


def test_a_node_with_an_outdated_index_reports_no_age() -> None:
    """Its index may still list garbage that was collected long ago."""
    world = World()
    seen: list[object] = []
    metrics = SimpleNamespace(
        measured=lambda *values: seen.append(values), unknown=lambda: seen.append(None)
    )
    gateway = replace(world.gateway, cluster=object())

    async def scenario() -> None:
        world.tasks.spawn(watch_garbage(gateway, metrics, lambda: bool(seen)), "watch")
        await world.tasks.sleep(1.5 * INTERVAL_S)

    world.run(scenario())

    assert seen[:2] == [None, (0, 0.0)]
