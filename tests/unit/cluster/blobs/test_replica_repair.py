"""A member gets what it lacks, and nothing else."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.cluster.blobs import replica_repair
from rucket.cluster.blobs.repair_log_tail import CURSOR_NAME
from rucket.cluster.blobs.repair_transfers import LOST_AFTER_S
from rucket.cluster.blobs.replica_readers import LocalBlobs
from rucket.cluster.blobs.replica_repair import COMPARISON_INTERVAL_S
from rucket.model.errors import DeviceUnavailableError
from rucket.model.records import ClusterNode
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.blob_ids import new_file_blob_id
from tests.unit.cluster.keeping import Keeping
from tests.unit.cluster.loopback_cluster import read, running_cluster, write
from tests.unit.fakes import FakeRandom

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from rucket.model.names import BlobId


@pytest.fixture
def keeping(tmp_path: Path) -> Iterator[Keeping]:
    with running_cluster(tmp_path) as made:
        keeping = Keeping(made, tmp_path)
        keeping.run()  # it has looked at everything once
        yield keeping


def _written(keeping: Keeping, data: bytes) -> BlobId:
    """Stores a blob on all nodes except the last.

    A quorum write could still reach a node that was stopped for the duration of the call.
    """
    first, second, _ = keeping.cluster.nodes
    blob_id = write(first.own, data)
    second.own.store_replicas([(blob_id, data)])
    return blob_id


def test_who_was_away_gets_exactly_what_it_missed(keeping: Keeping) -> None:
    """Small and large ones; not what was deleted since, nor what it has."""
    small, large = b"small", bytes(3_000_001)
    blob_ids = [_written(keeping, data) for data in (small, large, b"deleted")]
    for key, blob_id in zip("abc", blob_ids, strict=True):
        keeping.put(key, blob_id, 1)
    keeping.delete("c")

    keeping.run(later_s=1)
    assert not keeping.own.list_ids(None, 9), "they may be on their way still"
    keeping.run()

    assert [read(keeping.own, blob_id) for blob_id in blob_ids[:2]] == [small, large]
    assert len(keeping.own.list_ids(None, 9)) == 2
    assert sorted(keeping.fetched_bytes) == [len(small), len(large)]
    assert keeping.missing == (0, 0)


def test_stamps_that_are_ahead_of_the_clock_hold_nothing_up(keeping: Keeping) -> None:
    """A clock that was wrong for a while leaves the log's stamps where it had them."""
    blob_id = _written(keeping, b"data")
    now_ms = keeping.clock.now_ms
    keeping.log.now_ms += 365 * 24 * 60 * 60 * 1000
    keeping.put("a", blob_id, 4)
    keeping.clock.now_ms = now_ms

    keeping.run(later_s=1)
    keeping.run()

    assert read(keeping.own, blob_id) == b"data"


def test_it_waits_for_who_is_away_and_goes_on_after_a_restart(keeping: Keeping) -> None:
    """From the first command whose blob is still missing."""
    blob_id = _written(keeping, b"data")
    before = keeping.cursors.load(CURSOR_NAME)
    keeping.put("a", blob_id, 4)
    for node in keeping.cluster.nodes[:2]:
        node.stop()
    keeping.run()
    assert keeping.missing == (1, 4)
    assert keeping.cursors.load(CURSOR_NAME) == before

    for node in keeping.cluster.nodes[:2]:
        node.start()
        keeping.cluster.clients[-1][keeping.cluster.nodes.index(node)].liveness.probe()
    keeping.repairer = keeping.start()
    keeping.run()

    assert read(keeping.own, blob_id) == b"data"
    keeping.run()
    assert keeping.cursors.load(CURSOR_NAME) == len(keeping.log.entries)


def test_what_the_log_does_not_tell_is_found_by_comparing(keeping: Keeping) -> None:
    """Where it was let go, and where a device has lost what it had."""
    blob_ids = [_written(keeping, b"%d" % number) for number in range(5)]
    for blob_id in blob_ids:
        keeping.put(blob_id.hex(), blob_id, 1)
    keeping.first = len(keeping.log.entries) + 1
    keeping.run()
    assert [read(keeping.own, blob_id) for blob_id in blob_ids] == [b"%d" % n for n in range(5)]

    keeping.own.delete(blob_ids[2])
    keeping.run()
    assert len(keeping.own.list_ids(None, 9)) == 4
    keeping.run(later_s=COMPARISON_INTERVAL_S)

    assert read(keeping.own, blob_ids[2]) == b"2"


def test_what_was_damaged_here_is_fetched_at_once(keeping: Keeping) -> None:
    """The scrubber has put it into quarantine: no comparison has to find that out."""
    blob_id = write(keeping.cluster.blobs[-1], b"data")
    keeping.put("a", blob_id, 4)
    keeping.run()
    keeping.own.delete(blob_id)

    keeping.repairer.queue_repair(blob_id)
    keeping.run(later_s=0)

    assert read(keeping.own, blob_id) == b"data"
    assert keeping.missing == (0, 0)


def test_a_replica_that_the_scrubber_does_not_find_is_fetched(keeping: Keeping) -> None:
    """A record whose first sector is overwritten looks like a record that was never stored."""
    blob_id = write(keeping.cluster.blobs[-1], b"data")
    keeping.put("a", blob_id, 4)
    keeping.run()
    keeping.own.delete(blob_id)

    with pytest.raises(DeviceUnavailableError):
        LocalBlobs(
            keeping.own, needs_complete_blobs=True, on_missing=keeping.repairer.queue_check
        ).open(blob_id)
    keeping.run(later_s=1)
    assert not keeping.own.list_ids(None, 9), "the replica may still be in flight"
    keeping.run()

    assert read(keeping.own, blob_id) == b"data"
    assert keeping.missing == (0, 0)


