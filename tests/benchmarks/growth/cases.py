"""The list of all cases, and the function that runs a case."""

from __future__ import annotations

import asyncio
import tempfile
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.ports.jobs import JobName
from tests.benchmarks.growth import cluster_cases, node_cases, stream_cases
from tests.benchmarks.growth.server import running_server

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from contextlib import AbstractContextManager

    from tests.benchmarks.growth.server import Server

FACTOR: Final = 10
COST_FACTOR_MAX: Final = 12
COUNT_STEP: Final = 50
"""The number of objects must be a multiple of this."""

CASES: Final[dict[str, Callable[[Server], Awaitable[None]]]] = {
    JobName.GARBAGE: node_cases.garbage,
    JobName.ORPHANS: node_cases.orphans,
    JobName.MISSED_DELETIONS: cluster_cases.missed_deletions,
    JobName.COMPACTION: node_cases.compaction,
    JobName.DRAIN: node_cases.drain,
    JobName.CHECKPOINTS: node_cases.checkpoints,
    JobName.HISTORY: stream_cases.history,
    JobName.KEY_ROTATION: node_cases.key_rotation,
    JobName.LIFECYCLE: node_cases.lifecycle,
    JobName.SCRUB: node_cases.scrub,
    JobName.EVENTS: stream_cases.events,
    JobName.NOTIFICATIONS: stream_cases.notifications,
    JobName.AUDIT: stream_cases.audit,
    JobName.ACCESS_LOGS: stream_cases.access_logs,
    JobName.BACKUP: node_cases.backup,
    JobName.BUCKET_REPLICATION: stream_cases.bucket_replication,
    JobName.REPLICATION_TARGETS: stream_cases.replication_targets,
    JobName.REGION_COMPARISON: stream_cases.region_comparison,
    JobName.REGION_REFETCH: stream_cases.region_refetch,
    JobName.REGION_REPLICATION: stream_cases.region_replication,
    JobName.REPAIR: cluster_cases.refill,
    JobName.SURPLUS: cluster_cases.surplus,
    JobName.ABSENT_REPLICAS: cluster_cases.absent_replicas,
    JobName.REBALANCE: cluster_cases.rebalance,
    JobName.RE_ENCODING: cluster_cases.re_encoding,
    # This work is not a job of its own.
    "repair-comparison": cluster_cases.comparison,
    "redundancy-survey": cluster_cases.redundancy_survey,
    "garbage-metrics": node_cases.garbage_age,
    "blob-listing": node_cases.blob_listing,
    "snapshot-loading": node_cases.snapshot_loading,
}


def cost_of(
    name: str,
    count: int,
    meter: Callable[[list[float]], AbstractContextManager[None]],
    directory: Path | None = None,
) -> float:
    """Runs a case with `count` objects on a new server, and returns the result of `meter`."""
    costs: list[float] = []

    async def run(root: Path) -> None:
        async with running_server(root, count, partial(meter, costs)) as server:
            await CASES[name](server)

    with tempfile.TemporaryDirectory(prefix="rucket-growth-", dir=directory) as root:
        asyncio.run(run(Path(root)))
    assert costs, f"the case {name} measured nothing"
    return sum(costs)
