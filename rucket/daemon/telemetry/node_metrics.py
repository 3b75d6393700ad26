"""Updates the metrics of the node process."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn

from rucket.observe.metrics.cluster_metrics import QuorumMetrics
from rucket.observe.metrics.database_metrics import DatabaseHealthMetrics
from rucket.observe.metrics.upgrade_metrics import UpgradeMetrics
from rucket.ports.tasks import next_change_poll, next_poll
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, cluster_version

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.cluster import ClusterView
    from rucket.ports.index import IndexReader
    from rucket.ports.tasks import Tasks

_QUORUM_INTERVAL_S: Final = 1.0
_UPGRADE_INTERVAL_S: Final = 1.0


async def measure_quorum(tasks: Tasks, view: Callable[[], ClusterView]) -> NoReturn:
    """Updates the metrics that describe this node's view of the cluster."""
    metrics = QuorumMetrics()
    while True:
        metrics.update(view())
        await next_change_poll(tasks, _QUORUM_INTERVAL_S)  # An outage counts as activity.


async def measure_database(tasks: Tasks, view: Callable[[], ClusterView]) -> NoReturn:
    """Updates the metrics that describe the health of the metadata database."""
    metrics = DatabaseHealthMetrics()
    while True:
        if (database := view().database) is not None:
            metrics.update(database)
        await tasks.sleep(_QUORUM_INTERVAL_S)


async def measure_upgrade(tasks: Tasks, index: IndexReader) -> None:
    """Updates the upgrade metric until the upgrade to this release is finalized."""
    metrics = UpgradeMetrics()
    while True:
        with index.snapshot() as snapshot:
            is_finished = cluster_version(snapshot) >= NEWEST_CLUSTER_VERSION
        metrics.update(is_finished=is_finished)
        if is_finished:
            return
        await next_poll(tasks, _UPGRADE_INTERVAL_S)
