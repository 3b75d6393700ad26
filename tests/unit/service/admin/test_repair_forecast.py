"""The remaining time of a repair is shown only if it is known."""

import pytest

from rucket.ports.cluster import NodeReport, NodeWork, RepairProgress
from rucket.service.admin.repair_forecast import RATE_AGE_MS_MAX, RepairForecast, forecast_repair
from rucket.state.job_controls import pause_job
from tests.unit.service.world import World


@pytest.mark.parametrize(
    ("remaining_bytes", "rate", "age_ms", "expected"),
    [
        (1000, 300, 0, RepairForecast(1000, 300, 4)),
        (1000, 300, RATE_AGE_MS_MAX + 1, RepairForecast(1000)),
        (1000, None, 0, RepairForecast(1000)),
        (None, 300, 0, RepairForecast()),
        (0, None, 0, RepairForecast(0, None, 0)),
    ],
)
def test_the_time_needs_a_size_and_a_recent_rate(remaining_bytes, rate, age_ms, expected):
    context = World(0).gateway
    progress = RepairProgress(remaining_bytes, rate, context.clock.wall_ms() - age_ms)

    assert forecast_repair(context, progress) == expected


def test_a_paused_repair_has_no_remaining_time():
    world = World(0)
    world.commits.apply(pause_job(bytes(range(16)), "repair", is_paused=True))
    progress = RepairProgress(1000, 300, world.gateway.clock.wall_ms())

    assert forecast_repair(world.gateway, progress) == RepairForecast(1000)


def test_a_paused_repair_cannot_know_that_nothing_remains():
    world = World(0)
    world.commits.apply(pause_job(bytes(range(16)), "repair", is_paused=True))

    assert forecast_repair(world.gateway, RepairProgress(0)) == RepairForecast()


def test_blobs_that_await_reencoding_are_not_reported_as_zero_bytes():
    report = NodeReport(NodeWork(missing_blobs=3), progress=RepairProgress(0))

    assert report.known_progress.remaining_bytes is None
