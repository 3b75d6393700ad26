"""Detects slow disks and slow nodes.

The disks are probed instead of timing the requests' writes, so that the result does not depend on
the workload and a slow disk is noticed on an idle cluster node too. An idle single server stops
probing, so that its disks can sleep.
"""

from __future__ import annotations

import logging
import math
from collections import deque
from contextlib import closing
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import OperatingError
from rucket.observe.metrics.health_metrics import SLOW_DISK_S
from rucket.ports.tasks import wait_while_dormant

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.observe.metrics.health_metrics import SpeedMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk
    from rucket.ports.tasks import Tasks

INTERVAL_S: Final = 10.0
_CONFIRMATION_INTERVAL_S: Final = 2.0
_PROBE_COUNT: Final = 3
_DATA: Final = bytes(512)

_logger = logging.getLogger(__name__)


async def probe_disk(
    tasks: Tasks, clock: Clock, disk: Disk, path: str, metrics: SpeedMetrics
) -> NoReturn:
    """Measures the sync time of the disk that holds `path`, until cancelled."""

    def probe() -> float:
        with closing(disk.create_unnamed(path)) as file:
            started_s = clock.monotonic_s()
            file.write_at(0, [_DATA])
            file.sync_data()
            return clock.monotonic_s() - started_s

    recent_s = deque([0.0], _PROBE_COUNT)
    was_slow = False
    metrics.probed(path, 0.0)
    while True:
        is_suspect = recent_s[-1] > SLOW_DISK_S and not was_slow
        if is_suspect or was_slow:
            tasks.note_activity()
        await tasks.sleep(_CONFIRMATION_INTERVAL_S if is_suspect else INTERVAL_S)
        await wait_while_dormant(tasks)
        metrics.probing(path, clock.wall_ms())
        try:
            recent_s.append(await tasks.run_blocking(probe))
        except OperatingError, FileNotFoundError:  # Full and failed disks have their own alerts.
            recent_s.append(0.0)
            metrics.probed(path, math.nan)
            continue
        sync_s = min(recent_s)
        metrics.probed(path, sync_s)
        if sync_s > SLOW_DISK_S and not was_slow:
            _logger.warning(
                "the disk that holds %s is slow: a sync takes %.0f ms. Check its load and health",
                path,
                sync_s * 1000,
            )
        was_slow = sync_s > SLOW_DISK_S


async def report_slow_nodes(
    tasks: Tasks, name: str, peers: Callable[[], Mapping[str, bool]], metrics: SpeedMetrics
) -> NoReturn:
    """Publishes which nodes are slow, until cancelled.

    Args:
        name: The name of this node.
        peers: Returns whether each reachable peer responds slowly.
    """
    while True:
        metrics.compared(slow_nodes(name, peers()))
        await tasks.sleep(INTERVAL_S)


def slow_nodes(name: str, peers: Mapping[str, bool]) -> dict[str, bool]:
    """Returns whether each node is slow. If all peers seem slow, the cause is the local node."""
    is_local = len(peers) > 1 and all(peers.values())
    return {peer: is_slow and not is_local for peer, is_slow in peers.items()} | {name: is_local}
