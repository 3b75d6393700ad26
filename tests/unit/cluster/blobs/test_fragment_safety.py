"""Repair never lowers the number of distinct fragments of a blob."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest

from rucket.cluster.blobs.census import Census, stored_fragment_number, take_census
from rucket.cluster.blobs.fragment_plan import fragments_to_build
from rucket.cluster.blobs.replicated_blobs import DurabilityLevel, Redundancy
from rucket.cluster.blobs.surplus_deletion import (
    CENSUS_AGE_S_MAX,
    SETTLED_S,
    SurplusDeletion,
    is_counted,
)
from rucket.cluster.erasure import HEADER_SIZE_BYTES
from rucket.cluster.placement import Policy, Rule
from rucket.model.records import ClusterNode
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.blob_ids import new_coded_blob_id
from tests.unit.cluster.keeping import Keeping
from tests.unit.cluster.loopback_cluster import read, running_cluster, write
from tests.unit.fakes import FakeClock
from tests.unit.state.applied_log import AppliedLog

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from rucket.model.names import BlobId
    from tests.unit.cluster.loopback_cluster import Cluster

DATA = b"0123456789" * 1000
REDUNDANCY = Redundancy(level=DurabilityLevel.DURABLE, fragments_from_bytes=1)


class Nodes:
    """Eight servers, of which six are members and hold blobs in 4+2 fragments."""

    def __init__(self, made: Cluster, root: Path) -> None:
        self.cluster = made
        log = AppliedLog()
        log.make_bucket()
        self.place(6, Rule.REPLICATED)
        self.keepings = [Keeping(made, root, log, number) for number in range(len(made.nodes))]
        self.blob_ids = [write(made.blobs[0], DATA) for _ in range(6)]
        for number, blob_id in enumerate(self.blob_ids):
            self.keepings[0].put(f"key-{number}", blob_id, len(DATA))

    def place(self, count: int, rule: Rule) -> None:
        nodes = [ClusterNode(f"node-{n}", "", f"zone={'abc'[n % 3]}") for n in range(count)]
        for members in self.cluster.members:
            for unused in members.update(nodes, Policy(rule, 3, is_nested=True)):
                unused.close()

    def numbers(self, blob_id: BlobId) -> list[int]:
        found = (stored_fragment_number(node.own, blob_id) for node in self.cluster.nodes)
        return sorted(number for number in found if number is not None)

    def duplicate(self, blob_id: BlobId, source: int, target: int) -> None:
        """Does what repair did in earlier releases."""
        nodes = self.cluster.nodes
        nodes[target].own.delete(blob_id)
        nodes[target].own.store_replicas([(blob_id, read(nodes[source].own, blob_id))])

    def settle(self, running: range = range(8)) -> None:
        """Runs repair, and checks after each node's turn that no fragment number has vanished."""
        for _ in range(3):
            for number in running:
                before = [set(self.numbers(each)) for each in self.blob_ids]
                self.keepings[number].run(later_s=3700)
                for blob_id, numbers in zip(self.blob_ids, before, strict=True):
                    assert numbers <= set(self.numbers(blob_id))


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Nodes]:
    with running_cluster(tmp_path, 8, REDUNDANCY) as made:
        yield Nodes(made, tmp_path)


def test_a_switch_to_zones_moves_no_fragment_between_holders(nodes: Nodes) -> None:
    """The positions of the holders change, but each keeps its fragment."""
    nodes.place(6, Rule.ZONE_AWARE)
    nodes.settle(range(6))

    assert [keeping.fetched_bytes for keeping in nodes.keepings] == [[]] * 8


def test_added_nodes_take_over_fragments_only_once_they_run(nodes: Nodes) -> None:
    """In the end, each blob has each fragment exactly once, on its holders."""
    nodes.place(8, Rule.ZONE_AWARE)
    nodes.settle(range(6))
    nodes.settle()

    members = nodes.cluster.members[0]
    for census in take_census(nodes.cluster.nodes[0].own, members, nodes.blob_ids):
        assert nodes.numbers(census.blob_id) == list(range(6))
        assert set(census.fragment_numbers) == set(members.map.fragment_holders(census.blob_id, 6))


