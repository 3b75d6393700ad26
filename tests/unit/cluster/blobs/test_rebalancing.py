"""Blobs and fragments move as nodes come and go, until all are where they should be."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest

from rucket.cluster.blobs.census import stored_fragment_number
from rucket.cluster.blobs.surplus_deletion import SETTLED_S
from rucket.cluster.placement import Policy
from rucket.jobs.reclaiming.compaction import PacedCompaction
from rucket.model.names import BlobId
from rucket.ports.jobs import JobName
from rucket.runtime.system import SystemRandom
from rucket.state.rows import find_object_with_content, referenced_among
from rucket.store.blobs.blob_ids import coding_of, new_file_blob_id
from tests.unit.cluster.keeping import Keeping
from tests.unit.cluster.loopback_cluster import Cluster, read, running_cluster, write
from tests.unit.cluster.reencoding import refit
from tests.unit.state.applied_log import AppliedLog

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

MIB = 1024 * 1024


class _Moving:
    """A cluster each of whose nodes does its part, and objects of all sizes."""

    def __init__(self, made: Cluster, root: Path) -> None:
        self.cluster = made
        log = AppliedLog()
        log.make_bucket()
        self.log = log
        self.keepings = [Keeping(made, root, log, number) for number in range(len(made.nodes))]
        self.data: dict[str, bytes] = {}

    def put_some(self) -> None:
        """Small and large ones, from everywhere."""
        for number in range(12):
            data = random.Random(number).randbytes((1000, MIB + 1, 2 * MIB)[number % 3])
            blob_id = write(self.cluster.blobs[number % min(5, len(self.keepings))], data)
            self.data[str(number)] = data
            self.keepings[0].put(str(number), blob_id, len(data))

    def settle(self) -> None:
        """Has all nodes do what they want to, several times."""
        for _ in range(4):
            refit(self.cluster, self.log)
            for keeping in self.keepings:
                keeping.run(later_s=3700)

    def blob_of(self, key: str) -> BlobId:
        """The one blob of an object."""
        found = find_object_with_content(self.log.index, 1, key)
        assert found is not None
        return BlobId(found[1].extents[0].blob_id)

    def check(self) -> None:
        """Each node has what it should, and nothing else; all can be read."""
        for key, data in self.data.items():
            blob_id = self.blob_of(key)
            coding = coding_of(blob_id)
            for keeping in self.keepings:
                if not keeping.members.should_hold_blob(blob_id):
                    with pytest.raises(FileNotFoundError):
                        keeping.own.open(blob_id)
                elif coding is None:
                    assert read(keeping.own, blob_id) == data
            if coding is not None:
                numbers = {
                    stored_fragment_number(keeping.own, blob_id) for keeping in self.keepings
                }
                assert numbers - {None} == set(range(sum(coding)))
            assert read(self.cluster.blobs[0], blob_id) == data


@pytest.fixture
def moving(tmp_path: Path) -> Iterator[_Moving]:
    with running_cluster(tmp_path, 6) as made:
        made.set_nodes([node.name for node in made.nodes[:5]])
        yield _Moving(made, tmp_path)


def test_a_new_node_gets_its_share(moving: _Moving) -> None:
    """The others keep no more than theirs."""
    moving.put_some()
    moving.settle()
    moving.check()
    before = sum(len(node.own.list_ids(None, 99)) for node in moving.cluster.nodes)

    moving.cluster.set_nodes([node.name for node in moving.cluster.nodes])
    moving.settle()

    moving.check()
    assert moving.cluster.nodes[5].own.list_ids(None, 99)
    assert sum(len(node.own.list_ids(None, 99)) for node in moving.cluster.nodes) == before


def test_there_are_as_many_copies_as_the_nodes_have_agreed_on(moving: _Moving) -> None:
    """Of what was there before, too."""
    moving.put_some()
    names = [node.name for node in moving.cluster.nodes[:5]]
    for copy_count in (4, 2):
        moving.cluster.set_nodes(names, policy=Policy(replica_count=copy_count, is_nested=True))
        moving.settle()

        moving.check()
        for key in list(moving.data)[::3]:
            blob_id = moving.blob_of(key)
            assert coding_of(blob_id) is None
            holders = [each for each in moving.keepings if each.members.should_hold_blob(blob_id)]
            assert len(holders) == copy_count


def test_a_node_that_leaves_has_nothing_left_in_the_end(moving: _Moving) -> None:
    """It keeps what others lack until they have it."""
    names = [node.name for node in moving.cluster.nodes]
    moving.cluster.set_nodes(names)
    moving.put_some()
    moving.settle()
    leaving = moving.keepings[2]
    assert not leaving.excess.is_drained

    moving.cluster.set_nodes(names, leaving=[names[2]])
    for _ in range(3):
        for keeping in moving.keepings:
            keeping.run(later_s=3700)
    in_fragments = {moving.blob_of(key) for key in moving.data if int(key) % 3}
    left = {blob_id for blob_id, _ in leaving.own.list_ids(None, 99)}
    assert left == in_fragments, "five nodes have six fragments only once they are written anew"
    assert not leaving.excess.is_drained
    moving.settle()

    moving.check()
    assert leaving.excess.is_drained
    left = [blob_id for blob_id, _ in leaving.own.list_ids(None, 99)]
    assert not referenced_among(moving.log.index, left), "only garbage may remain"


def test_who_had_nothing_yet_has_not_left(moving: _Moving) -> None:
    """What comes after a look is found only by the next one, when it is asked to leave."""
    keeping = moving.keepings[0]
    keeping.run(later_s=3700)
    assert not keeping.excess.is_drained
    moving.put_some()

    names = [node.name for node in moving.cluster.nodes[:5]]
    moving.cluster.set_nodes(names, leaving=names[:1])

    assert not keeping.excess.is_drained


def test_lost_fragments_are_made_again(moving: _Moving) -> None:
    """Those of two nodes at once."""
    moving.put_some()
    moving.settle()
    for node in moving.cluster.nodes[1:3]:
        for blob_id, _ in node.own.list_ids(None, 99):
            node.own.delete(blob_id)

    for keeping in moving.keepings:
        keeping.run(later_s=25 * 3600)
    moving.settle()

    moving.check()


def test_fewer_nodes_than_fragments_have_different_ones(tmp_path: Path) -> None:
    """Nothing counts as missing then that has no place, and whoever is lost next, no blob is."""
    with running_cluster(tmp_path, 4) as made:
        moving = _Moving(made, tmp_path)
        moving.put_some()
        moving.settle()
        left = moving.keepings[:3]
        made.nodes[3].stop()
        made.set_nodes([keeping.node.name for keeping in left])
        for keeping in left:
            keeping.run()

        assert [keeping.missing for keeping in left] == [(0, 0)] * 3
        for replaced in left:
            for blob_id, _ in replaced.own.list_ids(None, 99):
                replaced.own.delete(blob_id)
            for keeping in left:
                keeping.run(later_s=25 * 3600)

            assert [keeping.missing for keeping in left] == [(0, 0)] * 3
            for blob_id in map(moving.blob_of, moving.data):
                if coding_of(blob_id) is not None:
                    numbers = {stored_fragment_number(keeping.own, blob_id) for keeping in left}
                    assert len(numbers - {None}) == 3


def test_what_is_to_be_written_anew_stays_where_it_is(moving: _Moving) -> None:
    """Nodes that exchanged its fragments would do so in vain, and have the same ones meanwhile."""
    names = [node.name for node in moving.cluster.nodes[:5]]
    moving.put_some()
    moving.settle()
    blob_ids = [moving.blob_of(key) for key in moving.data if int(key) % 3]

    def numbers() -> list[int | None]:
        nodes = moving.cluster.nodes[:5]
        return [stored_fragment_number(node.own, blob_id) for blob_id in blob_ids for node in nodes]

    before = numbers()
    moving.cluster.set_nodes(names, leaving=names[4:])
    for keeping in moving.keepings[:5]:
        keeping.run(later_s=3700)

    assert numbers() == before


def test_a_node_that_knows_of_an_earlier_placement_removes_nothing(tmp_path: Path) -> None:
    """It comes back and learns what happened meanwhile; others may count on its copies by now."""
    with running_cluster(tmp_path, 4) as made:
        keeping = Keeping(made, tmp_path)
        blob_id = next(
            each
            for _ in range(1000)
            if "node-3" not in made.members[0].map.holders(each := _new_id())
        )
        for node in made.nodes:
            node.own.store_replicas([(blob_id, b"data")])
        keeping.put("a", blob_id, 4)

        keeping.is_current = False
        keeping.run(later_s=3700)
        assert read(keeping.own, blob_id) == b"data"

        keeping.is_current = True
        keeping.run(later_s=1)
        assert read(keeping.own, blob_id) == b"data", "it has just learned where things belong"
        keeping.run(later_s=SETTLED_S)
        assert not keeping.own.list_ids(None, 9)


def _new_id() -> BlobId:
    return new_file_blob_id(0, SystemRandom())


def test_each_wait_of_a_rebalance_is_reported_as_a_hold(moving):
    moving.put_some()
    moving.settle()
    leaving, names = moving.keepings[0], [node.name for node in moving.cluster.nodes]
    job = PacedCompaction(None, [leaving.excess], 0).job(JobName.SURPLUS)

    def reasons(later_s):
        leaving.run(later_s)
        return [each.reason for each in job.holds()]

    assert reasons(1) == []
    moving.cluster.set_nodes(names, leaving=names[:1])
    leaving.is_current = False
    assert reasons(1) == ["no-quorum"]
    leaving.is_current = True
    assert reasons(1) == ["placement-unsettled"]
    assert reasons(SETTLED_S) == ["repair-unfinished"]
    leaving.members.is_rebalancing_enabled = False
    assert reasons(1) == ["rebalance-paused"]
    leaving.members.is_rebalancing_enabled = True
    moving.settle()
    assert reasons(1) == []
