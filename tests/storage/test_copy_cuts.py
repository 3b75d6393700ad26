"""Power cuts after copies of another node's blobs were taken: all of them are there."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import CorruptionError, DeviceError, OperatingError
from rucket.store.blobs.blob_ids import PackedOrigin, new_file_blob_id, packed_blob_id
from rucket.store.blobs.device_blobs import write_replicas
from rucket.store.blobs.files.file_blobs import FileBlobs
from tests.simulator.process import SimulatedRandom
from tests.storage.images import Camera, Image, blank_image, restore
from tests.storage.power_cuts import LostError
from tests.storage.survivors import Thoroughness, after_power_cut
from tests.storage.sync_sites import REPEATED_COPY, Site, SyncWatcher, sites_in_source

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.names import BlobId
    from rucket.ports.disk import Disk
    from tests.simulator.machine import SimulatedMachine

    Wrap = Callable[[Disk], Disk]

_DEVICE = "/one"
_THOROUGHNESS = Thoroughness(single_sectors=False, mixture_count=3)


def _files(machine: SimulatedMachine, wrap: Wrap) -> tuple[Disk, FileBlobs]:
    process = machine.start("copies")
    disk = wrap(machine.device.attach(process))
    return disk, FileBlobs(disk, _DEVICE, 1, SimulatedRandom(machine.scheduler, "copies"))


def _check(files: FileBlobs, bodies: dict[BlobId, bytes], label: str) -> None:
    for blob_id, body in bodies.items():
        try:
            reader = files.open(blob_id)
            found = reader.read(0, reader.size_bytes)
            reader.close()
        except (OperatingError, FileNotFoundError) as error:
            raise LostError(f"{label}: {error}") from error
        assert found == body


def _take_and_cut(wrap: Wrap) -> None:
    """Blobs of a segment and a file, of a device that this node has and of one that it hasn't."""
    machine, index_file = restore(blank_image(("/", _DEVICE)), "take")
    disk, files = _files(machine, wrap)
    FileBlobs(machine.device.attach(machine.start("prepare")), _DEVICE, 1, files._random).prepare()
    bodies = {
        packed_blob_id(PackedOrigin(number, b"abcdef", at * 4096)): bytes([at]) * 700
        for number in (1, 7)
        for at in range(1, 4)
    }
    bodies[new_file_blob_id(1, files._random)] = b"x" * 5000

    write_replicas(disk, files, list(bodies.items()))

    for survivor in after_power_cut(Camera(machine, index_file).take(), _THOROUGHNESS, 0):
        after, _ = restore(survivor.image, "look")
        later_disk, later = _files(after, lambda each: each)
        _check(later, bodies, survivor.label)
        write_replicas(later_disk, later, list(bodies.items()))
        _check(later, bodies, f"again after {survivor.label}")


def test_copies_that_were_taken_survive_a_power_cut() -> None:
    """And may come again afterwards."""
    _take_and_cut(lambda disk: disk)


def test_a_copy_has_no_name_before_it_is_whole() -> None:
    """A row may name it already, so that nobody would look for another one."""
    machine, index_file = restore(blank_image(("/", _DEVICE)), "name")
    _, files = _files(machine, lambda each: each)
    files.prepare()
    images: list[Image] = []

    def decide(_: Site, call: Callable[[], None]) -> None:
        images.append(Camera(machine, index_file).take())
        call()

    disk, taking = _files(machine, lambda each: SyncWatcher(each, decide))
    write_replicas(disk, taking, [(new_file_blob_id(1, files._random), b"x" * 5000)])
    writer = taking.create_replica(new_file_blob_id(1, files._random), None)
    writer.write(b"y" * 5000)
    writer.finish()

    assert len(images) >= 4
    for number, image in enumerate(images):
        for survivor in after_power_cut(image, _THOROUGHNESS, number):
            after, _ = restore(survivor.image, "look")
            _, left = _files(after, lambda each: each)
            for blob_id, _ in left.list_ids(None, 10):
                reader = left.open(blob_id)
                assert len(reader.read(0, reader.size_bytes)) == 5000


