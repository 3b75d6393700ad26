"""Combines the node lists from the configuration and the index.

The configuration lists the initial nodes and their addresses. Nodes that joined or left later are
recorded in the index, which all nodes share.
"""

from __future__ import annotations

import logging
import math
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

import msgspec

from rucket.cluster.placement import FragmentsPer, agreed_policy
from rucket.config.tables.cluster import add_node_command
from rucket.daemon.membership.disk_reporter import DiskReporter
from rucket.daemon.membership.tolerance_keeper import ToleranceKeeper
from rucket.model.device_numbers import with_former_devices
from rucket.model.encoding.bind_address import parse_member_address
from rucket.model.errors import OperatingError
from rucket.model.records import ClusterNode, NodeState, PlacementChoice
from rucket.ports.index import Table
from rucket.ports.tasks import next_change_poll
from rucket.service.admin.undelivered_events import why_events_need
from rucket.service.commits import new_commit_id
from rucket.state.commands import ChangeClusterNode, DeclarePlacement
from rucket.state.kept_tolerance import kept_tolerance
from rucket.state.keys.shared_settings import shared_settings
from rucket.state.rows import REBALANCE_PAUSED, agreed_placement, cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from rucket.cluster.blobs.surplus_replicas import SurplusReplicaRemover
    from rucket.cluster.placement import Policy
    from rucket.config.tables.cluster import ClusterSettings
    from rucket.model.records import AgreedPlacement, NodeDevice
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import DiskCounts
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext

POLL_INTERVAL_S: Final = 1.0


JOIN_WARNING_DELAY_S: Final = 60.0
"""All configured nodes normally join a new cluster within this time."""

WAITING_WARNING_DELAY_S: Final = 10.0

_logger = logging.getLogger(__name__)


def all_nodes(index: IndexReader, cluster: ClusterSettings) -> list[ClusterNode]:
    """Returns all current and former nodes."""
    with index.snapshot() as snapshot:
        rows = {node.name: node for node in cluster_nodes(snapshot)}
    for name, address in cluster.members.items():
        row = rows.get(name, ClusterNode(name, ""))
        rows[name] = msgspec.structs.replace(row, address=str(address))
    return sorted(rows.values(), key=lambda node: node.name)


def current_nodes(
    index: IndexReader, cluster: ClusterSettings, voters: Collection[str] = ()
) -> list[ClusterNode]:
    """Returns the current nodes, including removed nodes that are still voters, because a majority
    may need their votes. Omits nodes without a known address.
    """
    return [
        node
        for node in all_nodes(index, cluster)
        if (node.state is not NodeState.GONE or node.name in voters) and _has_address(node)
    ]


def _has_address(node: ClusterNode) -> bool:
    try:
        parse_member_address(node.address)
    except ValueError:
        return False
    return True


class KnownCluster(NamedTuple):
    """The cluster state as seen by this node.

    Attributes:
        nodes: the result of `current_nodes`.
        policy: the placement policy that the nodes agreed on, or None if they have not agreed yet.
        with_wrong_keys: the nodes whose sealing key or KMS keys contradict the store.
    """

    nodes: Sequence[ClusterNode]
    is_rebalancing_enabled: bool
    policy: Policy | None
    with_wrong_keys: frozenset[str] = frozenset()


def read_cluster(
    index: IndexReader, cluster: ClusterSettings, voters: Collection[str] = ()
) -> KnownCluster:
    """Reads the current cluster state from the index.

    The nodes named in `voters` are included even if they have been removed from the cluster.
    """
    nodes = current_nodes(index, cluster, voters)
    with index.snapshot() as snapshot:
        is_rebalancing_enabled = snapshot.get(Table.META, REBALANCE_PAUSED) is None
        choice = agreed_placement(snapshot).choice
        policy = agreed_policy(choice, kept_tolerance(snapshot, choice))
        wrong = shared_settings(snapshot).nodes_with_wrong_keys()
        return KnownCluster(nodes, is_rebalancing_enabled, policy, wrong)


