"""Emptying a device: where its blobs go, what can't be moved, and what is deleted meanwhile."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    DeviceUnavailableError,
    StorageFullError,
)
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.store.blobs.device_blobs import DeviceBlobs
from rucket.store.blobs.device_records import IDENTITY_NAME
from rucket.store.blobs.devices.blob_device import BlobDevice
from rucket.store.blobs.devices.device_flags import DeviceFlag, DeviceFlags
from rucket.store.blobs.evacuation.draining import DeviceDrain
from rucket.store.blobs.evacuation.rescue import DeviceRescue
from rucket.store.blobs.files.file_blobs import FileBlobs
from rucket.store.blobs.node_blobs import NodeBlobs
from rucket.store.blobs.packed.packed_blobs import PackedBlobs
from rucket.store.blobs.packed.segment_writer import WriterPorts
from rucket.store.blobs.quarantine import FileQuarantine, NodeQuarantine
from tests.simulator.breakable_disk import BreakableDisk, Fault
from tests.unit.fakes import FakeClock
from tests.unit.store.blobs.packed.packed_device import close, flip

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.names import BlobId

_GIB = 1 << 30
_PACKED_SIZE = 3_000
_FILE_SIZE = 40_000


class _Node:
    """Devices 0 to 3, of which 1 is being drained."""

    def __init__(self, root: Path) -> None:
        self.disk = BreakableDisk(OsDisk())
        self.root = root
        self.paths = {number: str(root / f"device{number}") for number in range(4)}
        self.disk.free = dict.fromkeys(self.paths.values(), _GIB)
        self.marks = DeviceFlags(self.disk, str(root / "marks"))
        self.bodies: dict[BlobId, bytes] = {}
        self.moved_bytes = self.left_count = 0
        self.devices = {number: self._device(number) for number in self.paths}
        for number, device in self.devices.items():
            device.prepare()
            Path(self.paths[number], IDENTITY_NAME).write_text("")

    def _device(self, number: int) -> DeviceBlobs:
        ports = WriterPorts(self.disk, SystemRandom(), SystemThreads())
        path = self.paths[number]
        packed = PackedBlobs(ports, SystemClock(), f"{path}/packed", number, 64 * 1024)
        return DeviceBlobs(FileBlobs(self.disk, path, number, SystemRandom()), packed, 8192)

    def blobs(
        self,
        classes: dict[int, set[str]] | None = None,
        *,
        removed: set[int] | None = None,
    ) -> NodeBlobs:
        """As a process of the node sees them."""
        devices = [
            BlobDevice(
                number,
                path,
                self.devices[number],
                storage_classes=frozenset((classes or {}).get(number, set())),
                is_draining=number == 1,
            )
            for number, path in self.paths.items()
            if number not in (removed or set())
        ]
        clock = FakeClock()
        return NodeBlobs(
            devices, self.disk, self.marks, SystemRandom(), clock, has_relocated_blobs=True
        )

    def put(self, size_bytes: int, number: int = 1) -> BlobId:
        """Writes a blob to a device."""
        writer = self.devices[number].create("STANDARD", size_bytes)
        body = bytes([len(self.bodies) + 1]) * size_bytes
        writer.write(body)
        blob_id = writer.finish()
        self.bodies[blob_id] = body
        return blob_id

    def damage(self, blob_id: BlobId) -> None:
        """Changes a byte of a blob on device 1."""
        path = Path(self.devices[1].files.path(blob_id))
        if path.exists():
            flip(path, 100)
        else:
            segment = Path(self.devices[1].packed.directory.segment_path(blob_id[2:8]))
            flip(segment, int.from_bytes(blob_id[8:12], "big") * 4096 + 500)

    def end_writers(self) -> None:
        """As a restart does."""
        close(self.devices[1].packed)

    def moved(self, size_bytes: int) -> None:
        """See `DeviceDrainMetrics.moved`."""
        self.moved_bytes += size_bytes

    def passed(self, left_count: int) -> None:
        """See `DeviceDrainMetrics.passed`."""
        self.left_count = left_count

    def drain(self, blobs: NodeBlobs) -> DeviceDrain:
        """Of a maintenance process that has just started."""
        return DeviceDrain(1, self.devices[1], blobs, self._named, self)

    def rescue(self, blobs: NodeBlobs) -> DeviceRescue:
        """Of a maintenance process that has just started."""
        return DeviceRescue(1, self.devices[1], blobs, self._named_by_prefix, self)

    def _named_by_prefix(self, prefix: bytes) -> Iterator[bytes]:
        return (blob_id for blob_id in sorted(self.bodies) if blob_id.startswith(prefix))

    def _named(self, segment_id: bytes) -> Iterator[bytes]:
        return (blob_id for blob_id in sorted(self.bodies) if blob_id[2:8] == segment_id)

    def check(self, blobs: NodeBlobs) -> None:
        """All can be read, and are listed once."""
        for blob_id, body in self.bodies.items():
            assert _read(blobs, blob_id) == body
        assert [found for found, _ in blobs.list_ids(None, 100)] == sorted(self.bodies)

    def on(self, number: int) -> set[BlobId]:
        """What is on a device."""
        return {blob_id for blob_id, _ in self.devices[number].list_ids(None, 100)}


def _read(blobs: NodeBlobs, blob_id: BlobId) -> bytes:
    reader = blobs.open(blob_id)
    try:
        return reader.read(0, reader.size_bytes)
    finally:
        reader.close()


def _rescue(rescue: DeviceRescue) -> bool:
    """Whether others have all of a device, once each blob was looked at."""
    while rescue.step():
        pass
    return rescue.is_complete


def _pass(drain: DeviceDrain) -> bool:
    """Whether the device is empty after one more pass."""
    while drain.step():
        pass
    return drain.is_empty


@pytest.fixture
def node(tmp_path: Path) -> _Node:
    """One with files and packed blobs on device 1, of which one was deleted."""
    node = _Node(tmp_path)
    for size_bytes in (_FILE_SIZE, _PACKED_SIZE, 0, _PACKED_SIZE, _FILE_SIZE, _PACKED_SIZE):
        node.put(size_bytes)
    deleted = node.put(_PACKED_SIZE)
    node.devices[1].delete(deleted)
    del node.bodies[deleted]
    return node


def test_an_emptied_device_can_go(node: _Node) -> None:
    """All blobs are on others under their ids; they are found, listed and deleted without it."""
    node.end_writers()
    blobs = node.blobs()
    drain = node.drain(blobs)
    assert not _pass(drain)

    assert _pass(drain)
    assert node.on(1) == set()
    assert list(Path(node.paths[1]).glob("packed/?/*")) == []
    assert node.moved_bytes == sum(map(len, node.bodies.values()))
    node.check(blobs)
    without = node.blobs(removed={1})
    node.check(without)
    for blob_id in list(node.bodies):
        without.delete(blob_id)
        del node.bodies[blob_id]
    node.check(without)


@pytest.mark.parametrize("is_known", [False, True])
def test_another_device_that_takes_no_writes_is_no_obstacle(node: _Node, *, is_known: bool) -> None:
    """Of two disks one may be dead while the other one is emptied."""
    node.end_writers()
    node.disk.faults[node.paths[2]] = Fault.READ_ONLY
    if is_known:
        node.marks.set_flag(2, DeviceFlag.FAILED, node.paths[2], "it is read-only")
    blobs = node.blobs()
    drain = node.drain(blobs)

    assert not _pass(drain)

    assert _pass(drain)
    assert node.on(1) == node.on(2) == set()
    node.check(blobs)


def test_a_reader_reads_on_and_finds_again(node: _Node) -> None:
    """Who had it open before, and who opens it after."""
    node.end_writers()
    blobs = node.blobs()
    open_before = {blob_id: blobs.open(blob_id) for blob_id in node.bodies}

    _pass(node.drain(blobs))

    for blob_id, reader in open_before.items():
        assert reader.read(0, reader.size_bytes) == node.bodies[blob_id]
        reader.close()
    node.check(blobs)


def test_a_segment_that_is_being_written_waits(node: _Node) -> None:
    """Its process holds it; the next pass after that has ended moves it."""
    blobs = node.blobs()
    drain = node.drain(blobs)
    _pass(drain)
    assert not _pass(drain)
    assert node.left_count == 1
    node.check(blobs)

    node.end_writers()
    _pass(drain)

    assert _pass(drain)
    assert node.left_count == 0
    node.check(blobs)


@pytest.mark.parametrize("size_bytes", [_PACKED_SIZE, _FILE_SIZE])
def test_what_is_deleted_while_it_is_copied_stays_deleted(node: _Node, size_bytes: int) -> None:
    """Also if the copy had no name yet."""
    blob_id = node.put(size_bytes)
    node.end_writers()
    blobs = node.blobs()
    deleting = _Deleting(node, blobs, blob_id)
    drain = DeviceDrain(1, node.devices[1], deleting, node._named, node)
    _pass(drain)

    assert _pass(drain)
    assert deleting.is_done
    del node.bodies[blob_id]
    node.check(blobs)


class _Deleting:
    """The other devices, with a garbage collector that strikes when a copy is about to be made."""

    def __init__(self, node: _Node, blobs: NodeBlobs, victim: BlobId) -> None:
        self._blobs = blobs
        self._node = node
        self._victim = victim
        self.has_replicas = blobs.has_replicas
        self.require_present = blobs.require_present
        self.open_on_remaining_device = blobs.open_on_remaining_device
        self.is_done = False
        self.is_elsewhere = blobs.is_on_other_device
        self.open_on_other_device = blobs.open_on_remaining_device
        self.adopt = blobs.adopt
        self.own = blobs.own
        self.unresponsive_devices = blobs.unresponsive_devices
        self.record_error = blobs.record_error

    def delete_from_other_devices(self, blob_id: BlobId, holder: int, ignored) -> None:
        """See `NodeBlobs.delete_from_other_devices`; called before a copy gets its name."""
        self._blobs.delete_from_other_devices(blob_id, holder, ignored)
        if blob_id == self._victim and not self.is_done:
            self.is_done = True
            self._blobs.delete(blob_id)


@pytest.mark.parametrize("size_bytes", [_PACKED_SIZE, _FILE_SIZE])
def test_what_is_damaged_stays_until_it_is_in_quarantine(node: _Node, size_bytes: int) -> None:
    """No damaged copy is made; the device isn't empty."""
    blob_id = node.put(size_bytes)
    node.end_writers()
    node.damage(blob_id)
    blobs = node.blobs()
    drain = node.drain(blobs)
    _pass(drain)
    assert not _pass(drain)
    assert node.left_count == 1
    with pytest.raises(CorruptionError):
        _read(blobs, blob_id)

    quarantine = FileQuarantine(node.disk, node.devices[1], str(node.root / "quarantine"))
    quarantine.isolate(blob_id, b"report")
    del node.bodies[blob_id]
    _pass(drain)

    assert _pass(drain)
    node.check(blobs)


