"""A disk that returns after a repair leaves two different fragments under one file ID."""

from contextlib import closing, suppress

import pytest

from rucket.jobs.scrubbing.blob_scrubbing import verify_blob
from rucket.model.errors import CorruptionError, DeviceError, FilePermissionError
from rucket.model.identifiers.slot_ids import blob_of, slot_ids
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.blob_ids import new_coded_blob_id
from rucket.store.blobs.evacuation.draining import DeviceDrain, copy_blob
from rucket.store.blobs.evacuation.rescue import DeviceRescue
from tests.unit.store.blobs.drain_jobs import (
    REBUILT,
    SIZE_BYTES,
    STALE,
    IgnoredProgress,
    remaining_fragments,
    start,
)
from tests.unit.store.blobs.replica_node import ReplicaNode


@pytest.fixture(params=[1, 2], ids=["one-slot", "two-slots"])
def file_id(request):
    return slot_ids(new_coded_blob_id(0, 4, 2, SystemRandom(), request.param))[0]


@pytest.fixture
def node(tmp_path):
    """Device 1 is draining, so the file on device 0 is the one that readers find."""
    with closing(ReplicaNode(tmp_path, {0: 1, 1: 1}, draining=[1])) as node:
        yield node


def store(node, file_id, *bodies):
    for number, body in enumerate(bodies):
        node.devices[number].store_replicas([(file_id, body)])


def damage_first_device(node, offset):
    with min(node.files()).open("r+b") as file:
        file.seek(offset)
        file.write(b"damage")


def drain(node, number=1, *, is_counted=True):
    source, progress = node.devices[number], IgnoredProgress()
    job = DeviceDrain(
        number, source, node.blobs, lambda _: iter(()), progress, is_counted=lambda *_: is_counted
    )
    for _ in range(10):
        job.step()
    return job.is_empty


@pytest.mark.parametrize("method", ["read", "read_cached"])
def test_a_reader_does_not_continue_in_a_different_fragment(node, file_id, method):
    store(node, file_id, REBUILT, STALE)
    damage_first_device(node, 300_000)

    with closing(node.blobs.open(file_id)) as reader:
        assert bytes(getattr(reader, method)(0, 80) or reader.read(0, 80)) == REBUILT[:80]
        with pytest.raises(CorruptionError):
            reader.read(200_000, 200_000)


@pytest.mark.parametrize("start", [0, 200_000])
def test_a_different_fragment_does_not_hide_damage_from_the_scrubber(node, file_id, start):
    store(node, file_id, REBUILT, STALE)
    damage_first_device(node, 300_000)
    assert node.blobs.head_of(file_id, 80).data == REBUILT[:80]

    with closing(node.blobs.open(file_id)) as reader, pytest.raises(CorruptionError):
        verify_blob(reader, start, SIZE_BYTES)


@pytest.mark.parametrize("damaged_offset", [5000, 300_000])
def test_a_reader_continues_in_a_copy_of_the_same_fragment(node, file_id, damaged_offset):
    store(node, file_id, REBUILT, REBUILT)
    damage_first_device(node, damaged_offset)

    with closing(node.blobs.open(file_id)) as reader:
        assert reader.read(0, 80) + reader.read(80, SIZE_BYTES - 80) == REBUILT


def test_a_drain_keeps_the_fragment_that_the_cluster_counts(node, file_id):
    store(node, file_id, REBUILT, STALE)

    assert drain(node)

    assert node.read(file_id) == REBUILT


def test_a_drain_keeps_a_unique_fragment_until_the_duplicate_is_gone(node, file_id):
    store(node, file_id, STALE, REBUILT)

    assert not drain(node, is_counted=False)
    assert len(node.files()) == 2
    node.blobs.delete_fragment(file_id, STALE[:80])
    assert drain(node, is_counted=False)
    assert node.read(file_id) == REBUILT


@pytest.mark.parametrize("fault", ["hung", "forbidden"])
@pytest.mark.parametrize("number", [0, 1])
def test_a_drain_deletes_no_fragment_that_it_could_not_compare(
    node, file_id, monkeypatch, fault, number
):
    store(node, file_id, REBUILT, STALE)

    def refuse(_file_id):
        raise FilePermissionError("The file belongs to another user.")

    if fault == "hung":
        node.hung.add(number)
    else:
        monkeypatch.setattr(node.devices[number], "open", refuse)
    with suppress(DeviceError):
        drain(node, is_counted=False)
    node.hung.clear()
    monkeypatch.undo()

    assert node.blobs.headers_by_device(file_id, 1) == {0: b"r", 1: b"s"}
    assert drain(node)


def test_a_hung_disk_does_not_block_the_deletion_of_a_duplicate(node, file_id):
    store(node, file_id, REBUILT)
    node.hung.add(1)

    assert node.blobs.delete_fragment(file_id, REBUILT[:80])


