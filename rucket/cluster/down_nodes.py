"""Decides when an unreachable node is marked *out*, which excludes it from placement.

The other nodes then rebuild its data. This module performs no I/O.

A node is marked out after being down for `out_after_s`. The cluster keeps waiting if the node's
whole zone is down, if maintenance was announced, or if the other nodes lack free space. The node is
marked in again when it returns, when maintenance is announced, or when the other nodes fill up.

Every node tracks the downtimes, so that a new leader does not restart the timers. The leader
commits each decision as a command, because all nodes must use the same placement.

Source: Ceph's ``mon_osd_down_out_interval`` and ``mon_osd_down_out_subtree_limit``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.cluster.placement import LEVELS, parse_location
from rucket.model.records import NodeState

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence

    from rucket.model.records import ClusterNode
    from rucket.ports.cluster import NodeReport

FILL_MARGIN: Final = 0.05
"""How far the other nodes must be below the fill limit before a node can be marked out.

Without this margin, rebuilding the node's data could push them to the limit immediately.
"""

_TEMPORARY_OUTAGE_LEVELS: Final = LEVELS[: LEVELS.index("zone") + 1]
"""The failure domain levels at which a complete outage is assumed to be temporary."""


class OutChange(NamedTuple):
    """A decision to take a node out of placement or to put it back, and the reason for it."""

    name: str
    is_out: bool
    reason: str


class DownNodeTracker:
    """Tracks which nodes are down, and since when.

    Args:
        out_after_s: How long a node may be down before being marked out.
        fill_max: The fill level, from 0 to 1, above which the other nodes do not rebuild a down
            node's data.
    """

    def __init__(self, out_after_s: float, fill_max: float) -> None:
        self._out_after_s = out_after_s
        self._fill_max = fill_max
        self._down_since_s: dict[str, float] = {}

    def update(self, down_nodes: Collection[str], now_s: float) -> None:
        """Records the nodes that are currently down."""
        self._down_since_s = {name: self._down_since_s.get(name, now_s) for name in down_nodes}

    def extend_grace_periods(self, nodes: Sequence[ClusterNode], now_s: float, now_ms: int) -> None:
        """Restarts a node's timer if the node is in maintenance or its whole zone is down.

        Each such node gets a full grace period when the maintenance or zone outage ends. This
        matters because the nodes in a zone never all come back at the same moment.
        """
        placed_nodes = _nodes_in_placement(nodes)
        for node in placed_nodes:
            is_expected_back = node.maintenance_until_ms > now_ms or self._is_domain_down(
                node, placed_nodes
            )
            if is_expected_back and node.name in self._down_since_s:
                self._down_since_s[node.name] = now_s

    def reset(self) -> None:
        """Clears all timers, because this node is isolated and cannot observe the other nodes."""
        self._down_since_s = {}

    def needs_attention(self, nodes: Sequence[ClusterNode], now_s: float) -> bool:
        """Returns whether any node is marked out, or has been down long enough to be marked out."""
        return any(node.is_out for node in nodes) or any(
            now_s - since_s >= self._out_after_s for since_s in self._down_since_s.values()
        )

    def next_change(
        self,
        nodes: Sequence[ClusterNode],
        replica_count: int,
        fill: float | None,
        now_s: float,
        now_ms: int,
        is_confirmed: Callable[[str], bool] = lambda _: True,
    ) -> OutChange | None:
        """Returns the next decision to mark a node out or back in, or None if no change is due.

        Args:
            replica_count: The number of replicas per blob. At least this many nodes must remain.
            fill: The fill level of the reachable nodes, from 0 to 1, or None if unknown.
            now_s: The current time on the clock that is passed to `update`.
            now_ms: The current Unix time in milliseconds.
            is_confirmed: Returns whether other nodes agree that a node is down.
        """
        placed_nodes = _nodes_in_placement(nodes)
        for node in placed_nodes:
            if node.is_out and (reason := self._reason_to_mark_in(node, fill, now_ms)):
                return OutChange(node.name, is_out=False, reason=reason)
        active_nodes = [node for node in placed_nodes if not node.is_out]
        has_free_space = fill is not None and fill <= self._fill_max - FILL_MARGIN
        if len(active_nodes) <= replica_count or not has_free_space:
            return None
        due = [
            node
            for node in active_nodes
            if now_s - self._down_since_s.get(node.name, now_s) >= self._out_after_s
            and node.maintenance_until_ms <= now_ms
            and not self._is_domain_down(node, placed_nodes)
            and is_confirmed(node.name)
        ]
        if not due:
            return None
        longest_down = min(due, key=lambda node: (self._down_since_s[node.name], node.name))
        reason = (
            f"it has been unavailable for {now_s - self._down_since_s[longest_down.name]:.0f} s"
        )
        return OutChange(longest_down.name, is_out=True, reason=reason)

    def _reason_to_mark_in(self, node: ClusterNode, fill: float | None, now_ms: int) -> str:
        """Returns the reason to bring a node back into placement, or an empty string if none."""
        if node.name not in self._down_since_s:
            return "it is back"
        if node.maintenance_until_ms > now_ms:
            return "maintenance was announced"
        if fill is not None and fill > self._fill_max:
            return f"the other nodes are {fill:.0%} full and have stopped rebuilding its replicas"
        return ""

    def _is_domain_down(self, node: ClusterNode, placed_nodes: Sequence[ClusterNode]) -> bool:
        """Returns whether all nodes in this node's zone or region are down.

        A zone or region with only one node does not count.
        """
        for level in _TEMPORARY_OUTAGE_LEVELS:
            domain = _failure_domain(node, level)
            domain_nodes = [
                each.name
                for each in placed_nodes
                if domain and _failure_domain(each, level) == domain
            ]
            if len(domain_nodes) > 1 and all(name in self._down_since_s for name in domain_nodes):
                return True
        return False


def is_confirmed_down(
    name: str, reports: Mapping[str, NodeReport], reachable: Collection[str]
) -> bool:
    """Returns whether a majority of the live nodes agrees with the leader that a node is down.

    A leader with a faulty link to the other nodes would otherwise mark healthy nodes as out.

    Args:
        reports: The reports of the other nodes that responded.
        reachable: The nodes that the leader can reach, including itself. The nodes in `reports`
            also count as reachable.
    """
    agreeing = [peer for peer, report in reports.items() if peer != name and name in report.down]
    return 2 * (1 + len(agreeing)) > len({*reachable, *reports} - {name})


def _nodes_in_placement(nodes: Sequence[ClusterNode]) -> list[ClusterNode]:
    return [node for node in nodes if node.state is NodeState.MEMBER and node.weight > 0]


def _failure_domain(node: ClusterNode, level: str) -> tuple[str, ...]:
    """Returns the node's location down to `level`, or an empty tuple if that level is not set."""
    location = parse_location(node.location)
    if level not in location:
        return ()
    return tuple(location.get(each, "") for each in LEVELS[: LEVELS.index(level) + 1])
