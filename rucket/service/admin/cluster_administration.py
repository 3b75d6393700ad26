"""Admin API operations that list, add and remove cluster nodes."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.encoding.bind_address import (
    parse_bind_address,
    parse_member_address,
    ports_collide,
)
from rucket.model.errors import (
    InvalidArgument,
    InvalidRequest,
    NoSuchNode,
    OperatingError,
    RegionNeedsNode,
)
from rucket.model.records import ClusterNode, NodeState
from rucket.ports.cluster import UNREACHABLE, MemberView, NodeWork
from rucket.ports.index import Table
from rucket.service.admin.capacity import Reencoding, reencoding_for
from rucket.service.admin.node_safety import Check, check_nodes
from rucket.service.admin.repair_forecast import RepairForecast, forecast_repair
from rucket.service.admin.upgrades import upgrade_of
from rucket.service.commits import committed, new_commit_id
from rucket.service.rejection_messages import client_message
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import ChangeClusterNode, PauseMoving
from rucket.state.rows import REBALANCE_PAUSED, agreed_placement, cluster_nodes
from rucket.state.rules.cluster_rules import NODE_COUNT_MIN, node_removal_refusal

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from rucket.model.encoding.bind_address import BindAddress
    from rucket.ports.cluster import Cluster, ClusterView, RepairBacklog
    from rucket.service.context import GatewayContext


MAINTENANCE_S_MAX: Final = 30 * 24 * 60 * 60.0

_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?")
_BARRIER_TIMEOUT_S: Final = 2.0
_HAS_LEFT: Final = (
    "this node has left its cluster. Stop the node, or add it again with an empty data_dir "
    "(`rucket cluster add-node`)"
)


class NodeView(msgspec.Struct, frozen=True):
    """A node as reported by the admin API.

    Attributes:
        role: leader, follower, learner or unreachable, as seen by the node that handles the
            request.
        health: healthy, warning (slow or irregular responses) or failed, as seen by the same node.
        state: member, leaving or gone.
        behind_entries: See `rucket.ports.cluster.MemberView`.
        work: The node's repair backlog, or None if unknown.
        is_counting: Whether the node is still measuring its backlog. If so, `work` is only a lower
            bound.
        is_out, maintenance_until_ms: See `rucket.model.records.ClusterNode`.
        repair: The remaining bytes and time of the node's repair.
    """

    name: str
    address: str
    location: str
    weight: float
    may_vote: bool
    state: str
    role: str
    health: str
    behind_entries: int | None
    work: NodeWork | None
    is_out: bool = False
    maintenance_until_ms: int = 0
    is_counting: bool = False
    repair: RepairForecast = RepairForecast()


class PlacementView(msgspec.Struct, frozen=True):
    """The replica placement settings of the cluster.

    Attributes:
        agreed: The active setting, or None if the nodes have not agreed on a setting yet.
        differing: The settings that differ from the active setting, by node name.
    """

    agreed: str | None
    differing: dict[str, str]


class Change(msgspec.Struct, frozen=True):
    """The effect of adding or removing a node.

    Attributes:
        moved_share: The fraction of all stored data that has to move.
        is_planned: Whether this was a dry run.
        is_there: Whether the node is reachable. An unreachable node cannot leave gracefully.
        reencoding: The rewrite that follows in addition to the move, if there is one.
    """

    name: str
    moved_share: float
    is_planned: bool
    is_there: bool = True
    reencoding: Reencoding | None = None


class Rebalance(msgspec.Struct, frozen=True):
    """The progress of a rebalance.

    Attributes:
        nodes: The backlog of each node. See `rucket.ports.cluster.RepairBacklog.backlogs`.
        counting: The nodes that are still measuring their backlog, so their figures are only lower
            bounds.
        repair: The remaining bytes and time of each node's repair.
    """

    is_paused: bool
    nodes: dict[str, NodeWork]
    counting: tuple[str, ...] = ()
    repair: dict[str, RepairForecast] = {}


def cluster_of(context: GatewayContext) -> tuple[Cluster, RepairBacklog]:
    """Returns the gateway's interfaces to the cluster and to the repair backlog.

    Raises:
        InvalidRequest: The server is not part of a cluster.
    """
    if context.cluster is None or context.repair_backlog is None:
        raise InvalidRequest("This operation requires a cluster, but this is a standalone server.")
    return context.cluster, context.repair_backlog


async def get_cluster_view(context: GatewayContext) -> ClusterView:
    """Returns this node's view of the cluster, including the reason if the node cannot serve."""
    cluster, _ = cluster_of(context)
    now_ms = context.clock.wall_ms()
    known = _nodes_by_name(context)
    with context.index.snapshot() as snapshot:
        version = cluster_version(snapshot)
    present = [node for node in known.values() if node.state is not NodeState.GONE]
    view = await _view_with_readiness(context, cluster, known)
    return msgspec.structs.replace(
        view,
        cluster_version=version,
        upgrade=str(upgrade_of(context, view)),
        out=tuple(node.name for node in present if node.is_out),
        maintenance={
            node.name: node.maintenance_until_ms
            for node in present
            if node.maintenance_until_ms > now_ms
        },
    )


