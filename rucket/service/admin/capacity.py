"""The usable capacity of a cluster, and the re-encoding that a change of its nodes causes."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.cluster.capacity import reencoding, usable_space
from rucket.cluster.placement import INITIAL_POLICY, ClusterMap, agreed_policy, placement_nodes
from rucket.ports.index import Table
from rucket.state.inspection.recount import all_rows
from rucket.state.rows import STATISTICS, agreed_placement, cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.records import ClusterNode
    from rucket.ports.devices import DeviceView
    from rucket.ports.index import Snapshot
    from rucket.service.context import GatewayContext


class UsableCapacity(msgspec.Struct, frozen=True):
    """The size of the large objects that a cluster can store with full redundancy.

    Attributes:
        total_bytes: The size that fits on empty devices.
        free_bytes: The size that can still be added.
        limiting_node: The node that will be full first.
    """

    total_bytes: int
    free_bytes: int
    limiting_node: str


class Reencoding(msgspec.Struct, frozen=True):
    """The rewrite of all large objects that follows a change of the nodes.

    Attributes:
        current, wanted: The layouts, such as ``3+2`` or ``replicas``.
        from_bytes: The size from which objects and parts are rewritten.
        size_bytes_max: The size of all stored objects, including those that are too small.
    """

    current: str
    wanted: str
    from_bytes: int
    size_bytes_max: int


async def usable_capacity(
    context: GatewayContext, devices: Mapping[str, Sequence[DeviceView]]
) -> UsableCapacity | None:
    """Returns the usable capacity, or None on a single server or if a node has not reported."""
    if context.cluster is None:
        return None
    cluster_map, preferred = context.index.read(_cluster_map), context.fragments
    working = {name: [it for it in found if it.state == "ok"] for name, found in devices.items()}
    free_bytes = {name: sum(it.free_bytes for it in found) for name, found in working.items()}
    size_bytes = {
        name: free_bytes[name] + sum(it.used_bytes for it in found)
        for name, found in working.items()
    }
    total = await context.tasks.run_blocking(usable_space, cluster_map, preferred, size_bytes)
    free = await context.tasks.run_blocking(usable_space, cluster_map, preferred, free_bytes)
    if total is None or free is None:
        return None
    return UsableCapacity(total.size_bytes, free.size_bytes, free.node)


def reencoding_for(context: GatewayContext, nodes: Sequence[ClusterNode]) -> Reencoding | None:
    """Returns what would be re-encoded if the cluster consisted of `nodes`."""
    with context.index.snapshot() as snapshot:
        before = _cluster_map(snapshot, include_out=True)
        after = before.with_nodes(placement_nodes(nodes, include_out=True))
        layouts = reencoding(before, after, context.fragments)
        if layouts is None:
            return None
        counts = (STATISTICS.decode(row) for _, row in all_rows(snapshot, Table.BUCKET_STATISTICS))
        size_bytes = sum(each.size_bytes + each.noncurrent_size_bytes for each in counts)
    return Reencoding(*layouts, context.fragments_from_bytes, size_bytes)


def _cluster_map(snapshot: Snapshot, *, include_out: bool = False) -> ClusterMap:
    policy = agreed_policy(agreed_placement(snapshot).choice) or INITIAL_POLICY
    return ClusterMap(placement_nodes(cluster_nodes(snapshot), include_out=include_out), policy)