def test_a_rescue_copies_a_unique_fragment_once_the_duplicate_is_gone(node, file_id):
    store(node, file_id, STALE, REBUILT)

    def referenced(prefix):
        return iter([blob_of(file_id)] if blob_of(file_id).startswith(prefix) else [])

    job = DeviceRescue(1, node.devices[1], node.blobs, referenced, IgnoredProgress())
    for _ in range(10):
        job.step()
    assert (job.is_complete, job.stuck_count) == (False, 1)

    node.blobs.delete_fragment(file_id, STALE[:80])
    for _ in range(10):
        job.step()
    assert job.is_complete
    assert node.blobs.headers_by_device(file_id, 1) == {0: b"r", 1: b"r"}


@pytest.mark.parametrize("order", [(1, 2), (2, 1)])
def test_two_draining_devices_keep_the_counted_fragment(tmp_path, file_id, order):
    with closing(ReplicaNode(tmp_path, {0: 1, 1: 1, 2: 1}, draining=[1, 2])) as node:
        node.devices[1].store_replicas([(file_id, REBUILT)])
        node.devices[2].store_replicas([(file_id, STALE)])
        counted = node.read(file_id)

        assert all(drain(node, number) for number in order)
        assert node.read(file_id) == counted


def test_the_deletion_of_one_fragment_keeps_a_different_fragment(node, file_id):
    store(node, file_id, REBUILT, STALE)

    assert not node.blobs.delete_fragment(file_id, REBUILT[:80])
    assert node.read(file_id) == STALE


def test_the_deletion_of_one_fragment_includes_its_copies(node, file_id):
    store(node, file_id, REBUILT, REBUILT)

    assert node.blobs.delete_fragment(file_id, REBUILT[:80])
    assert node.files() == []


def test_a_drain_removes_a_superseded_fragment_with_a_damaged_header(node, file_id):
    store(node, file_id, REBUILT, STALE)
    with max(node.files()).open("r+b") as file:
        file.seek(5000)
        file.write(b"damage")

    assert drain(node)

    assert node.read(file_id) == REBUILT


def test_all_processes_count_the_same_fragment_after_a_disk_returns(tmp_path, file_id):
    with (
        closing(ReplicaNode(tmp_path, {0: 1, 1: 1})) as first,
        closing(ReplicaNode(tmp_path, {0: 1, 1: 1})) as second,
    ):
        home = first.blobs.device_of(file_id)
        first.devices[1 - home].store_replicas([(file_id, REBUILT)])
        assert first.read(file_id) == REBUILT

        first.devices[home].store_replicas([(file_id, STALE)])

        assert first.blobs.head_of(file_id, 80) == second.blobs.head_of(file_id, 80)


@pytest.fixture
def wide_node(tmp_path):
    with closing(ReplicaNode(tmp_path, {0: 1, 1: 1, 2: 1}, draining=[2])) as node:
        yield node


@pytest.mark.parametrize("job_type", [DeviceDrain, DeviceRescue])
@pytest.mark.parametrize("cause", ["repair", "returning-disk"])
def test_a_fragment_that_appears_during_the_copy_is_kept(wide_node, file_id, job_type, cause):
    wide_node.devices[2].store_replicas([(file_id, STALE * 15)])
    job = start(job_type, wide_node, file_id)
    job.step()
    assert wide_node.blobs.headers_by_device(file_id, 1) == {2: b"s"}

    if cause == "repair":
        assert wide_node.blobs.delete_fragment(file_id, STALE[:80])
    store(wide_node, file_id, REBUILT)

    assert remaining_fragments(job, wide_node, file_id) == [b"r"]


@pytest.mark.parametrize("job_type", [DeviceDrain, DeviceRescue])
def test_a_stale_file_beside_another_slot_is_not_accepted_as_a_copy(wide_node, job_type):
    file_id, other_id = slot_ids(new_coded_blob_id(0, 4, 2, SystemRandom(), 2))
    other_home = wide_node.devices[wide_node.blobs.device_of(other_id)]
    other_home.store_replicas([(other_id, b"o" * SIZE_BYTES), (file_id, STALE)])
    wide_node.devices[2].store_replicas([(file_id, REBUILT)])

    assert remaining_fragments(start(job_type, wide_node, file_id), wide_node, file_id) == [b"r"]


def test_a_duplicate_on_a_read_only_disk_does_not_block_its_rescue(wide_node, file_id):
    home = wide_node.blobs.device_of(file_id)
    wide_node.devices[1 - home].store_replicas([(file_id, REBUILT)])
    wide_node.devices[2].store_replicas([(file_id, STALE)])
    job = start(DeviceRescue, wide_node, file_id)

    assert remaining_fragments(job, wide_node, file_id) == [b"r"]


def test_a_fragment_that_is_rebuilt_after_the_copy_is_kept(wide_node, file_id, monkeypatch):
    wide_node.devices[2].store_replicas([(file_id, STALE)])

    def copy_and_repair(*arguments):
        assert (yield from copy_blob(*arguments))
        assert wide_node.blobs.delete_fragment(file_id, STALE[:80])
        store(wide_node, file_id, REBUILT)
        return True

    monkeypatch.setattr("rucket.store.blobs.evacuation.draining.copy_blob", copy_and_repair)

    assert remaining_fragments(start(DeviceDrain, wide_node, file_id), wide_node, file_id) == [b"r"]
