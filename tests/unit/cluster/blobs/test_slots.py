"""Several fragments per node, with real files and real services on loopback."""

import pytest

from rucket.cluster.blobs import blob_holds, repair_census, repair_transfers, replica_repair
from rucket.cluster.blobs.coded_blobs import FragmentReader
from rucket.cluster.blobs.repair_backlog import locate_blobs
from rucket.cluster.blobs.widening import WideningPolicy
from rucket.cluster.placement import Policy
from rucket.jobs.scrubbing.blob_scrubbing import HeldBlobs, scrub_blobs
from rucket.model.errors import DeviceError, NoFreeDiskError, OverloadedError, WriteQuorumError
from rucket.model.identifiers.slot_ids import blob_of, slot_ids
from rucket.model.jobs.scrub_cursor import ScrubCursor
from rucket.ports.replicas import DiskUsage
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.devices.device_flags import DeviceFlag
from rucket.store.blobs.files.file_blobs import FileBlobWriter
from tests.support.polling import wait_until
from tests.unit.cluster.blobs.slot_store import DATA, REDUNDANCY, running_store
from tests.unit.cluster.loopback_cluster import damage, read, write
from tests.unit.cluster.reencoding import refit
from tests.unit.fakes import FakeClock

PER_NODE = Policy(is_nested=True)


@pytest.fixture
def store(tmp_path):
    with running_store(tmp_path) as made:
        yield made


def test_an_acknowledged_write_has_one_fragment_on_each_disk(store):
    blob_id = store.put()

    assert coding_of(blob_id) == (8, 4)
    assert store.file_counts(blob_id) == [[1] * 4] * 3
    assert store.census(blob_id).count() == 12
    (located,) = locate_blobs(store.cluster.members[0], store.nodes[0].own, [blob_id])
    assert {(each.node, each.state) for each in located.holders} == {
        (node.name, "present") for node in store.nodes
    }


def test_a_blob_survives_a_node(store):
    blob_id = store.put()

    store.nodes[2].stop()

    assert read(store.cluster.blobs[0], blob_id) == DATA


def test_a_blob_survives_four_disks(store):
    blob_id = store.put()

    for node_number, disk_number in (0, 0), (0, 3), (1, 1), (2, 2):
        store.unmount(node_number, disk_number)

    assert store.census(blob_id).spare_count == 0
    assert all(read(blobs, blob_id) == DATA for blobs in store.cluster.blobs)


def test_the_slots_are_listed_and_deleted_as_one_blob(store):
    blob_ids, own = (
        sorted(write(store.cluster.blobs[0], b"x" * 99) for _ in range(3)),
        store.nodes[0].own,
    )

    assert [each for each, _ in own.list_ids(None, 9)] == blob_ids
    assert [each for each, _ in own.list_ids(blob_ids[0], 1)] == blob_ids[1:2]
    assert [blob_of(each) for each, _ in own.list_files(None, 99)] == sorted(blob_ids * 4)

    store.cluster.blobs[0].delete(blob_ids[0])

    wait_until(lambda: store.file_counts(blob_ids[0]) == [[0] * 4] * 3, description="the deletion")
    assert store.census(blob_ids[1]).count() == 12


def test_a_disk_never_gets_a_second_fragment(store):
    blob_id, own = store.put(), store.nodes[1].own
    store.unmount(1, 2)
    (missing,) = (each for each in slot_ids(blob_id) if own.head_of(each, 0) is None)

    assert not own.has_disk_for(missing)
    with pytest.raises(NoFreeDiskError, match="Add or replace a disk"):
        own.create_replica(missing, 1)


@pytest.mark.parametrize("node_number", [0, 1])
def test_writes_continue_before_a_lost_disk_is_known(store, node_number):
    store.unmount(node_number, 2)

    blob_id = store.put()

    assert store.census(blob_id).count() == 11
    assert max(map(max, store.file_counts(blob_id))) == 1


def test_with_a_lost_disk_new_blobs_still_survive_a_node(store):
    store.unmount(1, 2)
    store.publish()

    blob_id = store.put()

    assert coding_of(blob_id) == (7, 4)
    assert store.census(blob_id).count() == 11


def test_with_a_node_down_new_blobs_are_replicated(store):
    store.nodes[2].stop()
    store.cluster.clients[0][1].liveness.mark_down(OSError("stopped"))

    blob_id = store.put()

    assert coding_of(blob_id) is None
    assert store.census(blob_id).count() == 2


def test_overload_does_not_reduce_the_redundancy_of_a_write(store, monkeypatch):
    own = store.nodes[1].own
    create_replica = own.create_replica

    def refuse_one(file_id, size_bytes):
        if file_id == slot_ids(file_id)[0]:
            raise OverloadedError("too many requests are waiting")
        return create_replica(file_id, size_bytes)

    monkeypatch.setattr(own, "create_replica", refuse_one)

    with pytest.raises(WriteQuorumError):
        store.put()
    wait_until(lambda: not any(n.own.list_ids(None, 1) for n in store.nodes), description="removal")