async def follow_nodes(
    tasks: Tasks,
    index: IndexReader,
    cluster: ClusterSettings,
    update: Callable[[KnownCluster], None],
    voters: Callable[[], Collection[str]] = tuple,
) -> NoReturn:
    """Periodically passes the cluster state to `update`.

    The nodes that `voters` returns are included even if they have been removed from the cluster.
    """
    while True:
        try:
            update(read_cluster(index, cluster, voters()))
        except OperatingError as error:
            _logger.warning("cannot read the cluster's node list: %s", error)
        await next_change_poll(tasks, POLL_INTERVAL_S)


async def publish_node_settings(
    context: ServiceContext,
    index: IndexReader,
    cluster: ClusterSettings,
    surplus_remover: SurplusReplicaRemover,
    count_disks: Callable[[], DiskCounts] | None = None,
    devices: Sequence[NodeDevice] = (),
) -> NoReturn:
    """Keeps this node's row in the index consistent with its configuration.

    Marks a leaving node as gone once the cluster no longer needs its blobs, its vote or its log.

    Args:
        count_disks: See `ReplicaStore.disk_counts`. None means that the node has a single disk.
        devices: The node's current devices.
    """
    name = cluster.node_id
    disks = None if count_disks is None else DiskReporter(context.tasks, context.clock, count_disks)
    keeper = ToleranceKeeper(context, index, cluster)
    is_new: bool | None = None
    started_s: float | None = None
    reported: PlacementChoice | None = None
    reported_wait = ""
    waiting_until_s = context.clock.monotonic_s() + WAITING_WARNING_DELAY_S
    while True:
        try:
            with index.snapshot() as snapshot:
                nodes = {node.name: node for node in cluster_nodes(snapshot)}
                placement = agreed_placement(snapshot)
                if is_new is None:
                    is_new = name not in nodes or not snapshot.scan(Table.BUCKETS, b"", None, 1)
            is_per_disk = wants_disks(cluster.fragments_per, placement, is_new=is_new)
            choice = PlacementChoice(cluster.placement, cluster.copies, is_per_disk)
            address = str(cluster.members[name])  # discovery may have updated the address
            desired = ChangeClusterNode(b"", name, address, cluster.location, cluster.weight)
            if name not in nodes and context.clock.monotonic_s() > waiting_until_s:
                waiting_until_s = math.inf  # warn only once
                _logger.warning(
                    "this node has not joined a cluster yet. A new cluster forms once all of its "
                    "nodes are running. To add this node to an existing cluster, run `%s` on one "
                    "of that cluster's nodes",
                    add_node_command(name, address),
                )
            if name in nodes and started_s is None:
                started_s = context.clock.monotonic_s()
            elif (
                started_s is not None
                and context.clock.monotonic_s() - started_s > JOIN_WARNING_DELAY_S
            ):
                started_s = math.inf  # warn only once
                _warn_of_unjoined_nodes(cluster.members.keys() - nodes.keys())
            recorded = nodes.get(name)
            is_leaving = recorded is not None and recorded.state is NodeState.LEAVING
            can_leave = (
                is_leaving and surplus_remover.is_drained and not await _is_needed(context, index)
            )
            if can_leave and (wait := await why_events_need(context, index, [name])):
                can_leave = False
                if wait != reported_wait:
                    reported_wait = wait
                    _logger.warning("this node cannot leave the cluster yet. %s", wait)
            change: ChangeClusterNode | DeclarePlacement | None = _node_change(
                desired, recorded, can_leave=can_leave
            )
            has_reported = True
            if change is None and disks is not None:
                await keeper.apply_setting()
                if report := await disks.change(nodes[name]):
                    await keeper.prepare(report, nodes[name])
                change = report
                has_reported = disks.has_counted
            if change is None and has_reported:
                change = _placement_declaration(choice, nodes[name], placement)
            if change is None:
                change = _device_report(devices, nodes[name])
            if placement.choice != reported:
                reported = placement.choice
                _warn_of_placement_mismatch(choice, reported)
            if change is not None:
                commit_id = new_commit_id(context)
                await context.commits.commit(msgspec.structs.replace(change, commit_id=commit_id))
        except OperatingError as error:
            _logger.debug(
                "cannot announce this node's address and settings to the cluster at the moment: %s",
                error,
            )
        await next_change_poll(context.tasks, POLL_INTERVAL_S)