def test_a_damaged_copy_goes_into_the_quarantine_of_its_device(node: _Node) -> None:
    """Also of a packed blob, which is a file there."""
    blob_id = node.put(_PACKED_SIZE)
    node.end_writers()
    blobs = node.blobs()
    _pass(node.drain(blobs))
    holder = blobs.holder_of(blob_id)
    assert holder != 1
    flip(Path(node.devices[holder].files.path(blob_id)), 100)
    quarantines = {
        number: FileQuarantine(node.disk, device, str(node.root / f"quarantine{number}"))
        for number, device in node.devices.items()
    }
    quarantine = NodeQuarantine(blobs.holder_of, quarantines)

    assert not quarantine.holds(blob_id)
    assert f"quarantine{holder}/" in quarantine.isolate(blob_id, b"report")

    assert quarantine.holds(blob_id)
    with pytest.raises(FileNotFoundError):
        blobs.open(blob_id)


def test_a_damaged_copy_may_have_been_deleted_meanwhile(node: _Node) -> None:
    """Its id names a device that has been taken out since."""
    blob_id = node.put(_FILE_SIZE)
    node.end_writers()
    _pass(node.drain(node.blobs()))
    blobs = node.blobs(removed={0, 1})
    quarantines = {
        number: FileQuarantine(node.disk, node.devices[number], str(node.root / "quarantine"))
        for number in (2, 3)
    }
    blobs.delete(blob_id)

    with pytest.raises(FileNotFoundError):
        NodeQuarantine(blobs.holder_of, quarantines).isolate(blob_id, b"report")


