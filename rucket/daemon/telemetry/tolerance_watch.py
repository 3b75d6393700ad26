"""Publishes how many more nodes and disks the cluster can lose, while this node is the leader."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import OperatingError
from rucket.observe.metrics.tolerance_metrics import ToleranceFigures, ToleranceMetrics
from rucket.ports.tasks import next_poll, wait_while_dormant
from rucket.service.admin.failure_tolerance import cluster_view, node_statuses, tolerance_bounds

if TYPE_CHECKING:
    from rucket.cluster.erasure import Profile
    from rucket.ports.monitoring import Monitoring
    from rucket.service.context import ServiceContext

INTERVAL_S: Final = 10.0

_logger = logging.getLogger(__name__)


async def watch_tolerance(
    context: ServiceContext, monitoring: Monitoring, preferred: Profile | None
) -> NoReturn:
    """Updates the metrics until cancelled. Only the leader queries the other nodes."""
    metrics = ToleranceMetrics()
    while True:
        metrics.record(await _measure(context, monitoring, preferred))
        await next_poll(context.tasks, INTERVAL_S)
        # Dormant nodes publish no status. The figures still hold, because a failure wakes them.
        await wait_while_dormant(context.tasks)


async def _measure(
    context: ServiceContext, monitoring: Monitoring, preferred: Profile | None
) -> ToleranceFigures | None:
    view = await cluster_view(context)
    if view is None or view.leader != view.node:
        return None
    try:
        statuses = await node_statuses(context, monitoring)
        assured, after_repair = await tolerance_bounds(context, preferred, view, statuses)
    except OperatingError as error:
        _logger.debug("cannot compute the tolerated failures at the moment: %s", error)
        return None
    margins = {
        "all": (assured.nodes, assured.disks),
        "replicated": (assured.replicated.nodes, assured.replicated.disks),
    }
    if coded := assured.erasure_coded:
        margins["erasure_coded"] = coded.nodes, coded.disks
    return ToleranceFigures(margins, is_exhausted=not after_repair.disks)