def test_repair_waits_for_a_disk_and_then_fills_it(store):
    blob_id = store.put()
    store.unmount(1, 2)

    store.repair()
    assert store.keepers[1].repairer.holds() == [blob_holds.NO_FREE_DISK]
    assert store.keepers[1].missing[0] == 1

    store.mount(1, 2, is_empty=True)
    store.repair()
    assert store.file_counts(blob_id) == [[1] * 4] * 3
    assert store.census(blob_id).count() == 12
    assert store.keepers[1].missing[0] == 0


def test_repair_asks_less_and_less_often_about_a_blob_without_a_disk(store, monkeypatch):
    store.put()
    store.unmount(1, 2)
    keeper, take, times = store.keepers[1], repair_census.take_census, set()

    def record(*arguments):
        times.add(keeper.clock.now_ms)
        return take(*arguments)

    monkeypatch.setattr(repair_census, "take_census", record)
    for _ in range(20):
        keeper.run(repair_transfers.BLOCKED_RETRY_S)

    assert 2 <= len(times) <= 6
    assert keeper.repairer.holds() == [blob_holds.NO_FREE_DISK]


def test_blobs_without_a_disk_do_not_keep_other_blobs_from_being_repaired(store, monkeypatch):
    monkeypatch.setattr(replica_repair, "MISSING_MAX", 2)
    for number in range(5):
        store.keepers[0].put(f"coded-{number}", write(store.cluster.blobs[0], DATA), len(DATA))
    store.unmount(1, 2)
    store.keepers[1].run()
    packed_id = write(store.nodes[0].own, b"small")
    store.keepers[0].put("packed", packed_id, len(b"small"))
    store.keepers[1].clock.now_ms = store.keepers[0].clock.now_ms

    store.repair()

    assert store.nodes[1].name in store.census(packed_id).fragment_numbers


def test_repair_uses_a_spare_disk(tmp_path):
    with running_store(tmp_path, 5) as store:
        blob_id = store.put()
        store.unmount(1, store.file_counts(blob_id)[1].index(1))

        store.repair()

        assert sorted(store.file_counts(blob_id)[1]) == [0, 1, 1, 1, 1]
        assert store.census(blob_id).count() == 12


def test_repair_rebuilds_a_whole_node(store):
    blob_id = store.put()
    store.nodes[2].own.delete(blob_id)

    store.repair()

    assert store.file_counts(blob_id) == [[1] * 4] * 3
    store.nodes[1].stop()
    assert read(store.cluster.blobs[0], blob_id) == DATA


def _lose_slots(store, monkeypatch, on_read):
    """Deletes the last node's fragments and returns them. Reports each stripe that repair reads."""
    blob_id, own, pieces = store.put(), store.nodes[2].own, FragmentReader.pieces
    lost = {file_id: read(own, file_id) for file_id in slot_ids(blob_id)}
    own.delete(blob_id)

    def observed(reader, stripe):
        on_read(stripe)
        return pieces(reader, stripe)

    monkeypatch.setattr(FragmentReader, "pieces", observed)
    return blob_id, lost


@pytest.mark.parametrize("disk_count", [4, 3])
def test_repair_reads_a_blob_once_for_all_slots_of_its_node(store, monkeypatch, disk_count):
    stripes, own = [], store.nodes[2].own
    blob_id, lost = _lose_slots(store, monkeypatch, stripes.append)
    if disk_count == 3:
        store.unmount(2, 3)

    store.keepers[2].run()

    assert stripes == [0, 1]
    assert store.file_counts(blob_id)[2][:disk_count] == [1] * disk_count
    assert all(read(own, file_id) == lost[file_id] for file_id, _ in own.list_files(None, 9))
    assert not own._locator.slots._claims


def test_slots_are_rebuilt_separately_after_their_common_read_has_failed(store, monkeypatch):
    stripes, own = [], store.nodes[2].own

    def fail_once(stripe):
        stripes.append(stripe)
        if stripes == [0, 1]:
            raise FileNotFoundError

    _, lost = _lose_slots(store, monkeypatch, fail_once)

    store.keepers[2].run()

    assert {file_id: read(own, file_id) for file_id in lost} == lost


@pytest.mark.parametrize("method", ["write", "finish"])
def test_a_disk_that_fails_during_repair_does_not_hold_up_other_slots(store, monkeypatch, method):
    own, repairer = store.nodes[2].own, store.keepers[2].repairer
    _, lost = _lose_slots(store, monkeypatch, lambda _: None)
    failing, _ = lost.popitem()
    original = getattr(FileBlobWriter, method)

    def fail_one(writer, *arguments):
        if writer.blob_id == failing:
            raise DeviceError("input/output error")
        return original(writer, *arguments)

    monkeypatch.setattr(FileBlobWriter, method, fail_one)

    store.keepers[2].run()

    assert {file_id: read(own, file_id) for file_id, _ in own.list_files(None, 9)} == lost
    assert repairer.repaired_bytes == sum(map(len, lost.values()))
    assert not own._locator.slots._claims


