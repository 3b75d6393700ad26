"""Which nodes a region may lose."""

from __future__ import annotations

import pytest

from rucket.model.errors import NoSuchNode, RegionNeedsNode
from rucket.model.records import NodeState
from rucket.state.cluster_version import (
    NEWEST_CLUSTER_VERSION,
    OLDEST_CLUSTER_VERSION,
    raise_cluster_version,
)
from rucket.state.commands import ChangeClusterNode, RaiseClusterVersion
from rucket.state.outcomes import Committed, Rejected
from rucket.state.rows import cluster_nodes
from rucket.state.rules.cluster_rules import change_node
from tests.unit.fakes import FakeIndex

ID = bytes(16)


class _Region:
    """The rows about nodes."""

    def __init__(self, version: int, *names: str) -> None:
        self.index = FakeIndex()
        raise_cluster_version(RaiseClusterVersion(ID, version), 0, self.index)
        for name in names:
            assert not self.change(name, address=f"10.0.0.{name}:9002")

    def change(self, name: str, **changes: object) -> str:
        """The code of the error; empty if there is none."""
        outcome = change_node(ChangeClusterNode(ID, name, **changes), 1, self.index)  # type: ignore[arg-type]
        if isinstance(outcome, Rejected):
            return outcome.code
        assert isinstance(outcome, Committed)
        return ""

    def remove(self, name: str, state: NodeState = NodeState.LEAVING) -> str:
        return self.change(name, state=state)

    def add(self, name: str) -> None:
        assert not self.change(name, address=f"10.0.0.{name}:9002", state=NodeState.MEMBER)

    def staying(self) -> list[str]:
        return [node.name for node in cluster_nodes(self.index) if node.state is NodeState.MEMBER]


@pytest.mark.parametrize("state", [NodeState.LEAVING, NodeState.GONE])
def test_of_several_nodes_removed_at_a_time_so_many_leave_that_three_stay(state) -> None:
    """However they are asked for: the order is that of the commands."""
    region = _Region(NEWEST_CLUSTER_VERSION, "1", "2", "3", "4")

    refusals = [region.remove(name, state) for name in ("2", "3", "4")]

    assert refusals == ["", RegionNeedsNode.code, RegionNeedsNode.code]
    assert region.staying() == ["1", "3", "4"]


def test_only_nodes_that_have_been_there_take_the_place_of_others() -> None:
    """One that is added before it is started may never come."""
    region = _Region(NEWEST_CLUSTER_VERSION, "1", "2", "3")
    region.add("4")
    assert region.remove("2") == RegionNeedsNode.code

    region.change("4", address="10.0.0.4:9002")

    assert not region.remove("2")


def test_a_node_that_comes_back_counts_once_it_is_there_again() -> None:
    """Its disk is empty, and nobody knows when it is started."""
    region = _Region(NEWEST_CLUSTER_VERSION, "1", "2", "3", "4")
    assert not region.remove("4", NodeState.GONE)
    assert region.change("4", address="10.0.0.4:9002") == NoSuchNode.code
    region.add("4")

    assert region.remove("3") == RegionNeedsNode.code


def test_a_node_that_leaves_may_be_gone_whoever_is_left() -> None:
    """It has been counted out already."""
    region = _Region(NEWEST_CLUSTER_VERSION, "1", "2", "3", "4")
    assert not region.remove("4")
    assert not region.remove("4", NodeState.GONE)


def test_three_stay_that_may_vote() -> None:
    """The others follow, and can't decide."""
    region = _Region(NEWEST_CLUSTER_VERSION, "1", "2", "3", "4")
    region.change("4", may_vote=False)

    assert region.remove("3") == RegionNeedsNode.code
    assert not region.remove("4")


def test_earlier_cluster_versions_let_all_leave() -> None:
    """As a release does that knows nothing else: all nodes have to come to the same rows."""
    region = _Region(OLDEST_CLUSTER_VERSION, "1", "2", "3", "4")

    assert [region.remove(name) for name in ("2", "3", "4")] == ["", "", ""]
    assert not any(node.has_joined for node in cluster_nodes(region.index))
