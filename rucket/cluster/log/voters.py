"""Chooses which nodes are Raft voters. Performs no I/O.

A cluster of three or four nodes has three voters, and a larger cluster has five.

The remaining nodes are learners. A learner replaces a voter that leaves, is lost, or returns
without its Raft log. The leader makes one change at a time (Ongaro's thesis, 2014, §4.1), and
promotes only nodes that have caught up (§4.2.1). No voter is removed if the leader would then have
no reachable majority.

The order of a replacement depends on the old voter. A working voter is removed after its
replacement is added, because its vote still helps. A lost voter is removed first. Otherwise the
lost voter would raise the quorum from two to three, and one more failure would stop the cluster.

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
HAND_OVER: Final = "hand over"


@dataclass(frozen=True, slots=True)
class VoterView:
    """The leader's view of the voters and nodes.

    All names are consensus names, except for the keys of `names` and `nodes`.

    Attributes:
        voters: All voters, including the leader.
        ready: The learners that are reachable and have caught up.
        in_reach: The voters that are responding and have caught up, including the leader.
        silent: The voters that have been unreachable for a long time.
        names: The current consensus name of each node. A node that has lost its Raft log returns
            under a new name.
    """

    own: str
    voters: Collection[str]
    ready: Collection[str]
    in_reach: Collection[str]
    silent: Collection[str]
    names: Mapping[str, str]
    nodes: Mapping[str, ClusterNode]


def wanted_count(node_count: int) -> int:
    """Returns the number of voters for a cluster of the given size."""
    return next((count for count in VOTER_COUNTS if count <= node_count), min(VOTER_COUNTS))


def _crowding(names: Iterable[str], nodes: Mapping[str, ClusterNode]) -> list[int]:
    """Measures how unevenly voters are spread at each level, starting with the largest domains."""
    paths = [
        failure_domains(nodes[node_of(name)], Rule.REGION_AWARE)
        for name in names
        if node_of(name) in nodes
    ]
    levels = zip(*paths, strict=True)
    return [sum(count * count for count in Counter(level).values()) for level in levels]


def next_change(seen: VoterView) -> tuple[str, str] | None:
    """Returns the next change and the affected node, or None if no change is possible or needed."""
    eligible = {
        name
        for name, node in seen.nodes.items()
        if node.state is NodeState.MEMBER and node.may_vote
    }
    ready = sorted(name for name in seen.ready if node_of(name) in eligible)
    # A node that was added but never started does not count toward the cluster size.
    present = {node_of(name) for name in (*seen.voters, *ready)}
    count = wanted_count(len(eligible & present))

    def fitness(name: str) -> tuple[bool, bool, bool]:
        node = node_of(name)
        successor = seen.names.get(node, name)
        is_succeeded = successor != name and (successor in ready or successor in seen.voters)
        return node in eligible, not is_succeeded, name not in seen.silent

    others = sorted((name for name in seen.voters if name != seen.own), reverse=True)
    unfit = sorted((name for name in others if not all(fitness(name))), key=fitness)
    is_own_fit = node_of(seen.own) in eligible
    fit_count = len(others) - len(unfit) + is_own_fit
    if len(seen.voters) <= count:
        if not ready:
            return None
        if fit_count == count:
            return _exchange(seen, others, ready)
        return _promote(seen, unfit, ready)
    if not is_own_fit and not unfit:
        return HAND_OVER, seen.own  # A leader never removes itself.
    # Among the suitable voters, remove an unreachable voter first, then a voter in a crowded
    # failure domain, then the last voter by name.
    fit = sorted(
        (name for name in others if name not in unfit),
        key=lambda name: (
            name in seen.in_reach,
            _crowding(set(seen.voters) - {name, *unfit}, seen.nodes),
        ),
    )
    for name in (*unfit, *(fit if fit_count > count else ())):
        if _can_do_without(seen, name):
            return REMOVE, name
    return None


def _promote(seen: VoterView, unfit: Sequence[str], ready: Sequence[str]) -> tuple[str, str] | None:
    """Returns the next membership change that is needed to promote a learner, or None."""
    lost = _lost_voters(seen, unfit)
    for name in lost:
        if _can_do_without(seen, name):
            return REMOVE, name
    if any(name not in seen.in_reach for name in lost):
        return None  # The other voters have yet to respond.
    voting = {node_of(name) for name in seen.voters}
    stay = set(seen.voters) - set(unfit)

    def merit(name: str) -> tuple[bool, list[int], str]:
        return node_of(name) not in voting, _crowding({*stay, name}, seen.nodes), name

    return ADD, min(ready, key=merit)


def _can_do_without(seen: VoterView, name: str) -> bool:
    """Returns whether a majority would still be reachable after removing the given voter."""
    left = set(seen.voters) - {name}
    return len(left.intersection(seen.in_reach)) * 2 > len(left)


def _lost_voters(seen: VoterView, unfit: Sequence[str]) -> list[str]:
    """Returns the voters that are not expected to vote again.

    The result is empty if there are fewer than three voters, so that two voters always remain.
    """

    def is_lost(name: str) -> bool:
        node = seen.nodes.get(node_of(name))
        is_replaced = seen.names.get(node_of(name), name) != name
        return node is None or node.state is NodeState.GONE or is_replaced or name in seen.silent

    return [] if len(seen.voters) < min(VOTER_COUNTS) else list(filter(is_lost, unfit))


def _exchange(
    seen: VoterView, others: Sequence[str], ready: Sequence[str]
) -> tuple[str, str] | None:
    """Returns a change that promotes a learner to spread the voters better over failure domains.

    The next change removes the voter that the learner replaces. Returns None if no swap would
    improve the spread.
    """
    voters = set(seen.voters)
    exchanges = [
        (_crowding({*voters - {name}, successor}, seen.nodes), successor)
        for name in others
        for successor in ready
    ]
    crowding, successor = min(exchanges, default=([], ""))
    return (ADD, successor) if successor and crowding < _crowding(voters, seen.nodes) else None


def _how_to_regain_quorum(voters: AbstractSet[str], here: AbstractSet[str]) -> str:
    absent, running = set(map(node_of, voters - here)), set(map(node_of, here))
    advice = ""
    if emptied := sorted((absent & running) - set(map(node_of, voters & here))):
        advice += (
            f". {' and '.join(emptied)} came back without the Raft log and cannot vote until a "
            "leader has promoted the node again"
        )
    if down := sorted(absent - running):
        return f"{advice}. Start {' or '.join(down)} with its data, or check the network"
    return f"{advice}. See “When a majority is lost for good” in disaster-recovery.md"


def majority_lost(
    own: str,
    reachable: Collection[str],
    voters: AbstractSet[str],
    nodes: AbstractSet[str],
    trouble: str,
    *,
    is_bootstrapped: bool,
) -> MajorityLostError:
    """Returns the error that explains why the cluster has no leader.

    Args:
        own: This node's consensus name.
        voters: The consensus names of all voters, or an empty set if they are unknown.
        trouble: A known problem that keeps this node from making progress.
    """
    here = {*reachable, own}
    if not voters:
        voters, here = nodes, set(map(node_of, here))
    count = len(voters & here)
    needed = f"{len(voters) // 2 + 1} needed"
    if count > len(voters) // 2:
        needed = "but they have not elected a leader yet"
    elif is_bootstrapped:
        needed += _how_to_regain_quorum(voters, here)
    if not is_bootstrapped:
        missing = ", ".join(sorted(nodes - set(map(node_of, here)))) or node_of(own)
        needed = f"but forming a new cluster requires all nodes. See the logs of {missing}"
    reason = trouble or f"{count} of {len(voters)} voters can be reached, {needed}"
    return MajorityLostError(f"the cluster has no leader: {reason}")