def test_a_returning_disk_frees_the_disk_that_stood_in_for_it(store):
    blob_id, own = store.put(), store.nodes[1].own
    first, second = (own.holder_of(each) for each in slot_ids(blob_id)[:2])
    store.unmount(1, first)
    store.unmount(1, second)
    store.mount(1, second, is_empty=True)
    store.repair()
    assert own.holder_of(slot_ids(blob_id)[0]) == second

    store.mount(1, first, is_empty=False)
    store.repair()
    assert store.census(blob_id).count() == 12

    store.unmount(1, first)
    assert store.census(blob_id).count() == 11, "two files on one disk count once"


def test_a_failed_disk_gets_no_fragments(store):
    store.nodes[0].marks.set_flag(3, DeviceFlag.FAILED, "disk-3", "a sync failed")

    assert store.nodes[0].own.disk_counts() == (4, 3)
    assert store.file_counts(store.put())[0] == [1, 1, 1, 0]


def test_the_scrubber_finds_a_damaged_slot_and_repair_replaces_it(store):
    blob_id, node, index = store.put(), store.nodes[1], store.log.index
    file_id = slot_ids(blob_id)[2]
    damage(node, file_id, 70_000)

    def scrub():
        return scrub_blobs(index, node.own, ScrubCursor(0), HeldBlobs(index, node.own.list_files))

    assert [each.blob_id for each in scrub().findings] == [file_id]
    store.keepers[1].repairer.queue_replacement(file_id)
    store.repair()

    assert (scrub().findings, scrub().blob_count) == ([], 4)
    assert store.file_counts(blob_id) == [[1] * 4] * 3


def test_a_new_node_takes_one_fragment_from_each_node(tmp_path):
    with running_store(tmp_path, spare_node_count=1) as store:
        blob_id = store.put()

        store.publish(4)
        store.repair()
        store.repair()

        assert list(map(sum, store.file_counts(blob_id))) == [3] * 4
        assert store.census(blob_id).count() == 12
        assert read(store.cluster.blobs[3], blob_id) == DATA


def test_a_surplus_slot_does_not_block_the_repair_of_a_node_with_fewer_disks(tmp_path):
    with running_store(tmp_path, spare_node_count=1) as store:
        blob_id, own = store.put(), store.nodes[1].own
        store.forget(1, own.holder_of(slot_ids(blob_id)[0]))

        store.publish(4)
        store.repair()
        store.repair()

        assert [keeper.missing[0] for keeper in store.keepers] == [0] * 4
        assert sorted(store.file_counts(blob_id)[1]) == [0, 1, 1, 1]
        assert store.census(blob_id).count() == 12


def test_a_cluster_converts_its_blobs_and_converts_them_back(tmp_path):
    with running_store(tmp_path, policy=PER_NODE) as store:
        replicated = store.put()
        wait_until(lambda: store.census(replicated).count() == 3, description="three replicas")
        store.publish()
        members = store.cluster.members[0]
        widening = WideningPolicy(
            members, REDUNDANCY, FakeClock(), 0, lambda: DiskUsage(0, 1 << 40)
        )
        widening.has_capacity = lambda **_: True

        refit(store.cluster, store.log, widening=widening)
        coded = store.live_blob()
        assert store.file_counts(coded) == [[1] * 4] * 3
        assert read(store.cluster.blobs[1], coded) == DATA

        store.publish(policy=PER_NODE)
        members.is_rebalancing_enabled = False
        refit(store.cluster, store.log)
        assert store.live_blob() == coded

        members.is_rebalancing_enabled = True
        widening.has_capacity = lambda is_at_risk: is_at_risk
        refit(store.cluster, store.log, widening=widening)
        assert store.live_blob() == coded, "the conversion must leave space for clients"

        refit(store.cluster, store.log)
        assert coding_of(store.live_blob()) is None
        assert store.census(store.live_blob()).count() == 3
        assert read(store.cluster.blobs[2], store.live_blob()) == DATA
        wait_until(lambda: store.census(coded).count() == 0, description="garbage collection")


def test_repair_reports_how_many_fragments_of_one_blob_its_node_lacks(store):
    store.put()
    store.repair()
    keeper = store.keepers[1]
    assert (keeper.gaps.fragment_count, keeper.gaps.layouts) == (0, ((8, 4, 4),))

    store.unmount(1, 0)
    store.unmount(1, 3)
    store.repair()

    assert (keeper.gaps.fragment_count, keeper.gaps.replica_count) == (2, 0)
    assert keeper.gaps.lost_devices == (0, 3)
