"""The state of a whole region in one response: nodes, devices, replication and problems.

The overview needs no quorum. It reflects the view of the node that handles the request. A node is
reported as healthy only if its health has been confirmed.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.cluster.tolerance import Tolerance  # noqa: TC001 -- msgspec reads annotations
from rucket.model.records import ClusterNode, NodeState
from rucket.observe.problems.problem_rules import REPLICAS_MISSING
from rucket.ports.cluster import UNREACHABLE
from rucket.ports.machine import DiskStatus, MachineDisk
from rucket.ports.monitoring import NodeStatus, Severity
from rucket.service.admin.capacity import UsableCapacity, usable_capacity
from rucket.service.admin.failure_tolerance import cluster_view, current_tolerance
from rucket.service.admin.machine_problems import with_disk_problems
from rucket.service.admin.node_queries import deployment_of, monitoring_of, query_nodes
from rucket.service.admin.problem_causes import IN_MAINTENANCE, PLANNED, Diagnosis, diagnose
from rucket.service.admin.problems import (
    combine_problems,
    has_quorum,
    is_fresh,
    unique,
    with_cluster_problems,
    with_paused_jobs,
)
from rucket.service.admin.region_problems import with_region_problems
from rucket.service.admin.repair_forecast import RepairForecast, forecast_repair
from rucket.state.compression_totals import compression_totals
from rucket.state.job_controls import read_job_controls
from rucket.state.rows import cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.ports.cluster import MemberView
    from rucket.ports.devices import DeviceView
    from rucket.ports.machine import MachineView
    from rucket.ports.monitoring import Problem
    from rucket.service.context import GatewayContext
    from rucket.service.geo.progress.status import GeoView, OtherRegionView

_NO_QUORUM: Final = "The node has no quorum and cannot serve requests."
_NO_DATABASE: Final = "The metadata database is unavailable."
_COUNTING: Final = "The node has started, and is checking whether it has all of its data."
_REBUILDING: Final = "The node is rebuilding missing replicas or fragments."
_CONVERTING: Final = "The objects of the converted server are still being moved."


@enum.unique
class State(enum.StrEnum):
    """The state of a node or a region. Only a node can be unreachable.

    A region is healthy only if it has no problem, and every node has been checked.
    """

    HEALTHY = "healthy"
    MAINTENANCE = "maintenance"
    DEGRADED = "degraded"
    CRITICAL = "critical"
    UNREACHABLE = "unreachable"
    UNKNOWN = "unknown"


class NodeOverview(msgspec.Struct, frozen=True):
    """A node's entry in the overview.

    The figures that come from the node itself are None or empty if there is no recent status report
    from the node.

    Attributes:
        reason: Why the node is not healthy.
        role: leader, follower or learner. Empty if the role is unknown or the server is standalone.
        membership: member or leaving.
        maintenance_until_ms: The end of the current maintenance window, if there is one.
        repair: The remaining bytes and time, or None if the node knows of no missing blobs.
        is_rebuilding: Whether the node is degraded only because it lacks replicas or fragments.
        encrypts_bulk_data: False if the node permits unencrypted bulk connections.
    """

    name: str
    state: State
    reason: str
    role: str
    address: str
    location: str
    zone: str
    membership: str
    is_out: bool
    maintenance_until_ms: int | None
    behind_entries: int | None
    version: str = ""
    started_ms: int | None = None
    requests_per_s: float | None = None
    used_bytes: int | None = None
    capacity_bytes: int | None = None
    devices: tuple[DeviceView, ...] = ()
    repair: RepairForecast | None = None
    is_rebuilding: bool = False
    encrypts_bulk_data: bool | None = None


class Overview(msgspec.Struct, frozen=True):
    """The overview of a region.

    Attributes:
        node: The node that handled the request.
        has_quorum: Whether that node can serve requests. Always true on a standalone server.
        bucket_count, object_count, stored_bytes: The totals, or None if no node has reported them.
            The bytes include noncurrent versions.
        missing_blobs: The under-replicated blobs that the responding nodes have counted.
        regions: The status of replication to each of the other regions.
        target_lag_s: The bucket replication lag of each target.
        usable: What the cluster can store, or None on a single server or if that is unknown.
        database_error: Why the metadata database fails this node's reads or commits, if it does.
        tolerance: What the cluster can still lose, or None on a single server or if unknown.
        disks: The directories of one machine with parity. Empty for any other store.
        compression_saved_bytes: How much smaller compression has made the stored data, before
            redundancy. `stored_bytes` has the uncompressed size.
        notices: What an operator should know, although it does not affect `state`.
    """

    region: str
    state: State
    node: str
    is_cluster: bool
    has_quorum: bool
    nodes: tuple[NodeOverview, ...]
    bucket_count: int | None
    object_count: int | None
    stored_bytes: int | None
    missing_blobs: int
    regions: tuple[OtherRegionView, ...]
    target_lag_s: dict[str, float]
    problems: tuple[Problem, ...]
    usable: UsableCapacity | None = None
    database_error: str = ""
    tolerance: Tolerance | None = None
    disks: tuple[MachineDisk, ...] = ()
    compression_saved_bytes: int = 0
    notices: tuple[Problem, ...] = ()


async def get_overview(context: GatewayContext) -> Overview:
    """Collects the status of all nodes within a bounded time."""
    monitoring = monitoring_of(context)
    with context.index.snapshot() as snapshot:
        known = {
            node.name: node for node in cluster_nodes(snapshot) if node.state is not NodeState.GONE
        }
    local_node, *peers = monitoring.nodes()
    is_cluster = context.cluster is not None
    names = [local_node, *sorted({*peers, *(known if is_cluster else ())} - {local_node})]
    statuses = await query_nodes(context, names, monitoring.status)
    view = await cluster_view(context)
    geo = await _geo_view(context)
    disks = () if context.machine is None else _disks_of(context.machine.view(), statuses)
    rows = [*known.values()] if is_cluster else []
    found = combine_problems(names, statuses, rows, context.clock.wall_ms())
    found = with_paused_jobs(found, context.index.read(read_job_controls).paused)
    if is_cluster:
        found = with_cluster_problems(found, local_node, view)
    if disks:
        found = with_disk_problems(found, disks)
    problems, notices = _diagnosis(context, found, geo)
    members = {} if view is None else {each.name: each for each in view.members}
    can_serve = not is_cluster or has_quorum(view)
    database = None if view is None else view.database
    database_error = "" if database is None else database.read_error or database.commit_error
    nodes = []
    for name in sorted(names):
        own = [each for each in (*problems, *notices) if each.node == name]
        state, reason = _state_of(statuses.get(name), own)
        state, reason = _with_disks(state, reason, [each for each in disks if each.node == name])
        if name == local_node and not can_serve:
            state, reason = State.CRITICAL, _NO_DATABASE if database_error else _NO_QUORUM
        record = known.get(name) or ClusterNode(name, "")
        nodes.append(_node(context, record, state, reason, members.get(name), statuses.get(name)))
    fresh = [each for name in names if (each := statuses.get(name)) and is_fresh(each)]
    lags: dict[str, float] = {}
    for status in fresh:
        for target, lag_s in status.target_lag_s.items():
            lags[target] = max(lag_s, lags.get(target, 0.0))
    return Overview(
        region=context.settings.region,
        state=_region_state(nodes, problems, notices),
        node=local_node,
        is_cluster=is_cluster,
        has_quorum=can_serve,
        nodes=tuple(nodes),
        bucket_count=fresh[0].bucket_count if fresh else None,
        object_count=fresh[0].object_count if fresh else None,
        stored_bytes=fresh[0].stored_bytes if fresh else None,
        missing_blobs=sum(each.missing_blobs for each in fresh),
        regions=() if geo is None else geo.regions,
        target_lag_s=lags,
        problems=problems,
        usable=await usable_capacity(context, statuses),
        database_error=database_error,
        tolerance=None if view is None else await current_tolerance(context, statuses),
        disks=disks,
        compression_saved_bytes=context.index.read(compression_totals).saved_bytes,
        notices=notices,
    )


def unchecked_nodes(overview: Overview) -> list[str]:
    """Returns the nodes without a recent status, except those that are down for maintenance."""
    states = State.UNREACHABLE, State.UNKNOWN
    return [it.name for it in overview.nodes if it.state in states and it.started_ms is None]


async def _geo_view(context: GatewayContext) -> GeoView | None:
    if not context.settings.other_regions:
        return None
    from rucket.service.geo.outage import view_status  # noqa: PLC0415 -- only regions load it

    return await view_status(context, asks_peers=True)


def _diagnosis(context: GatewayContext, found: list[Problem], geo: GeoView | None) -> Diagnosis:
    deployment = deployment_of(context)
    if geo is not None:
        found = with_region_problems(found, geo, deployment.names)
    return diagnose(list(map(deployment.adapt, unique(found))))


def _disks_of(machine: MachineView, statuses: Mapping[str, NodeStatus]) -> tuple[MachineDisk, ...]:
    """Returns the disks, including what the nodes know about an unfinished conversion."""
    devices = (device for each in statuses.values() for device in each.devices)
    if not (machine.is_converting or any(each.state == "draining" for each in devices)):
        return machine.disks
    return tuple(
        msgspec.structs.replace(each, state=DiskStatus.REBUILDING, reason=_CONVERTING)
        if each.state is DiskStatus.OK
        else each
        for each in machine.disks
    )


def _with_disks(state: State, reason: str, disks: Sequence[MachineDisk]) -> tuple[State, str]:
    """Explains the state of a machine's node by its disks, which the supervisor sees directly."""
    bad = next((it for it in disks if it.state in (DiskStatus.FAILED, DiskStatus.FULL)), None)
    return state, reason if bad is None else f"{bad.path}: {bad.reason}"


