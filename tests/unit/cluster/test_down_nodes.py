"""Which nodes others stand in for, and from when on."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.cluster.down_nodes import DownNodeTracker
from rucket.cluster.placement import DEFAULT_REPLICA_COUNT
from rucket.model.records import ClusterNode, NodeState

if TYPE_CHECKING:
    from collections.abc import Sequence

OUT_AFTER_S = 600.0
FILL_MAX = 0.85
NODES = [ClusterNode(name, "") for name in "abcde"]


class Watch:
    """A node that leads, and what it sees."""

    def __init__(self, nodes: Sequence[ClusterNode] = NODES) -> None:
        self.nodes = list(nodes)
        self.absences = DownNodeTracker(OUT_AFTER_S, FILL_MAX)
        self.now_s = 0.0

    def decide(self, *away: str, later_s: float = 0.0, fill: float | None = 0.5) -> list[str]:
        """Has time pass with some nodes away, and does what is decided: names, ``-`` for out."""
        self.absences.update(away, self.now_s)
        self.now_s += later_s
        self.absences.update(away, self.now_s)
        self.absences.extend_grace_periods(self.nodes, self.now_s, round(self.now_s * 1000))
        done = []
        while change := self.absences.next_change(
            self.nodes, DEFAULT_REPLICA_COUNT, fill, self.now_s, round(self.now_s * 1000)
        ):
            done.append(f"{'-' if change.is_out else '+'}{change.name}")
            self.change(change.name, is_out=change.is_out)
        return done

    def change(self, name: str, **changes: object) -> None:
        self.nodes = [
            msgspec.structs.replace(node, **changes) if node.name == name else node
            for node in self.nodes
        ]


def test_a_node_is_out_when_it_has_been_away_for_long_and_counts_when_it_is_back() -> None:
    """A short absence in between begins anew."""
    watch = Watch()

    assert watch.decide("b", later_s=OUT_AFTER_S - 1) == []
    assert watch.decide() == []
    assert watch.decide("b", later_s=OUT_AFTER_S - 1) == []
    assert watch.decide("b", later_s=1) == ["-b"]
    assert watch.decide("b", later_s=OUT_AFTER_S) == []
    assert watch.decide() == ["+b"]


def test_nobody_is_out_where_no_other_node_could_take_its_copies() -> None:
    """Three copies need three nodes."""
    assert Watch(NODES[:3]).decide("b", later_s=OUT_AFTER_S) == []
    assert Watch(NODES[:4]).decide("b", "c", later_s=OUT_AFTER_S) == ["-b"]


def test_a_whole_zone_is_waited_for_and_a_part_of_it_is_not() -> None:
    """It comes back as a whole. A zone of one node is a node."""
    places = ("zone=x", "zone=x", "zone=y", "zone=y", "zone=z")
    nodes = [ClusterNode(name, "", place) for name, place in zip("abcde", places, strict=True)]
    assert Watch(nodes).decide("a", "b", later_s=OUT_AFTER_S) == []
    assert Watch(nodes).decide("a", "c", later_s=OUT_AFTER_S) == ["-a", "-c"]
    assert Watch(nodes).decide("e", later_s=OUT_AFTER_S) == ["-e"]


def test_the_rest_of_a_returning_zone_gets_a_full_grace_period() -> None:
    """The nodes of a zone do not start at the same moment."""
    places = ("zone=x", "zone=x", "zone=y", "zone=y", "zone=z")
    watch = Watch([ClusterNode(name, "", at) for name, at in zip("abcde", places, strict=True)])
    assert watch.decide("a", "b", later_s=3 * OUT_AFTER_S) == []

    assert watch.decide("b", later_s=OUT_AFTER_S - 1) == []
    assert watch.decide("b", later_s=1) == ["-b"]


def test_announced_maintenance_holds_it_off_and_takes_it_back() -> None:
    """The grace period begins when the maintenance ends."""
    watch = Watch()
    watch.change("b", maintenance_until_ms=round(2 * OUT_AFTER_S * 1000))
    assert watch.decide("b", later_s=2 * OUT_AFTER_S - 1) == []
    assert watch.decide("b", later_s=OUT_AFTER_S - 1) == []
    assert watch.decide("b", later_s=1) == ["-b"]

    watch.change("b", maintenance_until_ms=round((watch.now_s + 60) * 1000))
    assert watch.decide("b") == ["+b"]


def test_the_others_do_not_run_full_for_it() -> None:
    """Nor does it begin just below the bound."""
    watch = Watch()
    assert watch.decide("b", later_s=OUT_AFTER_S, fill=FILL_MAX - 0.01) == []
    assert watch.decide("b", fill=None) == []
    assert watch.decide("b", fill=0.7) == ["-b"]
    assert watch.decide("b", fill=FILL_MAX) == []
    assert watch.decide("b", fill=FILL_MAX + 0.01) == ["+b"]


def test_nodes_that_leave_are_none_of_its_business() -> None:
    """Others take all they have anyway."""
    watch = Watch()
    watch.change("b", state=NodeState.LEAVING)
    assert watch.decide("b", later_s=OUT_AFTER_S) == []


def test_who_was_cut_off_has_waited_for_nobody() -> None:
    """All others seemed to be away."""
    watch = Watch()
    watch.decide("b", later_s=OUT_AFTER_S - 1)
    watch.absences.reset()
    assert watch.decide("b", later_s=2) == []