def test_duplicate_fragments_are_found_and_repaired(nodes: Nodes) -> None:
    """Every node has a file, so only the fragment numbers show the damage."""
    for source, blob_id in enumerate(nodes.blob_ids):
        nodes.duplicate(blob_id, source, (source + 1) % 6)
        nodes.duplicate(blob_id, source, (source + 2) % 6)

    nodes.settle(range(6))

    for blob_id in nodes.blob_ids:
        assert nodes.numbers(blob_id) == list(range(6))
        assert read(nodes.cluster.blobs[0], blob_id) == DATA


def test_a_blob_with_too_many_duplicates_is_reported_and_keeps_its_files(
    nodes: Nodes, caplog: pytest.LogCaptureFixture
) -> None:
    """Three distinct fragments of a 4+2 blob remain."""
    for target in (1, 2, 3):
        nodes.duplicate(nodes.blob_ids[0], 0, target)

    nodes.settle(range(6))

    assert "/key-0' is LOST" in caplog.text
    assert len(nodes.numbers(nodes.blob_ids[0])) == 6


def test_a_surplus_fragment_stays_while_the_holders_have_a_duplicate(nodes: Nodes) -> None:
    """It also stays if the process was paused between the census and the deletion."""
    blob_id, own, clock = nodes.blob_ids[0], nodes.cluster.nodes[7].own, FakeClock()
    pauses_s = [0.0]
    removal = SurplusDeletion(own, nodes.cluster.members[7], clock, lambda: True)
    clock.now_ms += round(SETTLED_S * 1000)
    member = nodes.cluster.members[7].peers[-1]
    heads = member.heads

    def heads_then_pause(blob_ids: list[BlobId]) -> object:
        clock.now_ms += round(pauses_s[0] * 1000)
        return heads(blob_ids)

    member.heads = heads_then_pause
    nodes.duplicate(blob_id, 1, 7)
    nodes.duplicate(blob_id, 0, 1)
    assert removal.remove_surplus([blob_id]) == [blob_id]

    nodes.duplicate(blob_id, 7, 1)
    pauses_s[0] = CENSUS_AGE_S_MAX + 1
    assert removal.remove_surplus([blob_id]) == [blob_id]
    pauses_s[0] = 0
    assert removal.remove_surplus([blob_id]) == []


@pytest.mark.parametrize("pause_s", [0, CENSUS_AGE_S_MAX + 1])
def test_a_drain_trusts_only_a_recent_census(nodes, pause_s):
    blob_id, own, clock = nodes.blob_ids[0], nodes.cluster.nodes[0].own, FakeClock()
    members = nodes.cluster.members[0]
    heads = members.peers[-1].heads

    def heads_after_pause(blob_ids):
        clock.now_ms += round(pause_s * 1000)
        return heads(blob_ids)

    members.peers[-1].heads = heads_after_pause
    header = own.head_of(blob_id, HEADER_SIZE_BYTES).data

    assert is_counted(own, members, clock, blob_id, header) == (pause_s == 0)


@pytest.mark.parametrize("seed", range(5))
def test_holders_that_build_in_any_order_choose_different_numbers(seed: int) -> None:
    """A finished fragment does not change the plan of the other holders."""
    draw, blob_id = random.Random(seed), new_coded_blob_id(0, 4, 2, SystemRandom())
    names = list("abcdefghi")
    for _ in range(300):
        holders = draw.sample([*names, "", ""], 6)
        census = Census(blob_id, {name: draw.randrange(6) for name in names if draw.random() < 0.7})
        plan = fragments_to_build(holders, census)
        for name in draw.sample(sorted(plan), len(plan)):
            assert fragments_to_build(holders, census)[name] == plan[name]
            census.fragment_numbers[name] = plan[name]

        assert census.is_complete_on([name for name in holders if name])