def _replace_and_cut() -> int:
    """Copies come again, and the power goes before each sync; counts the states."""
    machine, index_file = restore(blank_image(("/", _DEVICE)), "replace")
    _, files = _files(machine, lambda each: each)
    files.prepare()
    bodies = {new_file_blob_id(1, files._random): bytes([at]) * 5000 for at in range(2)}
    write_replicas(machine.device.attach(machine.start("first")), files, list(bodies.items()))
    images: list[Image] = []

    def decide(_: Site, call: Callable[[], None]) -> None:
        images.append(Camera(machine, index_file).take())
        call()

    disk, again = _files(machine, lambda each: SyncWatcher(each, decide))
    write_replicas(disk, again, list(bodies.items()))

    count = 0
    for number, image in enumerate(images):
        for survivor in after_power_cut(image, _THOROUGHNESS, number):
            after, _ = restore(survivor.image, "look")
            _check(_files(after, lambda each: each)[1], bodies, f"{number}, {survivor.label}")
            count += 1
    return count


def test_a_copy_that_comes_again_is_there_all_the_time() -> None:
    """The intact file is kept, whenever the power is cut."""
    assert _replace_and_cut() >= 10


def test_a_copy_stays_when_the_one_that_comes_again_fails() -> None:
    """The device refuses a sync once the new one has taken its place."""
    machine, _ = restore(blank_image(("/", _DEVICE)), "fail")
    disk, files = _files(machine, lambda each: each)
    files.prepare()
    bodies = {new_file_blob_id(1, files._random): b"x" * 5000}
    write_replicas(disk, files, list(bodies.items()))

    def decide(called: Site, call: Callable[[], None]) -> None:
        if called.call == "sync_directory":
            raise DeviceError("it fails")
        call()

    failing_disk, failing = _files(machine, lambda each: SyncWatcher(each, decide))
    failing._created_directories |= files._created_directories
    with pytest.raises(DeviceError):
        write_replicas(failing_disk, failing, list(bodies.items()))

    _check(files, bodies, "after the failure")


def _repeat_unsynced_copy(is_skipped: Callable[[Site], bool]) -> None:
    """The first file is intact but was never synced, as after its writer was killed."""
    machine, index_file = restore(blank_image(("/", _DEVICE)), "unsynced")
    _, files = _files(machine, lambda each: each)
    files.prepare()
    bodies = {new_file_blob_id(1, files._random): b"x" * 5000}
    for skips in (lambda site: site.call == "sync_data", is_skipped):

        def decide(called: Site, call: Callable[[], None], skips=skips) -> None:
            if not skips(called):
                call()

        disk, taking = _files(machine, lambda each, decide=decide: SyncWatcher(each, decide))
        write_replicas(disk, taking, list(bodies.items()))

    for survivor in after_power_cut(Camera(machine, index_file).take(), _THOROUGHNESS, 0):
        after, _ = restore(survivor.image, "look")
        _check(_files(after, lambda each: each)[1], bodies, survivor.label)


def test_an_intact_file_that_is_kept_is_synced() -> None:
    """The sender counts the copy as durable. Without that sync, a power cut loses it."""
    _repeat_unsynced_copy(lambda _: False)
    with pytest.raises(LostError):
        _repeat_unsynced_copy(lambda site: site.function == REPEATED_COPY)


@pytest.mark.parametrize("site", sites_in_source("store/blobs/device_blobs.py"), ids=str)
def test_each_sync_of_a_batch_is_needed(site: Site) -> None:
    """One that is left out is caught."""

    def decide(called: Site, call: Callable[[], None]) -> None:
        if called != site:
            call()

    with pytest.raises((LostError, CorruptionError)):
        _take_and_cut(lambda disk: SyncWatcher(disk, decide))
