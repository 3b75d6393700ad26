"""NodeRole the faults of a cluster meet, and which ways they cut."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

import pytest

from chaos.faults.group_faults import Direction, Isolate, PeerLatency, Split
from chaos.system.group import Group, Links, NodeRole
from chaos.system.stage import Stage

if TYPE_CHECKING:
    from rucket_platform.faults.toxiproxy import Proxy, Toxic
    from rucket_platform.targets.target import Target


class Line:
    """A proxy that only notes what is wrong with it."""

    def __init__(self) -> None:
        self.delays_ms: dict[str, int] = {}

    def add(self, toxic: Toxic) -> None:
        assert toxic.name not in self.delays_ms
        self.delays_ms[toxic.name] = toxic.attributes["latency"]

    def change(self, toxic: Toxic) -> None:
        assert toxic.name in self.delays_ms
        self.delays_ms[toxic.name] = toxic.attributes["latency"]


class Led(Group):
    """A cluster in which the first one leads."""

    def _leader(self) -> int:
        return 0


def stage_of(count: int) -> tuple[Stage, dict[tuple[int, int], tuple[Line, Line]]]:
    """A cluster without servers, and the ways between its members."""
    members = range(count)
    lines = {(a, b): (Line(), Line()) for a in members for b in members if a != b}
    stages = [Stage(cast("Target", None), ()) for _ in members]
    links = Links(cast("dict[tuple[int, int], tuple[Proxy, Proxy]]", lines))
    return Stage(cast("Target", None), (), _group=Led(stages, links)), lines


def heard(lines: dict[tuple[int, int], tuple[Line, Line]]) -> set[tuple[int, int]]:
    """Who can tell whom something: over connections of either, for metadata and for copies."""
    return {
        (sender, receiver)
        for sender, receiver in lines
        if all(not line.delays_ms.get("latency_upstream") for line in lines[sender, receiver])
        and all(not line.delays_ms.get("latency_downstream") for line in lines[receiver, sender])
    }


@pytest.mark.parametrize("count", [3, 5])
def test_a_split_leaves_no_majority(count: int) -> None:
    """However many members there are; joined, all hear each other again."""
    stage, lines = stage_of(count)
    fault = Split()

    fault.begin(stage)
    for member in range(count):
        together = {other for other in range(count) if (member, other) in heard(lines)}
        assert len(together) + 1 <= count // 2
    fault.end(stage)

    assert heard(lines) == set(lines)


@pytest.mark.parametrize(
    ("way", "cut"),
    [
        (Direction.BOTH, {(0, 1), (0, 2), (1, 0), (2, 0)}),
        (Direction.OUT, {(0, 1), (0, 2)}),
        (Direction.IN, {(1, 0), (2, 0)}),
    ],
)
def test_one_way_or_both_are_cut_for_one_member_alone(
    way: Direction, cut: set[tuple[int, int]]
) -> None:
    """The others hear each other all the while."""
    stage, lines = stage_of(3)
    fault = Isolate(NodeRole.LEADER, way)

    fault.begin(stage)
    assert set(lines) - heard(lines) == cut
    fault.end(stage)

    assert heard(lines) == set(lines)


def test_the_nearest_region_is_cut_off_the_other() -> None:
    """Regions have no leader to ask for; in one direction the other way stays whole."""
    stage, lines = stage_of(2)
    fault = Isolate(NodeRole.NEAREST, Direction.OUT)

    fault.begin(stage)
    assert set(lines) - heard(lines) == {(0, 1)}
    fault.end(stage)

    assert heard(lines) == set(lines)


def test_a_follower_is_another_one_than_the_leader() -> None:
    """And it is the same one that is put right, whoever leads by then."""
    stage, lines = stage_of(3)
    fault = PeerLatency(NodeRole.FOLLOWER, 100)

    fault.begin(stage)
    assert (0, 2) in heard(lines)
    assert (0, 1) not in heard(lines)
    stage.group._leader = lambda: 1  # type: ignore[method-assign]
    fault.end(stage)

    assert heard(lines) == set(lines)
