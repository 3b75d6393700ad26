"""Derives the failures that a cluster can still survive from the reports of its nodes."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.cluster.tolerance import NodeCondition, Tolerance, new_layouts, tolerance
from rucket.model.errors import OperatingError
from rucket.model.identifiers.slot_ids import SLOT_COUNT_MAX
from rucket.model.records import NodeState
from rucket.ports.cluster import VOTING_ROLES
from rucket.ports.jobs import JobName
from rucket.ports.machine import DiskStatus
from rucket.service.admin.capacity import read_cluster_map
from rucket.service.admin.node_queries import query_nodes
from rucket.service.admin.problems import is_fresh
from rucket.state.job_controls import read_job_controls
from rucket.state.rows import cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.cluster.erasure import Profile
    from rucket.ports.cluster import ClusterView, RepairGaps
    from rucket.ports.machine import MachineView
    from rucket.ports.monitoring import Monitoring, NodeStatus
    from rucket.service.context import GatewayContext, ServiceContext

_VIEW_WAIT_S_MAX: Final = 3.0
_READABLE_STATES: Final = frozenset({"ok", "draining", "drained"})
_UNKNOWN: Final = NodeCondition(1, SLOT_COUNT_MAX, shares_metadata_disk=True)


class ToleranceBounds(NamedTuple):
    """The range in which the true tolerance lies.

    Attributes:
        assured: The figures that operators see, which never overstate.
        after_repair: The figures if only the nodes and disks that are down lacked data. An alert
            uses them, so that it stays silent while nodes merely count or move blobs.
    """

    assured: Tolerance
    after_repair: Tolerance


async def cluster_view(context: ServiceContext) -> ClusterView | None:
    """Returns this node's view, or None on a single server or while the node process restarts."""
    if context.cluster is not None:
        with suppress(OperatingError, TimeoutError):
            return await context.tasks.within(_VIEW_WAIT_S_MAX, context.cluster.view())
    return None


async def node_statuses(
    context: ServiceContext, monitoring: Monitoring | None
) -> dict[str, NodeStatus]:
    """Returns the status of each node that responds."""
    if monitoring is None:
        return {}
    return await query_nodes(context, monitoring.nodes(), monitoring.status)


async def current_tolerance(
    context: GatewayContext, statuses: Mapping[str, NodeStatus] | None = None
) -> Tolerance | None:
    """Returns what the cluster can lose now, or None on a single server or if that is unknown."""
    view = None if context.monitoring is None else await cluster_view(context)
    if view is None:
        return None
    if statuses is None:
        statuses = await node_statuses(context, context.monitoring)
    bounds = await tolerance_bounds(context, context.fragments, view, statuses)
    assured = bounds.assured
    if context.machine is not None and _lacks_separate_disks(context.machine.view(), statuses):
        assured = msgspec.structs.replace(assured, disks=0)
    return msgspec.structs.replace(assured, is_one_machine=context.settings.is_one_machine)


def _lacks_separate_disks(machine: MachineView, statuses: Mapping[str, NodeStatus]) -> bool:
    """Returns whether two nodes of a machine have data on one disk, which placement cannot see.

    The devices of a converted server belong to the first node until they have been drained.
    """
    devices = (device for each in statuses.values() for device in each.devices)
    is_shared = any(each.state is DiskStatus.SHARED for each in machine.disks)
    return is_shared or any(each.state == "draining" for each in devices)


async def tolerance_bounds(
    context: ServiceContext,
    preferred: Profile | None,
    view: ClusterView,
    statuses: Mapping[str, NodeStatus],
) -> ToleranceBounds:
    """Computes the tolerance from the statuses of the nodes that have responded."""
    with context.index.snapshot() as snapshot:
        cluster_map = read_cluster_map(snapshot)
        # A paused job does not notice new losses.
        is_paused = JobName.REPAIR in read_job_controls(snapshot).paused
        gone = {node.name for node in cluster_nodes(snapshot) if node.state is NodeState.GONE}
    layouts = set(new_layouts(cluster_map, preferred))
    assured, after_repair = {}, {}
    for name, status in statuses.items():
        if not is_fresh(status):
            assured[name], after_repair[name] = _UNKNOWN, NodeCondition()
            continue
        gaps = status.gaps
        layouts.update(gaps.layouts if gaps else ())
        if is_paused or (gaps and gaps.placement != cluster_map.fingerprint):
            gaps = None
        assured[name], after_repair[name] = _conditions(status, gaps)
    voters = {
        each.name: each.role in VOTING_ROLES and each.name not in gone for each in view.voters
    }
    run = context.tasks.run_blocking
    unverified = [
        it.name for it in cluster_map.nodes if assured.get(it.name) != after_repair.get(it.name)
    ]
    lower = await run(tolerance, cluster_map, layouts, assured, voters)
    upper = await run(tolerance, cluster_map, layouts, after_repair, voters)
    return ToleranceBounds(
        msgspec.structs.replace(lower, unverified_nodes=tuple(unverified)), upper
    )


def shares_metadata_disk(status: NodeStatus) -> bool:
    """Returns whether a node may have a device on the disk of its data directory."""
    return not status.disks or any(each.has_metadata for each in status.disks)


def _conditions(status: NodeStatus, gaps: RepairGaps | None) -> tuple[NodeCondition, NodeCondition]:
    """Returns a node's worst possible condition, and the condition that its failed disks cause."""
    is_shared = shares_metadata_disk(status)
    failed = {each.number for each in status.devices if each.state not in _READABLE_STATES}
    if gaps is None:
        worst = _UNKNOWN._replace(shares_metadata_disk=is_shared)
    else:
        # The count does not cover a device that hangs, or that has failed since the count.
        uncounted = len(failed - set(gaps.lost_devices))
        fragment_gap = gaps.fragment_count and max(gaps.fragment_count, len(gaps.lost_devices))
        replica_gap = min(1, gaps.replica_count + uncounted)
        worst = NodeCondition(replica_gap, fragment_gap + uncounted, is_shared)
    has_no_device = bool(failed) and len(failed) == len(status.devices)
    return worst, NodeCondition(int(has_no_device), min(worst.fragment_gap, len(failed)), is_shared)