async def _view_with_readiness(
    context: GatewayContext, cluster: Cluster, known: Mapping[str, ClusterNode]
) -> ClusterView:
    view = await cluster.view()
    local_node = known.get(view.node)
    if local_node is not None and local_node.state is NodeState.GONE:
        return msgspec.structs.replace(view, trouble=_HAS_LEFT)
    try:
        await context.tasks.within(_BARRIER_TIMEOUT_S, cluster.read_barrier())
    except OperatingError as error:
        problem = str(error)
    except TimeoutError:
        problem = (
            f"no other node responded within {_BARRIER_TIMEOUT_S:g} s. See the logs of all nodes"
            if view.uses_raft
            else view.trouble or f"the metadata database took more than {_BARRIER_TIMEOUT_S:g} s"
        )
    else:
        return await cluster.view()  # A leader may have been elected since the first view.
    return msgspec.structs.replace(view, is_ready=False, trouble=problem)


async def list_nodes(context: GatewayContext) -> list[NodeView]:
    """Returns all nodes that have not been removed."""
    cluster, repair_backlog = cluster_of(context)
    view = await cluster.view()
    work = await context.tasks.run_blocking(repair_backlog.backlogs)
    health, known = repair_backlog.health(), _nodes_by_name(context)
    seen = {member.name for member in view.members}
    unseen = [
        MemberView(name, UNREACHABLE, None) for name in _current_nodes(context) if name not in seen
    ]
    return [
        NodeView(
            node.name,
            node.address,
            node.location,
            node.weight,
            node.may_vote,
            node.state.name.lower(),
            member.role,
            health.get(member.name, ""),
            member.behind_entries,
            backlog.work if backlog and backlog.is_known else None,
            node.is_out,
            node.maintenance_until_ms,
            is_counting=backlog is None or backlog.is_counting,
            repair=forecast_repair(context, backlog.progress) if backlog else RepairForecast(),
        )
        for member in (*view.members, *unseen)
        for node in [known.get(member.name) or ClusterNode(member.name, "")]
        for backlog in [work.get(node.name)]
    ]


def get_placement(context: GatewayContext) -> PlacementView:
    """Returns the agreed placement setting and the nodes that are configured differently."""
    with context.index.snapshot() as snapshot:
        placement = agreed_placement(snapshot)
    agreed = placement.choice
    differing = {
        name: str(choice) for name, choice in placement.by_node.items() if choice != agreed
    }
    return PlacementView(None if agreed is None else str(agreed), differing)


def _nodes_by_name(context: GatewayContext) -> dict[str, ClusterNode]:
    with context.index.snapshot() as snapshot:
        return {node.name: node for node in cluster_nodes(snapshot)}


