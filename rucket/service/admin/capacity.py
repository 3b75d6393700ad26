"""The usable capacity of a cluster, and the re-encoding that a change of its nodes causes."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.cluster.capacity import reencoding, usable_space
from rucket.cluster.placement import INITIAL_POLICY, ClusterMap, agreed_policy, placement_nodes
from rucket.ports.index import Table
from rucket.service.admin.problems import is_fresh
from rucket.state.inspection.recount import all_rows
from rucket.state.kept_tolerance import kept_tolerance
from rucket.state.rows import STATISTICS, agreed_placement, cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.records import ClusterNode
    from rucket.ports.devices import DeviceView
    from rucket.ports.index import Snapshot
    from rucket.ports.monitoring import NodeStatus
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
    context: GatewayContext,
    statuses: Mapping[str, NodeStatus],
    cluster_map: ClusterMap | None = None,
) -> UsableCapacity | None:
    """Returns the usable capacity, or None on a single server or if a node has not reported.

    Args:
        cluster_map: The placement to assume instead of the current placement.
    """
    if context.cluster is None:
        return None
    cluster_map, preferred = cluster_map or context.index.read(read_cluster_map), context.fragments
    disks = {
        name: working_disks(status)
        for name, status in statuses.items()
        if is_fresh(status) and status.devices
    }
    free_bytes = {
        name: [sum(it.free_bytes for it in disk) for disk in found] for name, found in disks.items()
    }
    size_bytes = {
        name: [sum(it.free_bytes + it.used_bytes for it in disk) for disk in found]
        for name, found in disks.items()
    }
    total = await context.tasks.run_blocking(usable_space, cluster_map, preferred, size_bytes)
    free = await context.tasks.run_blocking(usable_space, cluster_map, preferred, free_bytes)
    if total is None or free is None:
        return None
    return UsableCapacity(total.size_bytes, free.size_bytes, free.node)


def working_disks(status: NodeStatus) -> list[list[DeviceView]]:
    """Returns the devices that accept blobs, grouped by disk."""
    disk_of = {number: disk.devices[0] for disk in status.disks for number in disk.devices}
    disks: dict[int, list[DeviceView]] = {}
    for device in status.devices:
        if device.state == "ok":
            disks.setdefault(disk_of.get(device.number, device.number), []).append(device)
    return list(disks.values())


def reencoding_for(context: GatewayContext, nodes: Sequence[ClusterNode]) -> Reencoding | None:
    """Returns what would be re-encoded if the cluster consisted of `nodes`."""
    with context.index.snapshot() as snapshot:
        before = read_cluster_map(snapshot, include_out=True)
        after = before.with_nodes(placement_nodes(nodes, include_out=True))
        layouts = reencoding(before, after, context.fragments)
        if layouts is None:
            return None
        counts = (STATISTICS.decode(row) for _, row in all_rows(snapshot, Table.BUCKET_STATISTICS))
        size_bytes = sum(each.size_bytes + each.noncurrent_size_bytes for each in counts)
    return Reencoding(*layouts, context.fragments_from_bytes, size_bytes)


def read_cluster_map(snapshot: Snapshot, *, include_out: bool = False) -> ClusterMap:
    """Returns the current placement, which by default omits the nodes that are marked out."""
    choice = agreed_placement(snapshot).choice
    policy = agreed_policy(choice, kept_tolerance(snapshot, choice)) or INITIAL_POLICY
    return ClusterMap(placement_nodes(cluster_nodes(snapshot), include_out=include_out), policy)
