"""A drain or a rescue meets repair, a hanging disk, an I/O error or hidden damage."""

import subprocess
import sys
from contextlib import closing

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import DeviceError, DeviceUnavailableError
from rucket.model.identifiers.slot_ids import blob_of, slot_ids
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.blob_ids import new_coded_blob_id, new_file_blob_id
from rucket.store.blobs.evacuation.draining import DeviceDrain
from rucket.store.blobs.evacuation.rescue import DeviceRescue
from rucket.store.blobs.quarantine import FileQuarantine, NodeQuarantine
from tests.unit.store.blobs.drain_jobs import (
    REBUILT,
    STALE,
    IgnoredProgress,
    remaining_fragments,
    start,
)
from tests.unit.store.blobs.replica_node import ReplicaNode


@pytest.fixture(params=[1, 2], ids=["one-slot", "two-slots"])
def file_id(request):
    return slot_ids(new_coded_blob_id(2, 4, 2, SystemRandom(), request.param))[0]


@pytest.fixture
def node(tmp_path):
    with closing(ReplicaNode(tmp_path, {0: 1, 1: 1, 2: 1}, draining=[2])) as node:
        yield node


def run(job):
    for _ in range(30):
        job.step()
    return job


def drain(node, *, is_counted=False):
    job = DeviceDrain(
        2,
        node.devices[2],
        node.blobs,
        lambda _: iter(()),
        IgnoredProgress(),
        is_counted=lambda *_: is_counted,
    )
    return run(job)


def fail_with_io_errors(monkeypatch, device, file_id):
    open_file = device.files.open
    with closing(open_file(file_id)) as original:
        first_byte = original.read(0, 1)

    def open_or_fail(blob_id):
        reader = open_file(blob_id)
        if blob_id == file_id and reader.read(0, 1) == first_byte:
            reader.close()
            raise DeviceError("Input/output error")
        return reader

    monkeypatch.setattr(device.files, "open", open_or_fail)


def damage(node, number, file_id, offset):
    (path,) = (node.root / str(number)).rglob(file_id.hex())
    with path.open("r+b") as file:
        file.seek(offset, 0 if offset >= 0 else 2)
        file.write(b"damage")


def test_a_blob_has_one_owner_until_its_process_dies(node):
    first, second = slot_ids(new_coded_blob_id(0, 4, 2, SystemRandom(), 2))
    other = new_file_blob_id(0, SystemRandom())
    program = f"""
from rucket.disk.os_disk import OsDisk
from rucket.store.blobs.ownership import BlobOwnership
with BlobOwnership(OsDisk(), {str(node.root / "marks")!r}, None).own([{first!r}]) as owned:
    print(len(owned), flush=True)
    input()
"""
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", program], stdin=pipe, stdout=pipe) as process:
        try:
            assert process.stdout.readline() == b"1\n"
            with node.blobs.own([second]) as owned:
                assert owned == []
            with node.blobs.own([second, other]) as owned:
                assert owned == [other]
        finally:
            process.kill()
    with node.blobs.own([second]) as owned:
        assert owned == [second]


def test_a_blob_has_one_owner_without_range_locks(node, file_id, monkeypatch):
    with closing(OsDisk().create(str(node.root / "sample"))) as file:
        monkeypatch.setattr(type(file), "try_lock_range", lambda *_: False)

    with node.blobs.own([file_id]) as first, node.blobs.own([file_id]) as second:
        assert (first, second) == ([file_id], [])


@pytest.mark.parametrize("job_type", [DeviceDrain, DeviceRescue])
def test_a_blob_moves_only_after_its_owner_has_finished(node, file_id, job_type):
    node.devices[2].store_replicas([(file_id, STALE)])
    job = start(job_type, node, file_id)

    with node.blobs.own([file_id]):
        run(job)
        assert node.blobs.headers_by_device(file_id, 1) == {2: b"s"}

    assert remaining_fragments(job, node, file_id) == [b"s"]


def test_a_drain_keeps_a_replica_that_repair_fetched_during_the_copy(node):
    blob_id = new_file_blob_id(2, SystemRandom())
    node.devices[2].store_replicas([(blob_id, STALE * 15)])
    job = start(DeviceDrain, node, blob_id)
    job.step()

    node.blobs.delete(blob_id)
    node.blobs.store_replicas([(blob_id, STALE * 15)])

    assert remaining_fragments(job, node, blob_id) == [b"s"]


