"""Chooses which node will bootstrap the cluster and select its first voters. No I/O.

The choice is based on the handshakes of the nodes that do not yet belong to a cluster:

- If one node has data, that node bootstraps the cluster and the other nodes copy its data.
- If no node has data, the first node by name bootstraps the cluster.
- A node that belonged to a cluster and lost its Raft log never bootstraps a cluster. That node must
  recover from an existing cluster.

If two nodes have data, no cluster is formed, because one of the nodes would lose its data.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.consensus.raft_log import SnapshotMetadata
from rucket.cluster.log.links import node_of
from rucket.cluster.log.voters import target_voter_count

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.cluster.consensus.messages import Handshake


def initial_metadata(
    name: str, handshakes: Sequence[Handshake], node_count: int, last: int
) -> tuple[SnapshotMetadata | None, str]:
    """Returns the start of the Raft log with which a node joins or bootstraps a cluster.

    Args:
        last: The sequence number of the node's last command.

    Returns:
        The metadata, or None if the node must wait, and the message of `choose_bootstrap_node`.
    """
    members = next((each.members for each in handshakes if each.members), None)
    if members is not None:
        return SnapshotMetadata(0, 0, last, members), ""
    bootstrap_node, problem = choose_bootstrap_node(handshakes, node_count)
    if bootstrap_node != name:
        return None, problem
    peers = sorted(each.name for each in handshakes if each.name != name)
    voters = sorted([name, *peers][: target_voter_count(len(handshakes))])
    return SnapshotMetadata(1, 0, last, tuple(voters)), ""


def choose_bootstrap_node(handshakes: Sequence[Handshake], node_count: int) -> tuple[str, str]:
    """Chooses the node that bootstraps the cluster, when no node belongs to a cluster yet.

    Args:
        handshakes: The handshakes of all reachable nodes, including this node.

    Returns:
        The chosen node's name and an error message, which is set if no node can be chosen. Both
        strings are empty while nodes are still missing.
    """
    lost = [each.name for each in handshakes if each.had_data]
    # A node that has lost its data reports 1 instead of 0. See `ReplicatedLog.build_handshake`.
    with_data = [each.name for each in handshakes if each.sequence_number > each.had_data]
    if lost and (len(with_data) != 1 or with_data[0] in lost):
        return "", (
            "cannot form a cluster: the Raft log of an existing cluster has been lost on "
            f"{_format_nodes(lost)}. Start the other nodes of that cluster with their data. If "
            "none of them has any data, see “When a majority is lost for good” in "
            "disaster-recovery.md"
        )
    if len(handshakes) < node_count:
        return "", ""
    if len(with_data) > 1:
        return "", (
            f"cannot form a cluster: nodes {_format_nodes(with_data)} have data, but only one "
            "node may start with data. Give the other nodes a new data_dir, and keep the old "
            "directories until you have copied their objects through S3"
        )
    return min(with_data or [each.name for each in handshakes]), ""


def _format_nodes(names: Iterable[str]) -> str:
    return " and ".join(map(node_of, sorted(names)))
