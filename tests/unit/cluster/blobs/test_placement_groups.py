"""Repair and surplus removal read only the placement groups that a change affects."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rucket.cluster.blobs import group_references
from rucket.cluster.blobs.comparison import BlobComparison
from rucket.cluster.blobs.group_references import GroupScan, references_in_group
from rucket.cluster.blobs.surplus_deletion import SETTLED_S
from rucket.cluster.blobs.surplus_replicas import SurplusReplicaPorts, SurplusReplicaRemover
from rucket.cluster.members import QUEUED_MAPS_MAX, Members, holders_of
from rucket.cluster.placement import GROUP_COUNT, group_of
from rucket.model.records import ClusterNode
from rucket.state.rows import put_reference_count
from rucket.store.blobs.blob_ids import new_coded_blob_id, new_file_blob_id
from tests.unit.fakes import FakeClock, FakeIndex

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rucket.model.names import BlobId

OWN = "n0"


class _Random:
    def __init__(self) -> None:
        self.token_bytes = random.Random(0).randbytes


class _Peer:
    is_unreachable = False

    def __init__(self, node: ClusterNode) -> None:
        self.name = node.name


def _index_of(blob_ids: Iterable[bytes]) -> FakeIndex:
    index = FakeIndex()
    for blob_id in blob_ids:
        put_reference_count(index, blob_id, 1)
    return index


class _Node:
    """A node without any blobs, so that the comparison reports every reference that it selects."""

    def __init__(
        self, node_count: int, blob_count: int, *, is_coded: bool = False, first: int = 0
    ) -> None:
        source = _Random()
        self.blob_ids = [
            new_coded_blob_id(n % 2, 2, 1, source) if is_coded else new_file_blob_id(n % 2, source)
            for n in range(blob_count)
        ]
        self.index = _index_of(self.blob_ids)
        self.members = Members(OWN, _Peer)
        self.set_nodes(range(first, first + node_count))
        self.comparison = BlobComparison(self, self.members, self.index)
        self.comparison.compare_all(is_routine=False)

    def list_ids(self, *_: object) -> list[Any]:
        return []

    def set_nodes(self, numbers: Iterable[int]) -> None:
        self.members.update([ClusterNode(f"n{each}", "") for each in numbers])

    def kept(self) -> set[BlobId]:
        return set(filter(self.members.should_hold_blob, self.blob_ids))

    def compare(self, count_max: float = float("inf")) -> list[BlobId]:
        found: list[BlobId] = []
        self.index.scanned_row_count = 0
        self.comparison.follow_placement()
        while self.comparison.is_running and len(found) < count_max:
            self.comparison.advance(found.append)
        return found


def test_a_node_added_to_twenty_reads_at_most_a_fifth_of_the_references() -> None:
    new = _Node(20, 10_000, first=1)
    new.set_nodes(range(21))

    assert set(new.compare()) == new.kept()
    assert new.index.scanned_row_count <= len(new.blob_ids) / 5

    new.set_nodes(range(22))
    assert new.compare() == [], "an existing node gains no group"
    assert new.index.scanned_row_count <= len(new.blob_ids) / 20


def test_a_change_reports_only_the_blobs_that_the_node_has_gained() -> None:
    node = _Node(5, 500)
    before = set(node.compare())

    node.set_nodes(range(4))

    assert node.compare() == sorted(node.kept() - before)
    assert node.comparison.is_complete


def test_progress_survives_further_changes() -> None:
    node = _Node(6, 500)
    first = node.compare(100)
    node.set_nodes(range(5))
    second = node.compare(20)
    node.set_nodes(range(4))
    rest = node.compare()

    assert {*first, *second, *rest} >= node.kept()
    assert set(first).isdisjoint(second + rest)


@pytest.mark.parametrize("change_count", [1, QUEUED_MAPS_MAX])
def test_groups_that_were_lost_and_regained_unobserved_are_compared(change_count: int) -> None:
    node = _Node(3, 60)
    node.compare()
    node.set_nodes(range(6))
    lost = set(node.blob_ids) - node.kept()
    for number in range(change_count - 1):
        node.set_nodes([0, 1, 10 + number])
    node.set_nodes(range(3))

    assert set(node.compare()) >= lost != set()


def test_a_fragment_is_inspected_again_only_if_it_could_have_become_a_duplicate() -> None:
    node = _Node(5, 60, is_coded=True)
    node.compare()
    before = {each: holders_of(node.members.map, each) for each in node.blob_ids}
    node.set_nodes(range(4))
    after = {each: holders_of(node.members.map, each) for each in node.kept()}
    changed = {each for each in after if after[each] != before[each]}
    in_place = {x for x in changed if OWN in before[x] and after[x][before[x].index(OWN)] == OWN}
    irregular = in_place.pop()
    node.comparison.record_irregular(irregular)

    assert in_place
    assert set(node.compare()) == changed - in_place


def test_surplus_removal_lists_only_the_groups_that_the_node_has_lost() -> None:
    node, clock = _Node(4, 8000), FakeClock()
    listed: list[list[int]] = []
    by_group: dict[int, list[BlobId]] = {}
    for blob_id in node.kept():
        by_group.setdefault(group_of(blob_id), []).append(blob_id)

    class Store:
        def list_groups(self, groups: list[int]) -> Iterator[tuple[int, list[BlobId]]]:
            listed.append(groups)
            return ((each, by_group.get(each, [])) for each in groups)

        def is_surplus(self, _count: int) -> None:
            pass

    remover = SurplusReplicaRemover(
        SurplusReplicaPorts(Store(), node.members, FakeIndex(), Store(), clock, set, print)
    )

    def run() -> None:
        for _ in range(2):
            clock.now_ms += round(SETTLED_S * 1000)
            while remover.step():
                pass

    run()
    before = set(filter(node.members.should_hold_group, range(GROUP_COUNT)))
    node.set_nodes(range(5))
    run()

    lost = sorted(each for each in before if not node.members.should_hold_group(each))
    assert listed == [list(range(GROUP_COUNT)), lost]


_BYTES = st.sampled_from([0, 1, 0x0F, 0x10, 0xB3, 0xFF])
_KEYS = st.sets(st.lists(_BYTES, min_size=5, max_size=5).map(lambda it: bytes(it) + bytes(11)))


@settings(max_examples=60, deadline=None)
@given(_KEYS, st.sets(st.tuples(_BYTES, _BYTES)), st.sampled_from([1, 3, 300]))
def test_skipping_finds_the_same_references_as_filtering(
    keys: set[bytes], tokens: set[tuple[int, int]], lookahead: int
) -> None:
    index, groups = _index_of(keys), {group_of(bytes([0, 0, *each])) for each in tokens}
    found: list[bytes] = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(group_references, "INITIAL_ROW_COUNT", 1)
        patch.setattr(group_references, "LOOKAHEAD_SLICES", lookahead)
        patch.setattr(group_references, "_ROWS_PER_PAGE", 2)
        scan = GroupScan(index, lambda group, _: group in groups, lambda: (0,))
        while not scan.is_complete:
            found += scan.next_page()

    assert found == sorted(each for each in keys if group_of(each) in groups)
    for group in groups:
        expected = [each for each in found if group_of(each) == group]
        assert references_in_group(index, group, bytes(16), b"\xff" * 16, 10_000) == expected