def _state_of(status: NodeStatus | None, own: Sequence[Problem]) -> tuple[State, str]:
    """Returns the state of a node and its reason, given the node's problems and notices."""
    if status is None:
        if any(each.name == IN_MAINTENANCE for each in own):
            return State.MAINTENANCE, "The node is down for maintenance."
        return State.UNREACHABLE, "The node is not responding."
    if not is_fresh(status):
        return State.UNKNOWN, "The node responds, but has no recent status."
    problems = [each for each in own if each.severity is not Severity.NOTICE]
    if other := next((each for each in problems if each.name != REPLICAS_MISSING), None):
        return _state_with(problems), f"{other.summary}."
    if problems:
        return State.DEGRADED, _REBUILDING
    return (State.UNKNOWN, _COUNTING) if status.awaits_first_count else (State.HEALTHY, "")


def _state_with(problems: Sequence[Problem]) -> State:
    is_critical = any(it.is_confirmed and it.severity is Severity.CRITICAL for it in problems)
    return State.CRITICAL if is_critical else State.DEGRADED


def _node(
    context: GatewayContext,
    record: ClusterNode,
    state: State,
    reason: str,
    member: MemberView | None,
    status: NodeStatus | None,
) -> NodeOverview:
    domains = dict(each.partition("=")[::2] for each in record.location.split(","))
    is_in_maintenance = record.maintenance_until_ms > context.clock.wall_ms()
    if status is None or (member is not None and member.role == UNREACHABLE):
        member = None
    node = NodeOverview(
        name=record.name,
        state=state,
        reason=reason,
        role="" if member is None else member.role,
        address=record.address,
        location=record.location,
        zone=domains.get("zone", ""),
        membership=record.state.name.lower(),
        is_out=record.is_out,
        maintenance_until_ms=record.maintenance_until_ms if is_in_maintenance else None,
        behind_entries=None if member is None else member.behind_entries,
    )
    if status is None or not is_fresh(status):
        return node
    return msgspec.structs.replace(
        node,
        version=status.version,
        started_ms=status.started_ms,
        requests_per_s=status.requests_per_s,
        used_bytes=sum(each.used_bytes for each in status.devices),
        capacity_bytes=sum(each.used_bytes + each.free_bytes for each in status.devices),
        devices=status.devices,
        repair=None if status.repair is None else forecast_repair(context, status.repair),
        is_rebuilding=reason == _REBUILDING,
        encrypts_bulk_data=status.encrypts_bulk_data,
    )


def _region_state(
    nodes: Sequence[NodeOverview], problems: Sequence[Problem], notices: Sequence[Problem]
) -> State:
    states = {node.state for node in nodes}
    if problems:
        return State.CRITICAL if State.CRITICAL in states else _state_with(problems)
    if states - {State.HEALTHY, State.MAINTENANCE}:
        return State.UNKNOWN
    return State.MAINTENANCE if any(each.name in PLANNED for each in notices) else State.HEALTHY