def wants_disks(setting: FragmentsPer, placement: AgreedPlacement, *, is_new: bool) -> bool:
    """Returns whether a node declares that it may hold one fragment on each disk.

    Args:
        is_new: Whether the node has just joined, or has started with an empty store. Clusters of
            the earliest releases have no agreed placement either, but their nodes are not new.
    """
    if setting is not FragmentsPer.AUTO:
        return setting is FragmentsPer.DISK
    if placement.choice is not None:
        return placement.choice.is_per_disk
    return is_new and all(each.is_per_disk for each in placement.by_node.values())


def _device_report(
    current: Sequence[NodeDevice], recorded: ClusterNode
) -> ChangeClusterNode | None:
    devices = with_former_devices(current, recorded.devices)
    if devices == recorded.devices or recorded.state is NodeState.GONE:
        return None
    return ChangeClusterNode(b"", recorded.name, devices=devices)


def _placement_declaration(
    choice: PlacementChoice, recorded: ClusterNode, placement: AgreedPlacement
) -> DeclarePlacement | None:
    is_known = placement.by_node.get(recorded.name) == choice
    if is_known or recorded.state is not NodeState.MEMBER:
        return None
    return DeclarePlacement(b"", recorded.name, choice)


def _warn_of_placement_mismatch(choice: PlacementChoice, agreed: PlacementChoice | None) -> None:
    if agreed not in {None, choice}:
        _logger.warning(
            "this node is configured with the placement %s, but the cluster uses %s. To change "
            "the cluster's placement, give all nodes identical cluster.copies, "
            "cluster.placement and cluster.fragments_per settings",
            choice,
            agreed,
        )


async def _is_needed(context: ServiceContext, index: IndexReader) -> bool:
    """Whether the cluster still needs this node. True if the node is a voter or is not leaving.

    A node that rejoins under its old name replays the log records of its earlier removal, so it can
    wrongly appear to be leaving. This function therefore waits for a read barrier first.
    """
    if context.cluster is None:
        return False
    await context.cluster.read_barrier()
    view = await context.cluster.view()
    local_member = next((each for each in view.members if each.name == view.node), None)
    with index.snapshot() as snapshot:
        states = {node.name: node.state for node in cluster_nodes(snapshot)}
    return (
        local_member is None
        or local_member.is_voter
        or states.get(view.node) is not NodeState.LEAVING
    )


def _warn_of_unjoined_nodes(names: Collection[str]) -> None:
    for name in sorted(names):
        _logger.warning(
            "cluster.peers lists %s, but that node has never joined the cluster: start it, or "
            "correct the name",
            name,
        )


def _node_change(
    desired: ChangeClusterNode, recorded: ClusterNode | None, *, can_leave: bool
) -> ChangeClusterNode | None:
    if recorded is None:
        return desired
    if recorded.state is NodeState.GONE:
        return None
    if can_leave:
        _logger.warning(
            "this node has left the cluster and its data is on other nodes: you can now shut it "
            "down permanently"
        )
        return ChangeClusterNode(b"", recorded.name, state=NodeState.GONE)
    recorded_settings = recorded.address, recorded.location, recorded.weight
    is_same = recorded_settings == (desired.address, desired.location, desired.weight)
    return None if is_same and recorded.has_joined else desired
