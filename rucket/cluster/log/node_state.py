"""The roles that a node can have in its cluster, and their description for operators. No I/O."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

from rucket.cluster.log.links import node_of
from rucket.ports.cluster import UNREACHABLE, MemberView

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from rucket.cluster.log.clock_comparison import Deviation


class State(enum.StrEnum):
    """The role of a node in its cluster."""

    FOUNDING = "is joining or bootstrapping a cluster, or is waiting for other nodes to return"
    JOINING = "is catching up, and is waiting for the leader to assign its role"
    LEARNER = "does not vote, and applies committed commands"
    FOLLOWER = "votes, and appends the leader's entries to its log"
    LEADER = "orders and replicates commands"


NEXT_STATES: Final = {
    State.FOUNDING: {State.JOINING, State.FOLLOWER},
    State.JOINING: {State.LEARNER, State.FOLLOWER, State.LEADER},
    State.LEARNER: {State.JOINING, State.FOLLOWER, State.LEADER},
    State.FOLLOWER: {State.LEADER, State.JOINING, State.LEARNER},
    State.LEADER: {State.FOLLOWER, State.JOINING, State.LEARNER},
}
"""The state transitions that are allowed from one step to the next. The simulation tests enforce
them.
"""

SERVING: Final = frozenset({State.LEARNER, State.FOLLOWER, State.LEADER})
"""The states in which a node can serve clients."""


def member_views(
    nodes: Iterable[str],
    reachable: Iterable[str],
    voters: Collection[str],
    leader: str,
    lag: Mapping[str, int],
    deviations: Mapping[str, Deviation],
) -> tuple[MemberView, ...]:
    """Describes each node. Only `reachable` and `voters` use names like ``node/incarnation``."""
    roles = {node_of(name): "follower" if name in voters else "learner" for name in reachable}
    if leader:
        roles[leader] = "leader"
    voting_nodes = set(map(node_of, voters))
    views = [
        MemberView(
            node,
            roles.get(node, UNREACHABLE),
            lag.get(node),
            node in voting_nodes,
            round(deviations[node].milliseconds) if node in deviations else None,
        )
        for node in sorted(nodes)
    ]
    return tuple(views)
