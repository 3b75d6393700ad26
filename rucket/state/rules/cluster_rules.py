"""Applies the commands that manage cluster membership and placement."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import NoSuchNode, RegionNeedsNode
from rucket.model.records import AgreedPlacement, ClusterNode, NodeState
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.outcomes import Committed, Outcome, Rejected
from rucket.state.rows import (
    AGREED_PLACEMENT,
    CLUSTER_NODES_MAX,
    MOVING_PAUSED,
    PLACEMENT,
    REGION_NODE,
    agreed_placement,
    cluster_nodes,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.ports.index import Transaction
    from rucket.state.commands import ChangeClusterNode, DeclarePlacement, PauseMoving

_CHANGEABLE: Final = (
    "address",
    "location",
    "weight",
    "may_vote",
    "state",
    "is_out",
    "maintenance_until_ms",
)

NODE_COUNT_MIN: Final = 3
"""The minimum cluster size. A smaller cluster cannot tolerate the loss of a node."""

JOINING_VERSION: Final = 3
"""The first cluster version that records whether a node has ever joined."""


def change_node(command: ChangeClusterNode, hlc: int, transaction: Transaction) -> Outcome:
    """Adds or updates a node.

    A removed node must be added again explicitly and cannot rejoin by itself. A node may not leave
    if the cluster needs it. If several nodes are asked to leave at once, the earliest requests
    succeed.
    """
    nodes = {node.name: node for node in cluster_nodes(transaction)}
    known = nodes.get(command.name)
    is_gone = known is None or known.state is NodeState.GONE
    if is_gone and (command.address is None or (known and command.state is None)):
        return Rejected(NoSuchNode.code, details={"Node": command.name})
    if known is None and len(nodes) >= CLUSTER_NODES_MAX:
        message = f"A cluster has had up to {CLUSTER_NODES_MAX} nodes."
        return Rejected(RegionNeedsNode.code, message)
    version = cluster_version(transaction)
    leaves = command.state in (NodeState.LEAVING, NodeState.GONE)
    if version >= JOINING_VERSION and known and known.state is NodeState.MEMBER and leaves:
        refusal = removal_refusal(nodes.values(), known, version)
        if refusal:
            return Rejected(RegionNeedsNode.code, refusal)
    changes = {name: value for name in _CHANGEABLE if (value := getattr(command, name)) is not None}
    is_own = command.address is not None and command.state is None
    if version >= JOINING_VERSION and (is_gone or is_own):
        changes["has_joined"] = is_own
    node = msgspec.structs.replace(known or ClusterNode(command.name, ""), **changes)
    transaction.put(Table.REGION_NODES, node.name.encode(), REGION_NODE.encode(node))
    _settle_placement(agreed_placement(transaction), transaction)
    return Committed(hlc, existed=known is not None)


def removal_refusal(nodes: Iterable[ClusterNode], leaving: ClusterNode, version: int) -> str:
    """Returns the reason why a node cannot be removed, or an empty string if it can.

    Only nodes that have joined count as replacements.

    Args:
        nodes: All current and former nodes.
    """
    left = [node for node in nodes if node.name != leaving.name and node.state is NodeState.MEMBER]
    joined = [node for node in left if node.has_joined or version < JOINING_VERSION]
    awaited = [node.name for node in left if node not in joined]
    remedy = "Add another one first."
    if awaited:
        remedy = f"Start {' and '.join(awaited)} first; a node counts some seconds after its start."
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


def pause_moving(command: PauseMoving, hlc: int, transaction: Transaction) -> Outcome:
    """Pauses or resumes rebalancing."""
    if command.is_paused:
        transaction.put(Table.META, MOVING_PAUSED, b"")
    else:
        transaction.delete(Table.META, MOVING_PAUSED)
    return Committed(hlc)


def declare_placement(command: DeclarePlacement, hlc: int, transaction: Transaction) -> Outcome:
    """Records a node's configured placement, which takes effect once all nodes agree on it."""
    known = agreed_placement(transaction)
    by_node = {**known.by_node, command.node: command.choice}
    _settle_placement(msgspec.structs.replace(known, by_node=by_node), transaction)
    return Committed(hlc)


def _settle_placement(known: AgreedPlacement, transaction: Transaction) -> None:
    """Activates the declared placement if all nodes agree, ignoring leaving and removed nodes."""
    if not known.by_node:
        return  # Nodes of earlier releases may not understand this row.
    members = [each.name for each in cluster_nodes(transaction) if each.state is NodeState.MEMBER]
    by_node = {name: known.by_node[name] for name in members if name in known.by_node}
    choices = set(by_node.values())
    is_agreed = len(by_node) == len(members) and len(choices) == 1
    settled = AgreedPlacement(choices.pop() if is_agreed else known.choice, by_node)
    transaction.put(Table.META, PLACEMENT, AGREED_PLACEMENT.encode(settled))


def forget_cluster(hlc: int, transaction: Transaction) -> Outcome:
    """Removes all rows that describe the cluster."""
    for node in cluster_nodes(transaction):
        transaction.delete(Table.REGION_NODES, node.name.encode())
    transaction.delete(Table.META, PLACEMENT)
    transaction.delete(Table.META, MOVING_PAUSED)
    return Committed(hlc)
