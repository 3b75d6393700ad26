"""Power cuts and kills while a device is emptied: no blob is lost, whatever is left, and whoever
goes on empties it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import CorruptionError, OperatingError
from rucket.store.blobs.device_blobs import DeviceBlobs
from rucket.store.blobs.device_records import IDENTITY_NAME
from rucket.store.blobs.devices.blob_device import BlobDevice
from rucket.store.blobs.devices.device_flags import DeviceFlags
from rucket.store.blobs.evacuation.draining import DeviceDrain
from rucket.store.blobs.evacuation.rescue import DeviceRescue
from rucket.store.blobs.files.file_blobs import FileBlobs
from rucket.store.blobs.node_blobs import NodeBlobs
from rucket.store.blobs.packed.compactor import Compactor
from rucket.store.blobs.packed.packed_blobs import PackedBlobs
from rucket.store.blobs.packed.segment_writer import WriterPorts
from tests.simulator.process import SimulatedRandom
from tests.simulator.threads import SimulatedThreads
from tests.storage.images import Camera, Image, blank_image, restore
from tests.storage.power_cuts import LostError
from tests.storage.survivors import Thoroughness, after_power_cut
from tests.storage.sync_sites import Site, SyncWatcher, sites_in_source

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.model.names import BlobId
    from rucket.ports.disk import Disk
    from tests.simulator.machine import SimulatedMachine

    Wrap = Callable[[Disk], Disk]
    Work = Callable[["_Stored", "_Process"], None]

_THOROUGHNESS = Thoroughness(single_sectors=False, mixture_count=2)
_PATHS = {1: "/one", 2: "/two"}
_DRAINED, _OTHER = 1, 2
_SEGMENT_SIZE_BYTES = 32 * 1024
_PACKED_SIZE_BYTES_MAX = 8192


class _Quiet:
    """Wants to know nothing of compaction and draining."""

    def surveyed(self, segment_count: int, live_bytes: int, dead_bytes: int) -> None:
        pass

    def compacted(self, copied_bytes: int, freed_bytes: int) -> None:
        pass

    def moved(self, size_bytes: int) -> None:
        pass

    def passed(self, left_count: int) -> None:
        pass


class _Process:
    """A process of a node with two devices, the first of which is drained."""

    def __init__(self, machine: SimulatedMachine, seed: str, wrap: Wrap) -> None:
        process = machine.start(seed)
        disk = wrap(machine.device.attach(process))
        random = SimulatedRandom(machine.scheduler, seed)
        self.machine = machine
        self.by_number = {
            number: DeviceBlobs(
                FileBlobs(disk, path, number, random),
                PackedBlobs(
                    WriterPorts(disk, random, SimulatedThreads(process)),
                    machine.clock,
                    f"{path}/packed",
                    number,
                    _SEGMENT_SIZE_BYTES,
                ),
                _PACKED_SIZE_BYTES_MAX,
            )
            for number, path in _PATHS.items()
        }
        devices = [
            BlobDevice(
                number,
                _PATHS[number],
                blobs,
                is_draining=number == _DRAINED,
            )
            for number, blobs in self.by_number.items()
        ]
        marks = DeviceFlags(disk, "/data/marks")
        self.blobs = NodeBlobs(
            devices, disk, marks, random, machine.clock, has_relocated_blobs=True
        )


def _same(disk: Disk) -> Disk:
    return disk


@dataclass(frozen=True, slots=True)
class _Stored:
    """What is on the devices when the drain begins."""

    image: Image
    bodies: dict[BlobId, bytes]

    def named(self, segment_id: bytes) -> Iterator[bytes]:
        return (blob_id for blob_id in sorted(self.bodies) if blob_id[2:8] == segment_id)


def _fill() -> _Stored:
    """Files and packed blobs; some of the latter were deleted, and others compacted."""
    machine, index_file = restore(blank_image(("/", "/data", *_PATHS.values())), "fill")
    process = _Process(machine, "fill", _same)
    for device in process.by_number.values():
        device.prepare()
    disk = machine.device.attach(machine.start("identities"))
    for path in _PATHS.values():
        disk.create(f"{path}/{IDENTITY_NAME}").sync_data()
    source = process.by_number[_DRAINED]
    bodies: dict[BlobId, bytes] = {}

    def put(size_bytes: int) -> BlobId:
        writer = source.create("STANDARD", size_bytes)
        body = bytes([len(bodies) + 1]) * size_bytes
        writer.write(body)
        blob_id = writer.finish()
        bodies[blob_id] = body
        return blob_id

    packed = [put(3000) for _ in range(6)]
    for blob_id in packed[:4]:
        source.delete(blob_id)
        del bodies[blob_id]
    source.packed.close()
    stored = _Stored(Camera(machine, index_file).take(), bodies)
    compactor = Compactor(source.packed, machine.clock, stored.named, 0.5, _Quiet())
    while compactor.step():
        pass
    put(3000)
    put(20_000)
    put(0)
    source.packed.close()
    assert source.packed.directory.relocation_map_ids()
    # All of it is durable: it was acknowledged long ago.
    image = Camera(machine, index_file).take()
    settled = next(
        survivor.image
        for survivor in after_power_cut(image, Thoroughness(mixture_count=0), 0)
        if survivor.label.startswith("files kept, names kept")
    )
    return _Stored(settled, bodies)


def _drain(stored: _Stored, process: _Process) -> None:
    drain = DeviceDrain(
        _DRAINED, process.by_number[_DRAINED], process.blobs, stored.named, _Quiet()
    )
    for _ in range(4):
        while drain.step():
            pass
    if not drain.is_empty or process.by_number[_DRAINED].list_ids(None, 1):
        raise LostError("the device isn't empty")


def _rescue(stored: _Stored, process: _Process) -> None:
    rescue = DeviceRescue(
        _DRAINED,
        process.by_number[_DRAINED],
        process.blobs,
        lambda prefix: (each for each in sorted(stored.bodies) if each.startswith(prefix)),
        _Quiet(),
    )
    while rescue.step():
        pass
    if not rescue.is_complete:
        raise LostError("not all can be read")


def _moments(
    stored: _Stored, image: Image, seed: str, wrap: Wrap, work: Work = _drain
) -> list[Image]:
    """The images before each operation of a drain, or a rescue, from `image` on, and after it."""
    machine, index_file = restore(image, seed)
    camera = Camera(machine, index_file)
    images: list[Image] = []
    process = _Process(machine, seed, wrap)

    def take(_: str) -> None:
        image = camera.take()
        if not images or images[-1] != image:  # most operations only look
            images.append(image)

    machine.device.crash_point = take
    work(stored, process)
    take("the end")
    return images


def _check(stored: _Stored, image: Image, label: str, *, is_source_gone: bool = False) -> None:
    machine, _ = restore(image, "look")
    process = _Process(machine, "look", _same)
    blobs = process.by_number[_OTHER] if is_source_gone else process.blobs
    for blob_id, body in stored.bodies.items():
        try:
            reader = blobs.open(blob_id)
            found = reader.read(0, reader.size_bytes)
            reader.close()
        except (OperatingError, FileNotFoundError) as error:
            raise LostError(f"{label}: {error}") from error
        if found != body:
            raise LostError(f"{label}: another body")
    listed = [blob_id for blob_id, _ in blobs.list_ids(None, 100)]
    if listed != sorted(stored.bodies):
        raise LostError(f"{label}: listed {len(listed)} of {len(stored.bodies)}")


def _cut_everywhere(stored: _Stored, wrap: Wrap) -> int:
    count = 0
    for number, image in enumerate(_moments(stored, stored.image, "drain", wrap)):
        for survivor in after_power_cut(image, _THOROUGHNESS, number):
            count += 1
            _check(stored, survivor.image, f"moment {number}, {survivor.label}")
    return count


@pytest.fixture(scope="module")
def stored() -> _Stored:
    """The same for all."""
    return _fill()


def test_no_blob_is_lost_whenever_the_power_goes(stored: _Stored) -> None:
    """Each can be read and is listed once; nothing else is."""
    assert _cut_everywhere(stored, _same) > 100


def test_a_drain_that_was_killed_or_cut_goes_on(stored: _Stored) -> None:
    """To the end, with everything on the other device, durably."""
    images = _moments(stored, stored.image, "drain", _same)
    for number, killed in enumerate(images):
        survivors = [each.image for each in after_power_cut(killed, _THOROUGHNESS, number)]
        for survivor in (survivors[0], survivors[-1]):
            _check(stored, _moments(stored, survivor, f"again {number}", _same)[-1], f"{number}")
        end = _moments(stored, killed, f"after a kill {number}", _same)[-1]
        for later in after_power_cut(end, Thoroughness(mixture_count=1), number):
            _check(stored, later.image, f"again after {number}, {later.label}")


def test_a_rescue_that_was_cut_goes_on(stored: _Stored) -> None:
    """In the end the other device alone has everything, durably, whatever half copies there were;
    until then the first one has.
    """
    images = _moments(stored, stored.image, "rescue", _same, _rescue)
    for number, cut in enumerate(images):
        survivors = [each.image for each in after_power_cut(cut, _THOROUGHNESS, number)]
        for survivor in (survivors[0], survivors[-1]):
            _check(stored, survivor, f"cut at {number}")
            end = _moments(stored, survivor, f"again {number}", _same, _rescue)[-1]
            for later in after_power_cut(end, Thoroughness(mixture_count=1), number):
                label = f"again after {number}, {later.label}"
                _check(stored, later.image, label, is_source_gone=True)


@pytest.mark.parametrize("site", sites_in_source("store/blobs/files/file_blobs.py"), ids=str)
def test_each_sync_of_a_copy_is_needed(stored: _Stored, site: Site) -> None:
    """One that is left out is caught."""

    def decide(called: Site, call: Callable[[], None]) -> None:
        if called != site:
            call()

    with pytest.raises((LostError, CorruptionError)):
        _cut_everywhere(stored, lambda disk: SyncWatcher(disk, decide))
