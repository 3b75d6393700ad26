"""Metrics for cluster health and for connections between nodes."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from rucket.observe.metrics.metric_factory import counter, gauge
from rucket.ports.cluster import UNREACHABLE

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.ports.cluster import ClusterView, MemberView


class RefusedConnectionMetrics:
    """Implements the `RefusalObserver` of `rucket.net.cluster.refused_connections`.

    Args:
        reasons: all possible refusal reasons. Each series starts at zero so that alerts can use it.
    """

    def __init__(self, reasons: Iterable[str]) -> None:
        self._refused = counter(
            "rucket_cluster_refused_connections_total",
            "Connections to the cluster port that were refused or terminated, by reason.",
            "reason",
        )
        for reason in reasons:
            self._refused.labels(reason)

    def refused(self, reason: str) -> None:
        """See `RefusalObserver.refused`."""
        self._refused.labels(reason).inc()


class QuorumMetrics:
    """The node's view of the cluster, which the node process updates every second.

    Unknown values are set to NaN, because a series cannot be removed from shared memory.
    """

    def __init__(self) -> None:
        self._seen: set[str] = set()
        self._has_leader = gauge(
            "rucket_cluster_has_leader", "1 if this node knows the current leader, otherwise 0."
        )
        self._is_leader = gauge(
            "rucket_cluster_is_leader", "1 if this node is the leader, otherwise 0."
        )
        self._is_ready = gauge(
            "rucket_cluster_is_ready",
            "1 if this node has the cluster's metadata and is serving requests, otherwise 0.",
        )
        self._term = gauge(
            "rucket_cluster_term", "Current Raft term, which increases with each election."
        )
        self._voters = gauge("rucket_cluster_voters", "Number of Raft voters in the cluster.")
        self._reachable_voters = gauge(
            "rucket_cluster_voters_in_reach",
            "Number of voters that this node can reach, including itself.",
        )
        self._node_reachable = gauge(
            "rucket_cluster_node_in_reach",
            "1 if this node can reach the peer named in the `node` label, otherwise 0.",
            "node",
        )
        self._behind = gauge(
            "rucket_cluster_behind_entries",
            "Number of Raft log entries that each follower has not yet acknowledged. Only the "
            "leader reports this metric.",
            "node",
        )
        self._clock = gauge(
            "rucket_cluster_clock_deviation_seconds",
            "Difference between each node's clock and the clocks of the majority of voters. A "
            "positive value means that the node's clock is ahead.",
            "node",
        )

    def update(self, view: ClusterView) -> None:
        """Updates the gauges from the current cluster view."""
        self._has_leader.set(bool(view.leader))
        self._is_leader.set(view.leader == view.node)
        self._is_ready.set(view.is_ready)
        self._term.set(view.term)
        voters = [member for member in view.members if member.is_voter]
        self._voters.set(len(voters) if view.uses_raft else math.nan)
        self._reachable_voters.set(sum(each.role != UNREACHABLE for each in voters))
        members = {member.name: member for member in view.members}
        self._seen |= members.keys()
        for name in self._seen:
            member = members.get(name)
            values = _UNKNOWN_VALUES if member is None else _values(member)
            for metric, value in zip(
                (self._node_reachable, self._behind, self._clock), values, strict=True
            ):
                metric.labels(name).set(math.nan if value is None else value)


_UNKNOWN_VALUES: Final = (None, None, None)


def _values(member: MemberView) -> tuple[float | None, float | None, float | None]:
    clock_s = None if member.clock_ms is None else member.clock_ms / 1000
    return member.role != UNREACHABLE, member.behind_entries, clock_s