def test_the_scrubber_does_not_quarantine_a_blob_that_has_an_owner(node):
    blob_id = new_file_blob_id(2, SystemRandom())
    node.devices[2].store_replicas([(blob_id, STALE)])
    quarantines = {2: FileQuarantine(OsDisk(), node.devices[2], str(node.root / "quarantine"))}
    quarantine = NodeQuarantine(node.blobs.holder_of, quarantines, node.blobs.own)

    with node.blobs.own([blob_id]), pytest.raises(DeviceUnavailableError):
        quarantine.isolate(blob_id, b"{}")

    assert node.read(blob_id) == STALE


@pytest.mark.parametrize("unreadable", [0, 2])
def test_an_unreadable_fragment_stays_until_the_blob_is_complete(
    node, file_id, monkeypatch, unreadable
):
    node.devices[0].store_replicas([(file_id, REBUILT)])
    node.devices[2].store_replicas([(file_id, STALE)])
    fail_with_io_errors(monkeypatch, node.devices[unreadable], file_id)

    assert drain(node).stuck_count == 1
    assert len(node.files()) == 2

    assert drain(node, is_counted=True).is_empty
    monkeypatch.undo()
    assert node.read(file_id) == (STALE if unreadable == 0 else REBUILT)


def test_an_unreadable_file_does_not_stop_the_other_blobs(node, monkeypatch):
    first, second = sorted(new_file_blob_id(2, SystemRandom()) for _ in range(2))
    node.devices[2].store_replicas([(first, STALE), (second, STALE)])
    fail_with_io_errors(monkeypatch, node.devices[2], first)

    assert drain(node).stuck_count == 1

    assert [each for each, _ in node.devices[2].list_ids(None, 9)] == [first]


def test_a_drain_continues_without_touching_a_hanging_disk(node, file_id, monkeypatch):
    hanging = 1 - node.blobs.device_of(file_id)
    node.devices[hanging].store_replicas([(file_id, REBUILT)])
    node.devices[2].store_replicas([(file_id, STALE)])
    node.hung.add(hanging)
    for method in ("open", "delete", "adopt"):
        monkeypatch.setattr(node.devices[hanging], method, lambda *_: pytest.fail("It hangs."))

    assert drain(node).is_empty

    node.hung.clear()
    monkeypatch.undo()
    assert node.blobs.headers_by_device(file_id, 1) == {hanging: b"r", 1 - hanging: b"s"}


def test_a_duplicate_on_its_original_device_does_not_block_the_rescue(node, file_id):
    node.devices[1 - node.blobs.device_of(file_id)].store_replicas([(file_id, REBUILT)])
    node.devices[2].store_replicas([(file_id, STALE)])

    assert remaining_fragments(start(DeviceRescue, node, file_id), node, file_id) == [b"r"]


def test_a_fragment_that_another_node_has_taken_does_not_block_the_rescue(node):
    file_ids, surplus = slot_ids(new_coded_blob_id(0, 4, 3, SystemRandom(), 3)), set()
    for file_id in file_ids:
        node.devices[node.blobs.device_of(file_id)].store_replicas([(file_id, STALE)])

    def referenced(prefix):
        return (each for each in [blob_of(file_ids[0])] if each.startswith(prefix))

    progress = IgnoredProgress()
    job = DeviceRescue(
        2, node.devices[2], node.blobs, referenced, progress, is_surplus=surplus.__contains__
    )
    assert run(job).stuck_count == 1

    surplus.add(file_ids[2])
    assert run(job).is_complete


@pytest.mark.parametrize("offset", [300_000, -10], ids=["data", "footer"])
@pytest.mark.parametrize("is_coded", [True, False])
def test_a_corrupt_file_behind_an_intact_copy_does_not_block_a_drain(
    node, file_id, offset, is_coded
):
    file_id = file_id if is_coded else new_file_blob_id(2, SystemRandom())
    for number in (node.blobs.device_for_replica(file_id), 2):
        node.devices[number].store_replicas([(file_id, REBUILT)])
    damage(node, 2, file_id, offset)

    assert drain(node).is_empty

    assert node.read(file_id) == REBUILT


def test_a_corrupt_unique_fragment_is_not_dropped_for_a_different_one(node, file_id):
    node.devices[node.blobs.device_of(file_id)].store_replicas([(file_id, REBUILT)])
    node.devices[2].store_replicas([(file_id, STALE)])
    damage(node, 2, file_id, 300_000)

    assert drain(node).stuck_count == 1
    assert len(node.files()) == 2
