"""Chooses which nodes are Raft voters. Performs no I/O.

A cluster of three or four nodes has three voters, and a larger cluster has five.

The remaining nodes are learners. A learner replaces a voter that leaves, is lost, or returns
without its Raft log. The leader makes one change at a time (Ongaro's thesis, 2014, §4.1), and
promotes only nodes that have caught up (§4.2.1). No voter is removed if the leader would then have
no reachable majority.

When a voter is replaced, its state determines the order of the steps. A working voter is removed
after its replacement is added, because its vote still helps. A lost voter is removed first.
Otherwise the lost voter would raise the quorum from two to three, and one more failure would stop
the cluster.

Voters are spread as evenly as possible over the failure domains. With three zones, a majority
survives the loss of any zone.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.log.links import node_of
from rucket.cluster.placement import Rule, failure_domains
from rucket.model.errors import MajorityLostError
from rucket.model.records import NodeState

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence
    from collections.abc import Set as AbstractSet

    from rucket.model.records import ClusterNode

VOTER_COUNTS: Final = (5, 3)
ADD: Final = "add"
REMOVE: Final = "rem"
TRANSFER_LEADERSHIP: Final = "hand over"


@dataclass(frozen=True, slots=True)
class VoterView:
    """The leader's view of the voters and nodes.

    All names are consensus names, except for the keys of `names` and `nodes`.

    Attributes:
        voters: All voters, including the leader.
        ready: The learners that are reachable and have caught up.
        reachable: The voters that are responding and have caught up, including the leader.
        unresponsive: The voters that have been unreachable for a long time.
        names: The current consensus name of each node. A node that has lost its Raft log returns
            under a new name.
    """

    local_name: str
    voters: Collection[str]
    ready: Collection[str]
    reachable: Collection[str]
    unresponsive: Collection[str]
    names: Mapping[str, str]
    nodes: Mapping[str, ClusterNode]


def target_voter_count(node_count: int) -> int:
    """Returns the number of voters for a cluster of the given size."""
    return next((count for count in VOTER_COUNTS if count <= node_count), min(VOTER_COUNTS))


def _imbalance(names: Iterable[str], nodes: Mapping[str, ClusterNode]) -> list[int]:
    """Measures how unevenly voters are spread at each level, starting with the largest domains."""
    paths = [
        failure_domains(nodes[node_of(name)], Rule.REGION_AWARE)
        for name in names
        if node_of(name) in nodes
    ]
    levels = zip(*paths, strict=True)
    return [sum(count * count for count in Counter(level).values()) for level in levels]


def next_change(view: VoterView) -> tuple[str, str] | None:
    """Returns the next membership change as an operation and the name of the affected node.

    Returns None if no change is possible or needed.
    """
    eligible = {
        name
        for name, node in view.nodes.items()
        if node.state is NodeState.MEMBER and node.may_vote
    }
    ready = sorted(name for name in view.ready if node_of(name) in eligible)
    # A node that was added but never started does not count toward the cluster size.
    present = {node_of(name) for name in (*view.voters, *ready)}
    count = target_voter_count(len(eligible & present))

    def suitability(name: str) -> tuple[bool, bool, bool]:
        node = node_of(name)
        successor = view.names.get(node, name)
        is_superseded = successor != name and (successor in ready or successor in view.voters)
        return node in eligible, not is_superseded, name not in view.unresponsive

    other_voters = sorted((name for name in view.voters if name != view.local_name), reverse=True)
    unsuitable = sorted(
        (name for name in other_voters if not all(suitability(name))), key=suitability
    )
    is_leader_suitable = node_of(view.local_name) in eligible
    suitable_count = len(other_voters) - len(unsuitable) + is_leader_suitable
    if len(view.voters) <= count:
        if not ready:
            return None
        if suitable_count == count:
            return _swap_for_spread(view, other_voters, ready)
        return _promote(view, unsuitable, ready)
    if not is_leader_suitable and not unsuitable:
        return TRANSFER_LEADERSHIP, view.local_name  # A leader never removes itself.
    # Among the suitable voters, remove an unreachable voter first, then a voter in a crowded
    # failure domain, then the last voter by name.
    suitable = sorted(
        (name for name in other_voters if name not in unsuitable),
        key=lambda name: (
            name in view.reachable,
            _imbalance(set(view.voters) - {name, *unsuitable}, view.nodes),
        ),
    )
    for name in (*unsuitable, *(suitable if suitable_count > count else ())):
        if _is_safe_to_remove(view, name):
            return REMOVE, name
    return None


def _promote(
    view: VoterView, unsuitable: Sequence[str], ready: Sequence[str]
) -> tuple[str, str] | None:
    """Returns the next membership change that is needed to promote a learner, or None."""
    lost = _lost_voters(view, unsuitable)
    for name in lost:
        if _is_safe_to_remove(view, name):
            return REMOVE, name
    if any(name not in view.reachable for name in lost):
        return None  # The other voters have yet to respond.
    voting = {node_of(name) for name in view.voters}
    staying = set(view.voters) - set(unsuitable)

    def priority(name: str) -> tuple[bool, list[int], str]:
        return node_of(name) not in voting, _imbalance({*staying, name}, view.nodes), name

    return ADD, min(ready, key=priority)


def _is_safe_to_remove(view: VoterView, name: str) -> bool:
    """Returns whether a majority would still be reachable after removing the given voter."""
    remaining = set(view.voters) - {name}
    return len(remaining.intersection(view.reachable)) * 2 > len(remaining)


def _lost_voters(view: VoterView, unsuitable: Sequence[str]) -> list[str]:
    """Returns the voters that are not expected to vote again.

    The result is empty if there are fewer than three voters, so that two voters always remain.
    """

    def is_lost(name: str) -> bool:
        node = view.nodes.get(node_of(name))
        is_replaced = view.names.get(node_of(name), name) != name
        return (
            node is None or node.state is NodeState.GONE or is_replaced or name in view.unresponsive
        )

    return [] if len(view.voters) < min(VOTER_COUNTS) else list(filter(is_lost, unsuitable))


def _swap_for_spread(
    view: VoterView, other_voters: Sequence[str], ready: Sequence[str]
) -> tuple[str, str] | None:
    """Returns a change that promotes a learner to spread the voters better over failure domains.

    The next change removes the voter that the learner replaces. Returns None if no swap would
    improve the spread.
    """
    voters = set(view.voters)
    swaps = [
        (_imbalance({*voters - {name}, successor}, view.nodes), successor)
        for name in other_voters
        for successor in ready
    ]
    imbalance, successor = min(swaps, default=([], ""))
    return (ADD, successor) if successor and imbalance < _imbalance(voters, view.nodes) else None


def _quorum_recovery_advice(voters: AbstractSet[str], available: AbstractSet[str]) -> str:
    absent, running = set(map(node_of, voters - available)), set(map(node_of, available))
    advice = ""
    if wiped := sorted((absent & running) - set(map(node_of, voters & available))):
        advice += (
            f". {' and '.join(wiped)} came back without the Raft log and cannot vote until "
            "promoted by a leader"
        )
    if down := sorted(absent - running):
        return f"{advice}. Start {' or '.join(down)} with its data, or check the network"
    return f"{advice}. See “When a majority is lost for good” in disaster-recovery.md"


def majority_lost_error(
    local_name: str,
    reachable: Collection[str],
    voters: AbstractSet[str],
    nodes: AbstractSet[str],
    problem: str,
    *,
    is_bootstrapped: bool,
) -> MajorityLostError:
    """Returns the error that explains why the cluster has no leader.

    Args:
        local_name: This node's consensus name.
        voters: The consensus names of all voters, or an empty set if they are unknown.
        problem: A known problem that keeps this node from making progress.
    """
    available = {*reachable, local_name}
    if not voters:
        voters, available = nodes, set(map(node_of, available))
    count = len(voters & available)
    needed = f"{len(voters) // 2 + 1} needed"
    if count > len(voters) // 2:
        needed = "but they have not elected a leader yet"
    elif is_bootstrapped:
        needed += _quorum_recovery_advice(voters, available)
    if not is_bootstrapped:
        missing = ", ".join(sorted(nodes - set(map(node_of, available)))) or node_of(local_name)
        needed = f"but forming a new cluster requires all nodes. See the logs of {missing}"
    reason = problem or f"{count} of {len(voters)} voters can be reached, {needed}"
    return MajorityLostError(f"the cluster has no leader: {reason}")
