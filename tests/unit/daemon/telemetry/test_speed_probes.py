"""Slow disks and slow nodes are listed as problems."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from rucket.daemon.telemetry.speed_probes import probe_disk, slow_nodes
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import StorageFullError
from rucket.observe.metrics.health_metrics import SpeedMetrics
from rucket.observe.problems.problem_watch import MonitorState, ProblemMonitor
from rucket.observe.problems.readings import Readings
from tests.unit.fakes import FakeClock


def _problems(metrics):
    readings = Readings.collect([metrics._sync, metrics._slow])
    found = ProblemMonitor("a", 1, MonitorState(0)).evaluate(readings, 0)
    return [(each.name, each.node) for each in found if each.name.endswith("Slow")]


async def test_a_disk_is_a_problem_while_three_probes_in_a_row_are_slow(
    tmp_path, monkeypatch, caplog
):
    clock, metrics, seen = FakeClock(), SpeedMetrics(), []
    syncs_ms = [400, 400, 1, 400, 400, 400, 400, None, 1]

    def sync(_):
        if (sync_ms := syncs_ms.pop(0)) is None:
            raise StorageFullError("the disk is full")
        clock.now_ms += sync_ms

    async def sleep(_):
        seen.append(bool(_problems(metrics)))
        if not syncs_ms:
            raise asyncio.CancelledError

    async def run_blocking(work):
        return work()

    monkeypatch.setattr("os.fdatasync", sync)
    tasks = SimpleNamespace(
        sleep=sleep, run_blocking=run_blocking, note_activity=lambda: None, is_dormant=lambda: False
    )

    with pytest.raises(asyncio.CancelledError):
        await probe_disk(tasks, clock, OsDisk(), str(tmp_path), metrics)

    assert seen == [False] * 6 + [True, True, False, False]
    assert caplog.text.count("a sync takes 400 ms") == 1
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("peers", "slow"),
    [({"b": True, "c": False}, ["b"]), ({"b": True, "c": True}, ["a"]), ({"b": False}, [])],
)
def test_a_slow_node_is_a_problem_until_it_is_removed(peers, slow):
    metrics = SpeedMetrics()

    metrics.compared(slow_nodes("a", peers))
    assert _problems(metrics) == [("RucketNodeSlow", name) for name in slow]

    metrics.compared(slow_nodes("a", {}))
    assert _problems(metrics) == []