def test_blobs_go_to_devices_of_their_classes(node: _Node) -> None:
    """To those that are for all that the drained one is for; else to any for one of them."""
    node.end_writers()
    classes = {
        1: {"GLACIER_IR", "STANDARD_IA"},
        2: {"GLACIER_IR"},
        3: {"GLACIER_IR", "STANDARD_IA"},
    }
    _pass(node.drain(node.blobs(classes)))
    assert node.on(3) == set(node.bodies)
    node.check(node.blobs())


def test_without_room_elsewhere_nothing_is_lost(node: _Node) -> None:
    """The pass ends; the next one may go on."""
    node.end_writers()
    blobs = node.blobs()
    for number in (0, 2, 3):
        node.marks.set_flag(number, DeviceFlag.FAILED, "x", "x")
    with pytest.raises(DeviceUnavailableError):
        _pass(node.drain(blobs))
    node.marks.clear_all()
    node.check(node.blobs())


def test_a_moved_blob_is_unavailable_while_a_device_is_lost(node: _Node) -> None:
    """It may be there: that is no damage."""
    node.end_writers()
    _pass(node.drain(node.blobs()))
    blob_id = next(iter(node.bodies))
    holder = node.blobs().holder_of(blob_id)
    Path(node.paths[holder]).rename(node.root / "elsewhere")

    with pytest.raises(DeviceUnavailableError):
        node.blobs().open(blob_id)


