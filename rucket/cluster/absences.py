"""Nodes that are out: away for so long that the other nodes make their replicas. Pure.

::

    away ── for `out_after_s` ──> out: others make the copies and fragments it has
      └── its whole zone is away, maintenance is announced, or others lack room: it is waited for
    out ── is back, maintenance is announced, or the others run full ──> counts again

Every node watches, so that the next leader doesn't begin anew; the leader decides, by a
command, since all have to place blobs alike. Source: Ceph's ``mon_osd_down_out_interval`` and
``mon_osd_down_out_subtree_limit``.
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
"""So far below its bound the others' fill level has to be before a node is taken for out: what is
made of it then doesn't reach the bound at once.
"""

_WAITED_FOR_LEVELS: Final = LEVELS[: LEVELS.index("zone") + 1]
"""Places of several nodes that come back as a whole, if they are away as a whole."""


class OutChange(NamedTuple):
    """A node that is out from now on, or counts again, and why."""

    name: str
    is_out: bool
    why: str


class Absences:
    """The nodes that are away, and since when.

    Args:
        out_after_s: so long one is waited for.
        fill_max: the others make nothing for it while they are fuller than that, from 0 to 1.
    """

    def __init__(self, out_after_s: float, fill_max: float) -> None:
        self._out_after_s = out_after_s
        self._fill_max = fill_max
        self._since_s: dict[str, float] = {}

    def see(self, away: Collection[str], now_s: float) -> None:
        """Takes note of the nodes that are away now."""
        self._since_s = {name: self._since_s.get(name, now_s) for name in away}

    def defer_awaited(self, nodes: Sequence[ClusterNode], now_s: float, now_ms: int) -> None:
        """Restarts the timers of nodes whose whole zone is down, or that are in maintenance.

        Each such node gets a full grace period when the reason to wait for it ends. The nodes of a
        returning zone never start at the same moment.
        """
        members = _placed(nodes)
        for node in members:
            is_awaited = node.maintenance_until_ms > now_ms or self._is_place_away(node, members)
            if is_awaited and node.name in self._since_s:
                self._since_s[node.name] = now_s

    def forget(self) -> None:
        """This node is cut off itself, and knows nothing of others."""
        self._since_s = {}

    def concern(self, nodes: Sequence[ClusterNode], now_s: float) -> bool:
        """Whether there may be something to change: a node is out, or long away."""
        return any(node.is_out for node in nodes) or any(
            now_s - since_s >= self._out_after_s for since_s in self._since_s.values()
        )

    def next_change(
        self,
        nodes: Sequence[ClusterNode],
        copy_count: int,
        fill: float | None,
        now_s: float,
        now_ms: int,
        is_confirmed: Callable[[str], bool] = lambda _: True,
    ) -> OutChange | None:
        """The next change of a node's state; None if none is due.

        Args:
            copy_count: of a blob: so many nodes have to be left.
            fill: how full those are that aren't away, from 0 to 1; None if that isn't known.
            now_s: as for `see`.
            now_ms: Unix milliseconds.
            is_confirmed: whether other nodes agree that a node is down.
        """
        members = _placed(nodes)
        for node in members:
            if node.is_out and (why := self._why_it_counts(node, fill, now_ms)):
                return OutChange(node.name, is_out=False, why=why)
        counted = [node for node in members if not node.is_out]
        has_room = fill is not None and fill <= self._fill_max - FILL_MARGIN
        if len(counted) <= copy_count or not has_room:
            return None
        due = [
            node
            for node in counted
            if now_s - self._since_s.get(node.name, now_s) >= self._out_after_s
            and node.maintenance_until_ms <= now_ms
            and not self._is_place_away(node, members)
            and is_confirmed(node.name)
        ]
        if not due:
            return None
        first = min(due, key=lambda node: (self._since_s[node.name], node.name))
        why = f"it has been unavailable for {now_s - self._since_s[first.name]:.0f} s"
        return OutChange(first.name, is_out=True, why=why)

    def _why_it_counts(self, node: ClusterNode, fill: float | None, now_ms: int) -> str:
        """Why a node that is out has to count again; empty if it hasn't."""
        if node.name not in self._since_s:
            return "it is back"
        if node.maintenance_until_ms > now_ms:
            return "maintenance was announced"
        if fill is not None and fill > self._fill_max:
            return f"the other nodes are {fill:.0%} full and make no more replicas for it"
        return ""

    def _is_place_away(self, node: ClusterNode, members: Sequence[ClusterNode]) -> bool:
        """Whether a zone or cluster with several nodes is away, this one included."""
        for level in _WAITED_FOR_LEVELS:
            place = _place_of(node, level)
            there = [each.name for each in members if place and _place_of(each, level) == place]
            if len(there) > 1 and all(name in self._since_s for name in there):
                return True
        return False


def is_confirmed_down(
    name: str, reports: Mapping[str, NodeReport | None], voices: Collection[str]
) -> bool:
    """Whether a majority of the live nodes agrees with the leader that a node is down.

    A leader with a faulty link to the other nodes would otherwise mark healthy nodes as out.

    Args:
        reports: of the other nodes that responded. A node of an earlier release has no report, and
            is assumed to agree.
        voices: the nodes that the leader reaches by either port, including the leader.
    """
    agreeing = [
        peer
        for peer, report in reports.items()
        if peer != name and (report is None or name in report.down)
    ]
    return 2 * (1 + len(agreeing)) > len({*voices, *reports} - {name})


def _placed(nodes: Sequence[ClusterNode]) -> list[ClusterNode]:
    return [node for node in nodes if node.state is NodeState.MEMBER and node.weight > 0]


def _place_of(node: ClusterNode, level: str) -> tuple[str, ...]:
    """Where a node is, down to a level; empty where it doesn't say."""
    location = parse_location(node.location)
    if level not in location:
        return ()
    return tuple(location.get(each, "") for each in LEVELS[: LEVELS.index(level) + 1])