def test_what_most_nodes_are_missing_of_is_fetched_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Though there is more than can be known of at a time."""
    monkeypatch.setattr(replica_repair, "MISSING_MAX", 2)
    with running_cluster(tmp_path, 5) as made:
        keeping = Keeping(made, tmp_path)
        nodes = {node.name: node for node in made.nodes}
        away = {"node-0", "node-1"}
        lost_count: dict[int, int] = {}
        for size_bytes in range(1, 41):
            blob_id = new_file_blob_id(0, FakeRandom(size_bytes))
            holders = keeping.members.map.holders(blob_id)
            for name in holders:
                nodes[name].own.store_replicas([(blob_id, bytes(size_bytes))])
            keeping.put(blob_id.hex(), blob_id, size_bytes)
            lost_count[size_bytes] = len(away.intersection(holders))
        keeping.run()
        assert not keeping.fetched_bytes

        for name in away:
            nodes[name].stop()
        for client in made.clients[-1]:
            client.liveness.probe()
        out = [ClusterNode(name, name, is_out=name in away) for name in nodes]
        assert not keeping.members.update(out)
        keeping.run()
        while keeping.missing[0]:
            keeping.run()

        fetched = [lost_count[size_bytes] for size_bytes in keeping.fetched_bytes]
        assert fetched == sorted(fetched, reverse=True)
        assert set(fetched) == {2, 1}


def test_who_has_not_compared_all_yet_has_something_left_to_do(keeping: Keeping) -> None:
    """After a start, and when it should have others than before: nothing may be known to be missing
    then, and much be missing.
    """
    keeping.run()
    assert keeping.backlog == 0

    keeping.repairer = keeping.start()
    keeping.repairer.step()
    assert keeping.backlog == 1
    keeping.run()
    assert keeping.backlog == 0

    nodes = [node.name for node in keeping.cluster.nodes]
    keeping.cluster.set_nodes(nodes, leaving=nodes[:1])
    keeping.repairer.step()
    assert keeping.backlog == 1


def test_a_node_whose_log_began_anew_has_something_left_to_do(keeping: Keeping) -> None:
    """It knows of no blob that the lost part of the log named."""
    keeping.run()
    blob_id = _written(keeping, b"unnoticed")
    keeping.put("key", blob_id, 1)
    keeping.first = len(keeping.log.entries) + 1

    keeping.repairer.step()
    assert keeping.backlog == 1

    keeping.run()
    assert keeping.backlog == 0
    assert read(keeping.own, blob_id) == b"unnoticed"


def test_what_nobody_has_is_said_after_a_while(keeping: Keeping) -> None:
    """An index that isn't up to date may name it still."""
    keeping.put("a", new_file_blob_id(0, SystemRandom()), 4)
    keeping.run()
    assert (keeping.missing, keeping.lost_count) == ((1, 4), 0)

    keeping.run(later_s=LOST_AFTER_S)

    assert (keeping.missing, keeping.lost_count) == ((0, 0), 1)


def test_a_lost_object_is_logged_by_key_and_counted_until_it_is_deleted(
    keeping: Keeping, caplog: pytest.LogCaptureFixture
) -> None:
    """A later comparison does not count the same blob again."""
    keeping.put("photos/cat.jpg", new_file_blob_id(0, SystemRandom()), 4)
    for later_s in (60, LOST_AFTER_S, COMPARISON_INTERVAL_S, LOST_AFTER_S):
        keeping.run(later_s)

    assert caplog.text.count("/photos/cat.jpg' is LOST") == 1
    assert (keeping.lost_count, keeping.unrecoverable_count) == (1, 1)
    keeping.delete("photos/cat.jpg")
    keeping.run()
    assert keeping.unrecoverable_count == 0


def test_the_count_is_unknown_until_a_current_index_has_been_compared(keeping: Keeping) -> None:
    """An empty node whose index is still empty has found nothing missing."""
    keeping.is_current = False
    keeping.run()
    assert (keeping.missing, keeping.is_counted) == ((0, 0), False)

    keeping.is_current = True
    keeping.run()
    assert keeping.is_counted


def test_repair_is_not_idle_until_it_has_read_the_log(keeping):
    for number in range(300):
        keeping.delete(str(number))

    keeping.run()

    assert (keeping.backlog, keeping.is_counted) == (0, True)


def test_repair_reports_a_hold_while_the_sources_of_a_blob_are_down(keeping):
    keeping.put("a", _written(keeping, b"data"), 4)
    others = keeping.cluster.nodes[:-1]
    for node in others:
        node.stop()

    keeping.run()
    assert [each.reason for each in keeping.repairer.holds()] == ["node-unavailable"]

    keeping.delete("a")
    keeping.run()
    assert keeping.repairer.holds() == []


def test_repair_leaves_space_for_clients_unless_a_blob_has_no_spare_replica(keeping):
    at_risk, degraded = (_written(keeping, data) for data in (b"at risk", b"degraded"))
    for blob_id in (at_risk, degraded):
        keeping.put(blob_id.hex(), blob_id, 8)
    keeping.cluster.nodes[1].own.delete(at_risk)
    keeping.available_bytes = 0

    keeping.run()

    assert read(keeping.own, at_risk) == b"at risk"
    assert len(keeping.own.list_ids(None, 9)) == 1
    assert [each.reason for each in keeping.repairer.holds()] == ["low-space"]

    keeping.available_bytes = 8
    keeping.run()

    assert read(keeping.own, degraded) == b"degraded"
    assert not keeping.repairer.holds()
