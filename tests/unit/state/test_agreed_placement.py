"""What the nodes of a cluster agree on before it counts."""

from __future__ import annotations

from rucket.model.records import AgreedPlacement, NodeState, PlacementChoice
from rucket.state.commands import (
    ChangeClusterNode,
    DeclarePlacement,
    ForgetCluster,
    RaiseClusterVersion,
)
from rucket.state.replay_versions import SLOTS_VERSION
from rucket.state.rows import agreed_placement
from tests.unit.state.applied_log import AppliedLog

TWO = PlacementChoice("replicated", 2)
THREE = PlacementChoice("zone-aware", 3)


class _Cluster:
    """The rows about some nodes."""

    def __init__(self, names: str) -> None:
        self.log = AppliedLog()
        for name in names:
            self.change(name, NodeState.MEMBER)

    def change(self, name: str, state: NodeState) -> None:
        address = f"10.0.0.{ord(name)}:9002"
        self.log.committed(ChangeClusterNode(self.log.new_id(), name, address, state=state))

    def declare(self, choice: PlacementChoice, names: str) -> None:
        for name in names:
            self.log.committed(DeclarePlacement(self.log.new_id(), name, choice))

    @property
    def placement(self) -> AgreedPlacement:
        with self.log.index.snapshot() as snapshot:
            return agreed_placement(snapshot)


def test_a_placement_counts_once_all_nodes_want_it() -> None:
    """And stays until they all want another one."""
    cluster = _Cluster("abc")
    cluster.declare(TWO, "ab")
    assert cluster.placement.choice is None

    cluster.declare(TWO, "c")
    assert cluster.placement.choice == TWO
    cluster.declare(THREE, "ab")
    assert cluster.placement == AgreedPlacement(TWO, {"a": THREE, "b": THREE, "c": TWO})

    cluster.declare(THREE, "c")
    assert cluster.placement.choice == THREE


def test_a_node_that_leaves_has_no_say() -> None:
    """One that comes has, as soon as it is there."""
    cluster = _Cluster("abcd")
    cluster.declare(THREE, "abc")
    cluster.declare(TWO, "d")
    cluster.change("d", NodeState.LEAVING)
    assert cluster.placement.choice == THREE

    cluster.change("e", NodeState.MEMBER)
    cluster.declare(TWO, "abc")
    assert cluster.placement.choice == THREE
    cluster.declare(TWO, "e")
    assert cluster.placement.choice == TWO


def test_nothing_is_left_of_it_when_a_region_ends() -> None:
    """The next one agrees anew."""
    cluster = _Cluster("a")
    cluster.declare(TWO, "a")
    cluster.log.committed(ForgetCluster(cluster.log.new_id()))
    assert cluster.placement == AgreedPlacement()


def test_a_cluster_that_is_formed_again_starts_with_its_previous_placement() -> None:
    cluster = _Cluster("abc")
    cluster.log.committed(RaiseClusterVersion(cluster.log.new_id(), SLOTS_VERSION))
    cluster.declare(TWO, "abc")

    cluster.log.committed(ForgetCluster(cluster.log.new_id()))
    assert cluster.placement == AgreedPlacement(TWO)

    cluster.change("d", NodeState.MEMBER)
    cluster.declare(THREE, "d")
    assert cluster.placement.choice == THREE
