"""Reports the rate limits that clients have recently reached. The caller must authorize this."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.ports.monitoring import REACHED_LIMITS_MAX, ReachedLimit
from rucket.service.admin.node_queries import monitoring_of, query_nodes

if TYPE_CHECKING:
    from rucket.service.context import GatewayContext


class ReachedLimits(msgspec.Struct, frozen=True):
    """The limits that clients have recently reached in this region.

    Attributes:
        limits: The totals of the responding nodes, starting with the most recent limit.
        missing_nodes: The nodes that did not respond, and may have reached further limits.
    """

    limits: tuple[ReachedLimit, ...]
    missing_nodes: tuple[str, ...]


async def reached_limits(context: GatewayContext) -> ReachedLimits:
    """Combines the reports of all nodes, which are up to ten seconds old.

    Raises:
        InvalidRequest: The gateway was built without monitoring.
    """
    monitoring = monitoring_of(context)
    nodes = monitoring.nodes()
    statuses = await query_nodes(context, nodes, monitoring.status)
    totals: dict[tuple[str, str, str], ReachedLimit] = {}
    for status in statuses.values():
        for each in status.reached_limits:
            key = each.scope, each.name, each.limit
            total = totals.get(key) or ReachedLimit(*key)
            totals[key] = ReachedLimit(
                *key,
                max(total.last_reached_ms, each.last_reached_ms),
                total.refused_requests + each.refused_requests,
                total.delay_s + each.delay_s,
            )
    newest = sorted(totals.values(), key=lambda each: -each.last_reached_ms)
    missing = tuple(node for node in nodes if node not in statuses)
    return ReachedLimits(tuple(newest[:REACHED_LIMITS_MAX]), missing)