def test_a_device_that_becomes_read_only_is_copied(node: _Node) -> None:
    """It is marked when it refuses to have something removed, and can go once others have all of
    what it had. What was deleted isn't copied, though it is there still.
    """
    node.end_writers()
    blobs = node.blobs()
    drain = node.drain(blobs)
    node.disk.faults[node.paths[1]] = Fault.READ_ONLY
    with pytest.raises(DeviceError):
        _pass(drain)
    assert node.marks.has(1, DeviceFlag.FAILED)
    deleted = min(node.bodies)
    blobs.delete(deleted)
    del node.bodies[deleted]

    assert _rescue(node.rescue(blobs))
    assert node.on(1) >= set(node.bodies)
    node.disk.faults[node.paths[1]] = Fault.GONE
    node.check(node.blobs(removed={1}))


@pytest.mark.parametrize("is_damaged", [True, False], ids=["damaged", "unreadable"])
@pytest.mark.parametrize("size_bytes", [_PACKED_SIZE, _FILE_SIZE], ids=["packed", "file"])
def test_a_copy_stands_in_for_what_goes_bad_after_a_rescue(
    node: _Node, size_bytes: int, *, is_damaged: bool
) -> None:
    """The failed device is still there, and read from first; also by who has the blob open."""
    blob_id = node.put(size_bytes)
    node.end_writers()
    blobs = node.blobs()
    node.marks.set_flag(1, DeviceFlag.FAILED, "x", "x")
    assert _rescue(node.rescue(blobs))
    reader = blobs.open(blob_id)

    if is_damaged:
        node.damage(blob_id)
    else:
        node.disk.faults[node.paths[1]] = Fault.UNREADABLE

    assert reader.read(0, size_bytes) == node.bodies[blob_id]
    assert reader.read(5, size_bytes - 5) == node.bodies[blob_id][5:]
    reader.close()
    assert _read(node.blobs(), blob_id) == node.bodies[blob_id]


@pytest.mark.parametrize("size_bytes", [_PACKED_SIZE, _FILE_SIZE])
def test_what_can_not_be_read_is_named(
    node: _Node, size_bytes: int, caplog: pytest.LogCaptureFixture
) -> None:
    """All others are copied; the device isn't said to be one that can go."""
    blob_id = node.put(size_bytes)
    node.end_writers()
    node.damage(blob_id)

    assert not _rescue(node.rescue(node.blobs()))
    assert node.left_count == 1
    assert f"cannot copy blob {blob_id.hex()} to other devices" in caplog.text
    del node.bodies[blob_id]
    for number in (0, 2, 3):
        assert blob_id not in node.on(number)
    node.disk.faults[node.paths[1]] = Fault.GONE
    node.check(node.blobs(removed={1}))


def test_a_rescue_goes_on_where_there_was_no_room(node: _Node) -> None:
    """With the same blob; and one that begins again copies nothing twice."""
    node.end_writers()
    blobs = node.blobs()
    rescue = node.rescue(blobs)
    others = [node.paths[number] for number in (0, 2, 3)]
    node.disk.faults.update(dict.fromkeys(others, Fault.FULL))
    with pytest.raises(StorageFullError):
        _rescue(rescue)
    for path in others:
        del node.disk.faults[path]

    assert _rescue(rescue)
    moved_bytes = node.moved_bytes
    assert moved_bytes == sum(map(len, node.bodies.values()))
    assert _rescue(node.rescue(node.blobs()))
    assert node.moved_bytes == moved_bytes


def test_what_is_deleted_while_it_is_rescued_stays_deleted(node: _Node) -> None:
    """Though it stays on the device, where nothing can be removed."""
    blob_id = node.put(_FILE_SIZE)
    node.end_writers()
    node.disk.faults[node.paths[1]] = Fault.READ_ONLY
    blobs = node.blobs()
    deleting = _Deleting(node, blobs, blob_id)

    def named(prefix: bytes) -> Iterator[bytes]:
        return (
            each
            for each in sorted(node.bodies)
            if each.startswith(prefix) and not (each == blob_id and deleting.is_done)
        )

    assert _rescue(DeviceRescue(1, node.devices[1], deleting, named, node))
    assert deleting.is_done
    assert [number for number in node.devices if blob_id in node.on(number)] == [1]