async def add_node(
    context: GatewayContext, name: str, address: str, *, may_vote: bool, is_planned: bool
) -> Change:
    """Adds a node to the cluster. The node may be started before or after this call.

    Raises:
        InvalidArgument: The name or the address is invalid.
        InvalidRequest: The node is already in the cluster, or another node uses one of its ports.
    """
    _, repair_backlog = cluster_of(context)
    if _NAME.fullmatch(name) is None:
        raise InvalidArgument(
            f"{name!r} is not a valid node name. Use 1 to 40 characters from a-z, 0-9 and -"
        )
    try:
        bind_address = parse_member_address(address)
    except ValueError as error:
        raise InvalidArgument(str(error)) from error
    present = _current_nodes(context)
    for node in present.values():
        if name == node.name or node.address == str(bind_address):
            raise InvalidRequest(f"Node {node.name} at {node.address} is already in the cluster.")
        if _share_a_port(bind_address, node):
            raise InvalidRequest(
                f"Node {node.name} at {node.address} already uses that port. Each node uses two "
                "consecutive ports. Choose another port."
            )
    # The new node has not reported its disks yet, and probably resembles the other nodes.
    disk_count = min((node.disk_count for node in present.values()), default=1)
    new_node = ClusterNode(name, str(bind_address), may_vote=may_vote, disk_count=disk_count)
    share = repair_backlog.moved_share([*present.values(), new_node])
    reencoding = reencoding_for(context, [*present.values(), new_node])
    if not is_planned:
        command = ChangeClusterNode(
            new_commit_id(context),
            name,
            new_node.address,
            may_vote=may_vote,
            state=NodeState.MEMBER,
        )
        committed(await context.commits.commit(command))
    return Change(name, share, is_planned, reencoding=reencoding)


def _share_a_port(bind_address: BindAddress, node: ClusterNode) -> bool:
    try:
        return ports_collide(bind_address, parse_bind_address(node.address))
    except ValueError:  # The node has no valid address.
        return False


def _current_nodes(context: GatewayContext) -> dict[str, ClusterNode]:
    return {
        name: node
        for name, node in _nodes_by_name(context).items()
        if node.state is not NodeState.GONE
    }


async def remove_node(
    context: GatewayContext, name: str, *, is_lost: bool, is_planned: bool
) -> Change:
    """Removes a node from the cluster once its data has moved to other nodes.

    If `is_lost` is set, the node is removed immediately and its data is abandoned.

    Raises:
        NoSuchNode: The node does not exist.
        RegionNeedsNode: Too few nodes would remain. If `is_lost` is set but the node is reachable,
            there are three more causes: too few other nodes are reachable, the node is not safe to
            destroy, or another removal has started concurrently.
    """
    cluster, repair_backlog = cluster_of(context)
    present = _current_nodes(context)
    if name not in present:
        raise NoSuchNode
    with context.index.snapshot() as snapshot:
        version = cluster_version(snapshot)
    if refusal := node_removal_refusal(present.values(), present[name], version):
        # `apply` makes the same check, but a dry run does not reach `apply`.
        raise RegionNeedsNode(client_message(refusal))
    remaining = [
        node for node in present.values() if node.name != name and node.state is NodeState.MEMBER
    ]
    view = await cluster.view()
    reachable = {member.name for member in view.members if member.role != UNREACHABLE}
    unreachable = [node.name for node in remaining if node.name not in reachable]
    if is_lost and name in reachable and len(remaining) - len(unreachable) < NODE_COUNT_MIN:
        raise RegionNeedsNode(
            f"Node {name} is still running, and forcing its removal would leave fewer than three "
            f"working nodes. The following nodes cannot be reached: {' and '.join(unreachable)}. "
            f"Start or replace them first, or remove node {name} without the force option."
        )
    if is_lost and name in reachable:
        departed = _departed(context)
        await _require_safe_to_destroy(context, name, departed)
        if not is_planned:
            await _reserve_removal(context, present[name], departed)
    share = repair_backlog.moved_share(remaining)
    reencoding = reencoding_for(context, remaining)
    if not is_planned:
        await _set_state(context, name, NodeState.GONE if is_lost else NodeState.LEAVING)
    return Change(name, share, is_planned, name in reachable, reencoding)


def _departed(context: GatewayContext) -> dict[str, NodeState]:
    """Returns the nodes that are leaving or have been removed."""
    nodes = _nodes_by_name(context).values()
    return {node.name: node.state for node in nodes if node.state is not NodeState.MEMBER}


