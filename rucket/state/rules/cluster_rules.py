"""Applies the commands that manage cluster membership and placement."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import NoSuchNode, RegionNeedsNode
from rucket.model.records import AgreedPlacement, ClusterNode, NodeState
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.outcomes import Committed, Outcome, Rejected
from rucket.state.replay_versions import JOINING_VERSION, SLOTS_VERSION
from rucket.state.rows import (
    AGREED_PLACEMENT,
    CLUSTER_NODES_MAX,
    PLACEMENT,
    REBALANCE_PAUSED,
    REGION_NODE,
    agreed_placement,
    cluster_nodes,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.ports.index import Transaction
    from rucket.state.commands import ChangeClusterNode, DeclarePlacement, PauseMoving

_MUTABLE_FIELDS: Final = (
    "address",
    "location",
    "weight",
    "may_vote",
    "state",
    "is_out",
    "maintenance_until_ms",
    "disk_count",
    "writable_disk_count",
    "devices",
)

NODE_COUNT_MIN: Final = 3
"""The minimum cluster size. A smaller cluster cannot tolerate the loss of a node."""


def change_node(command: ChangeClusterNode, hlc: int, transaction: Transaction) -> Outcome:
    """Adds or updates a node.

    A removed node must be added again explicitly and cannot rejoin by itself. A node may not leave
    if the cluster needs it. If several nodes are asked to leave at once, the earliest requests
    succeed.
    """
    nodes = {node.name: node for node in cluster_nodes(transaction)}
    stored = nodes.get(command.name)
    is_gone = stored is None or stored.state is NodeState.GONE
    if is_gone and (command.address is None or (stored and command.state is None)):
        return Rejected(NoSuchNode.code, details={"Node": command.name})
    if stored is None and len(nodes) >= CLUSTER_NODES_MAX:
        message = f"A cluster has had up to {CLUSTER_NODES_MAX} nodes."
        return Rejected(RegionNeedsNode.code, message)
    version = cluster_version(transaction)
    is_leaving = command.state in (NodeState.LEAVING, NodeState.GONE)
    if version >= JOINING_VERSION and stored and stored.state is NodeState.MEMBER and is_leaving:
        refusal = node_removal_refusal(nodes.values(), stored, version)
        if refusal:
            return Rejected(RegionNeedsNode.code, refusal)
    changes = {
        name: value for name in _MUTABLE_FIELDS if (value := getattr(command, name)) is not None
    }
    is_self_registration = command.address is not None and command.state is None
    if version >= JOINING_VERSION and (is_gone or is_self_registration):
        changes["has_joined"] = is_self_registration
    node = msgspec.structs.replace(stored or ClusterNode(command.name, ""), **changes)
    transaction.put(Table.REGION_NODES, node.name.encode(), REGION_NODE.encode(node))
    _update_agreed_placement(agreed_placement(transaction), transaction)
    return Committed(hlc, existed=stored is not None)


def node_removal_refusal(nodes: Iterable[ClusterNode], leaving: ClusterNode, version: int) -> str:
    """Returns the reason why a node cannot be removed, or an empty string if it can.

    Only nodes that have joined count toward the minimum cluster size.

    Args:
        nodes: All current and former nodes.
    """
    remaining = [
        node for node in nodes if node.name != leaving.name and node.state is NodeState.MEMBER
    ]
    joined = [node for node in remaining if node.has_joined or version < JOINING_VERSION]
    not_joined = [node.name for node in remaining if node not in joined]
    remedy = "Add another one first."
    if not_joined:
        remedy = (
            f"Start {' and '.join(not_joined)} first; a node counts some seconds after its start."
        )
    if len(joined) < NODE_COUNT_MIN:
        return (
            f"Without {leaving.name}, {len(joined)} nodes would be left; a cluster needs "
            f"{NODE_COUNT_MIN}. {remedy}"
        )
    if leaving.may_vote and sum(node.may_vote for node in joined) < NODE_COUNT_MIN:
        return (
            f"{leaving.name} is one of {NODE_COUNT_MIN} voters, and no other node may become a "
            "voter. Add a node that may vote first."
        )
    return ""


def pause_rebalancing(command: PauseMoving, hlc: int, transaction: Transaction) -> Outcome:
    """Pauses or resumes rebalancing."""
    if command.is_paused:
        transaction.put(Table.META, REBALANCE_PAUSED, b"")
    else:
        transaction.delete(Table.META, REBALANCE_PAUSED)
    return Committed(hlc)


def declare_placement(command: DeclarePlacement, hlc: int, transaction: Transaction) -> Outcome:
    """Records a node's placement settings.

    The settings take effect when all nodes have reported the same values.
    """
    stored = agreed_placement(transaction)
    by_node = {**stored.by_node, command.node: command.choice}
    _update_agreed_placement(msgspec.structs.replace(stored, by_node=by_node), transaction)
    return Committed(hlc)


def _update_agreed_placement(stored: AgreedPlacement, transaction: Transaction) -> None:
    """Activates the declared placement if all nodes agree, ignoring leaving and removed nodes."""
    if not stored.by_node:
        return  # Nodes of earlier releases may not understand this row.
    members = [each.name for each in cluster_nodes(transaction) if each.state is NodeState.MEMBER]
    by_node = {name: stored.by_node[name] for name in members if name in stored.by_node}
    choices = set(by_node.values())
    is_agreed = len(by_node) == len(members) and len(choices) == 1
    updated = AgreedPlacement(choices.pop() if is_agreed else stored.choice, by_node)
    transaction.put(Table.META, PLACEMENT, AGREED_PLACEMENT.encode(updated))


def forget_cluster(hlc: int, transaction: Transaction) -> Outcome:
    """Removes the rows that describe the cluster, except for the agreed placement.

    The blobs keep their layout. If the placement were lost, a cluster that is formed again would
    count as new, and would re-encode its blobs although no operator has asked for that.
    """
    for node in cluster_nodes(transaction):
        transaction.delete(Table.REGION_NODES, node.name.encode())
    choice = agreed_placement(transaction).choice
    if choice is not None and cluster_version(transaction) >= SLOTS_VERSION:
        transaction.put(Table.META, PLACEMENT, AGREED_PLACEMENT.encode(AgreedPlacement(choice)))
    else:
        transaction.delete(Table.META, PLACEMENT)
    transaction.delete(Table.META, REBALANCE_PAUSED)
    return Committed(hlc)
