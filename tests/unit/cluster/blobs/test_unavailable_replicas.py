"""What nodes lack that are away is counted, once for all and by node."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.cluster.blobs.missing_replicas import RECOUNT_S, MissingReplicaCounter
from rucket.cluster.blobs.repair_backlog import ClusterRepairBacklog
from rucket.cluster.members import Members
from rucket.cluster.stripe_layout import StripeLayoutCheck
from rucket.model.records import ClusterNode
from rucket.ports.cluster import Backlog, NodeReport, NodeWork
from rucket.runtime.system import SystemRandom
from rucket.state.rows import put_reference_count
from rucket.store.blobs.blob_ids import new_coded_blob_id, new_file_blob_id
from tests.unit.fakes import FakeClock, FakeIndex

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.names import BlobId


class Cluster:
    """Nodes that count, and what rows name."""

    def __init__(self, names: str, blob_ids: list[BlobId], *, is_shared: bool = False) -> None:
        self.nodes = [ClusterNode(name, name) for name in names]
        self.blob_ids = sorted(blob_ids)
        self.index = FakeIndex()
        for blob_id in blob_ids:
            put_reference_count(self.index, blob_id, 1)
        self.clock = FakeClock()
        self.away: set[str] = set()
        self.found: dict[str, tuple[Mapping[str, int], int]] = {}
        self.counts = {}
        for name in names:
            members = Members(name, self._connect)
            members.update(self.nodes)
            fit = StripeLayoutCheck(None, members)  # type: ignore[arg-type]
            self.counts[name] = (
                members,
                MissingReplicaCounter(
                    members,
                    self.index,
                    fit.is_too_wide,
                    Observer(self, name),
                    self.clock,
                    is_index_shared=is_shared,
                ),
            )

    def _connect(self, node: ClusterNode) -> object:
        return _Way(self, node.name)

    def set_out(self, out: str) -> None:
        self.nodes = [msgspec.structs.replace(node, is_out=node.name in out) for node in self.nodes]
        for members, _ in self.counts.values():
            members.update(self.nodes)

    def count(self) -> tuple[Mapping[str, int], int]:
        """What each node that is there has for those that aren't, and what all answer for."""
        self.clock.now_ms += round(RECOUNT_S * 1000)
        for name, (_, count) in self.counts.items():
            while name not in self.away and count.step():
                pass
        by_node = [found for name, (found, _) in self.found.items() if name not in self.away]
        assert all(each == by_node[0] for each in by_node)
        return by_node[0], sum(
            charged for name, (_, charged) in self.found.items() if name not in self.away
        )


class _Way:
    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster, self.name = cluster, name

    @property
    def is_unreachable(self) -> bool:
        return self.name in self._cluster.away

    def report(self) -> NodeReport:
        members, _ = self._cluster.counts[self.name]
        absent, _ = self._cluster.found.get(self.name, ({}, 0))
        return NodeReport(NodeWork(), members.map.fingerprint, absent=dict(absent))


class Observer:
    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster, self._name = cluster, name

    def are_absent(self, by_node: Mapping[str, int], charged: int) -> None:
        self._cluster.found[self._name] = dict(by_node), charged


def _copied(count: int) -> list[BlobId]:
    return [new_file_blob_id(0, SystemRandom()) for _ in range(count)]


def _coded(count: int, data: int, parity: int) -> list[BlobId]:
    return [new_coded_blob_id(0, data, parity, SystemRandom()) for _ in range(count)]


def test_all_that_a_node_should_have_is_missing_while_it_is_away() -> None:
    """And nothing once it is back, or once others stand in for it."""
    cluster = Cluster("abcd", _copied(100))
    members, _ = cluster.counts["a"]
    kept = sum("b" in members.map.holders(blob_id) for blob_id in cluster.blob_ids)
    assert 0 < kept < 100

    cluster.away = {"b"}
    assert cluster.count() == ({"b": kept}, kept)
    cluster.set_out("b")
    assert cluster.count() == ({"b": 0}, 0)
    cluster.set_out("")
    cluster.away = set()
    assert cluster.count() == ({}, 0)


def test_one_node_scans_a_shared_index_and_all_nodes_report_its_counts() -> None:
    blob_ids = _copied(50) + _coded(50, 4, 2)
    separate = Cluster("abcdefg", blob_ids)
    shared = Cluster("abcdefg", blob_ids, is_shared=True)

    for away, scanner in (("d", "a"), ("ad", "b"), ("d", "a")):
        separate.away = shared.away = set(away)
        shared.index.scanned_row_count = 0
        assert shared.count() == separate.count()
        assert 0 < shared.index.scanned_row_count < 1.5 * len(blob_ids)
        charged = [name for name, (_, count) in shared.found.items() if count and name not in away]
        assert charged == [scanner]


def test_only_the_groups_of_the_node_that_is_down_are_read() -> None:
    cluster = Cluster("abcdefghijklmnopqrst", _copied(10_000))
    members, count = cluster.counts["a"]
    cluster.away = {"b"}

    while count.step():
        pass

    kept = sum("b" in members.map.holders(blob_id) for blob_id in cluster.blob_ids)
    assert cluster.found["a"][0] == {"b": kept}
    assert cluster.index.scanned_row_count <= len(cluster.blob_ids) / 5


def test_a_blob_that_two_nodes_lack_is_missing_at_both_and_one_blob() -> None:
    """Whoever sums up the metric of all nodes gets the number of blobs."""
    cluster = Cluster("abcde", _copied(100) + _coded(10, 3, 2))
    cluster.away = {"b", "c"}

    by_node, charged = cluster.count()

    assert sum(by_node.values()) > charged > max(by_node.values())


def test_a_fragment_that_no_other_node_can_have_stays_missing() -> None:
    """Unless all is written anew, which is counted by who does it: where fewer than two nodes more
    may be lost.
    """
    wide = Cluster("abcdefghijkl", _coded(10, 8, 4))
    wide.away = {"b"}
    wide.set_out("b")
    assert wide.count() == ({"b": 10}, 10)

    narrow = Cluster("abcde", _coded(10, 3, 2))
    narrow.away = {"b"}
    narrow.set_out("b")
    assert narrow.count() == ({"b": 0}, 0)


def test_the_fragments_of_a_running_node_that_is_out_stay_missing() -> None:
    """All devices of the node have failed. It responds, and its own count is 0 once it is out."""
    cluster = Cluster("abcdefghijkl", _coded(10, 8, 4))
    cluster.set_out("b")
    members, _ = cluster.counts["a"]

    def backlog(absent: Mapping[str, int]) -> Backlog | None:
        return ClusterRepairBacklog(members, NodeReport, lambda: absent, None).backlogs().get("b")  # type: ignore[arg-type]

    assert cluster.count() == ({"b": 10}, 10)
    assert backlog({"b": 10}) == Backlog(NodeWork(missing_blobs=10))
    assert not backlog({}).is_known