async def _require_safe_to_destroy(
    context: GatewayContext, name: str, departed: Mapping[str, NodeState]
) -> None:
    """Raises an error unless the node is safe to destroy.

    The check does not rely on nodes that are leaving, because they may be in the middle of a forced
    removal themselves.
    """
    leaving = sorted({each for each in departed if departed[each] is NodeState.LEAVING} - {name})
    verdict = await check_nodes(context, [name, *leaving], Check.DESTROY)
    if not verdict.is_safe:
        note = (
            f"This check excludes nodes that are leaving: {', '.join(leaving)}. " if leaving else ""
        )
        raise RegionNeedsNode(
            f"Node {name} is still running, and the cluster still needs it. "
            f"{' '.join(verdict.reasons)} {note}Remove node {name} without the force option, so "
            "that its data is moved to other nodes first."
        )


async def _reserve_removal(
    context: GatewayContext, node: ClusterNode, departed: Collection[str]
) -> None:
    """Marks a node as leaving, and confirms that no other removal began during the safety check.

    The Raft log orders the state changes. If two removals run concurrently, the second one
    therefore sees the first, and they never rely on each other's data.

    Args:
        departed: The leaving and removed nodes, which the safety check did not rely on.
    """
    cluster, _ = cluster_of(context)
    await _set_state(context, node.name, NodeState.LEAVING)
    await cluster.read_barrier()
    if concurrent_removals := sorted(_departed(context).keys() - {node.name, *departed}):
        if node.state is NodeState.MEMBER:
            await _set_state(context, node.name, NodeState.MEMBER)
        raise RegionNeedsNode(
            f"Node {node.name} was not removed, because the removal of "
            f"{', '.join(concurrent_removals)} began at the same time. Remove one node at a time."
        )


async def _set_state(context: GatewayContext, name: str, state: NodeState) -> None:
    command = ChangeClusterNode(new_commit_id(context), name, state=state)
    committed(await context.commits.commit(command))


async def announce_maintenance(context: GatewayContext, name: str, duration_s: float) -> int:
    """Starts maintenance on a node for `duration_s` seconds, or ends it if `duration_s` is 0.

    During maintenance, the node's replicas are not rebuilt elsewhere while the node is down.

    Returns:
        The end of the maintenance in Unix milliseconds, or 0 if it was ended.

    Raises:
        InvalidArgument: The duration is out of range.
        NoSuchNode: The node does not exist.
    """
    cluster_of(context)
    if not 0 <= duration_s <= MAINTENANCE_S_MAX:
        raise InvalidArgument(
            "The maintenance duration is invalid. It must be between 0 and "
            f"{MAINTENANCE_S_MAX / 86400:g} days."
        )
    if name not in _current_nodes(context):
        raise NoSuchNode
    until_ms = context.clock.wall_ms() + round(duration_s * 1000) if duration_s else 0
    command = ChangeClusterNode(new_commit_id(context), name, maintenance_until_ms=until_ms)
    committed(await context.commits.commit(command))
    return until_ms


async def get_rebalance(context: GatewayContext) -> Rebalance:
    """Returns the progress of the current rebalance."""
    _, repair_backlog = cluster_of(context)
    with context.index.snapshot() as snapshot:
        is_paused = snapshot.get(Table.META, REBALANCE_PAUSED) is not None
    backlogs = await context.tasks.run_blocking(repair_backlog.backlogs)
    return Rebalance(
        is_paused,
        {name: backlog.work for name, backlog in backlogs.items()},
        tuple(name for name, backlog in backlogs.items() if backlog.is_counting),
        {name: forecast_repair(context, backlog.progress) for name, backlog in backlogs.items()},
    )


async def pause_rebalance(context: GatewayContext, *, is_paused: bool) -> Rebalance:
    """Pauses or resumes rebalancing. Under-replicated objects are repaired either way."""
    cluster_of(context)
    command = PauseMoving(new_commit_id(context), is_paused)
    committed(await context.commits.commit(command))
    return await get_rebalance(context)
