"""What a start does with devices: the table in `device_preparation`."""

from __future__ import annotations

import json
import shutil
from typing import TYPE_CHECKING

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import CorruptionError, DataDirectoryError
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.device_records import DeviceUse
from rucket.store.blobs.devices.device_flags import DeviceFlag, DeviceFlags
from rucket.store.blobs.devices.device_preparation import (
    DeviceOwner,
    DevicePaths,
    prepare_devices,
    read_registry,
    record_drained,
    record_forgotten,
)
from rucket.store.blobs.files.file_blobs import FileBlobs
from tests.simulator.breakable_disk import BreakableDisk, Fault

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.store.blobs.device_records import KnownDevice

_NODE = "0123456789abcdef"


class Start:
    """Starts of a node below a directory."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.disk = BreakableDisk(OsDisk())
        (root / "data").mkdir()
        data = root / "data"
        self.places = DevicePaths(str(data), str(data / "devices.json"), str(data / "marks"))

    def path(self, name: str) -> str:
        return str(self.root / name)

    def __call__(self, *names: str, node_id: str = _NODE) -> dict[int, str]:
        """The last part of the path of each device after a start with those."""
        paths = [self.path(name) for name in names]
        node = DeviceOwner(node_id, self._make_directories)
        devices = prepare_devices(self.disk, self.places, node, paths, SystemRandom())
        assert devices == read_registry(self.disk, self.places)
        return {device.number: device.path.rpartition("/")[2] for device in devices}

    def drain(self, drained: str, *names: str) -> dict[int, DeviceUse]:
        """What is done with each device after a start that drains one."""
        paths = [self.path(name) for name in names]
        node = DeviceOwner(_NODE, self._make_directories)
        draining = [self.path(drained)]
        prepare_devices(self.disk, self.places, node, paths, SystemRandom(), draining)
        return self.uses()

    def uses(self) -> dict[int, DeviceUse]:
        """As the registry says."""
        return {known.number: known.use for known in read_registry(self.disk, self.places)}

    def _make_directories(self, device: KnownDevice) -> None:
        FileBlobs(self.disk, device.path, device.number, SystemRandom()).prepare()

    def marks(self) -> set[tuple[int, DeviceFlag]]:
        """What a process would see."""
        marks = DeviceFlags(self.disk, self.places.flags)
        return {
            (number, mark) for number in range(5) for mark in DeviceFlag if marks.has(number, mark)
        }


@pytest.fixture
def start(tmp_path: Path) -> Start:
    return Start(tmp_path)


def test_without_settings_there_is_one_device_in_the_data_directory(start: Start) -> None:
    """Number 0, again and again."""
    assert start() == {0: "blobs"}
    assert start() == {0: "blobs"}
    assert start.marks() == set()


def test_a_data_directory_of_an_earlier_version_becomes_device_0(start: Start) -> None:
    """Its blobs stay where they are, and it stays device 0 when others come."""
    old = start.root / "data/blobs/0a"
    old.mkdir(parents=True)
    (old / ("0a" * 16)).write_bytes(b"blob")

    assert start("new") == {0: "blobs", 1: "new"}
    assert (old / ("0a" * 16)).exists()
    assert (start.root / "data/blobs/device.json").exists()


def test_numbers_are_never_given_out_twice(start: Start) -> None:
    """Whatever comes and goes."""
    assert start("a", "b") == {1: "a", 2: "b"}
    shutil.rmtree(start.path("b"))
    assert start("a", "c") == {1: "a", 2: "b", 3: "c"}
    assert start.marks() == {(2, DeviceFlag.LOST)}
    assert start("c", "b2", "a") == {1: "a", 2: "b", 3: "c", 4: "b2"}


def test_a_device_may_be_mounted_elsewhere(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    """It says itself which one it is; two that were swapped are told, and right."""
    start("a", "b")
    (start.root / "a").rename(start.root / "x")
    (start.root / "b").rename(start.root / "a")
    (start.root / "x").rename(start.root / "b")

    assert start("a", "b") == {1: "b", 2: "a"}
    assert "device 1 has moved" in caplog.text
    assert start.marks() == set()


def test_an_empty_mount_point_is_no_device(start: Start) -> None:
    """The device isn't mounted: it is lost, and nothing is written beneath its mount point."""
    start("a", "b")
    shutil.rmtree(start.path("b"))
    (start.root / "b").mkdir()

    assert start("a", "b") == {1: "a", 2: "b"}
    assert start.marks() == {(2, DeviceFlag.LOST)}
    assert list((start.root / "b").iterdir()) == []


def test_a_lost_device_that_comes_back_is_taken(start: Start) -> None:
    """At the next start."""
    start("a", "b")
    (start.root / "b").rename(start.root / "away")
    start("a", "b")
    (start.root / "away").rename(start.root / "b")

    assert start("a", "b") == {1: "a", 2: "b"}
    assert start.marks() == set()


def test_a_server_without_any_device_does_not_start(start: Start) -> None:
    """It says which are missing."""
    start("a")
    shutil.rmtree(start.path("a"))

    with pytest.raises(DataDirectoryError, match=r"device 1 \(.*/a\)"):
        start("a")


def test_a_device_of_another_node_is_refused(start: Start) -> None:
    """And named."""
    start("a", node_id="another")
    (start.root / "data/devices.json").unlink()

    with pytest.raises(DataDirectoryError, match="belongs to the node another"):
        start("a", "b")


def test_a_copy_of_a_device_is_refused(start: Start) -> None:
    """One of the two would be written to and the other read."""
    start("a", "b")
    shutil.copytree(start.path("a"), start.path("copy"))

    with pytest.raises(DataDirectoryError, match="under two paths"):
        start("a", "b", "copy")


def test_another_device_with_a_known_number_is_refused(start: Start) -> None:
    """Of a registry that was restored from before it was made, perhaps."""
    start("a", "b")
    shutil.rmtree(start.path("b"))
    (start.root / "data/devices.json").rename(start.root / "kept")
    start("a", "other")
    (start.root / "kept").rename(start.root / "data/devices.json")

    with pytest.raises(DataDirectoryError, match="that number belongs to the device at"):
        start("a", "other")


def test_a_new_device_has_to_be_empty(start: Start) -> None:
    """Somebody else may need what is there; what a file system makes itself is fine."""
    (start.root / "a").mkdir()
    (start.root / "a/photos").mkdir()
    (start.root / "b/lost+found").mkdir(parents=True)

    with pytest.raises(DataDirectoryError, match="isn't empty"):
        start("a")
    assert start("b") == {1: "b"}


def test_a_damaged_identity_is_refused(start: Start) -> None:
    """It isn't guessed."""
    start("a", "b")
    path = start.root / "b/device.json"
    document = json.loads(path.read_text())
    document["content"]["number"] = 1
    path.write_text(json.dumps(document))

    with pytest.raises(CorruptionError):
        start("a", "b")


def test_a_start_that_ended_before_a_new_device_was_noted_is_made_good(start: Start) -> None:
    """Even when the devices are named in another order."""
    start("a", "b")
    (start.root / "data/devices.json").unlink()
    shutil.rmtree(start.path("a"))

    assert start("a", "b") == {2: "b", 3: "a"}


@pytest.mark.parametrize("fault", [Fault.READ_ONLY, Fault.SYNCS_FAIL])
def test_a_device_that_cannot_be_written_is_only_read(start: Start, fault: Fault) -> None:
    """Found out by a probe; the next start tries again."""
    start("a", "b")
    start.disk.faults[start.path("b")] = fault
    start("a", "b")
    assert start.marks() == {(2, DeviceFlag.FAILED)}

    del start.disk.faults[start.path("b")]
    start("a", "b")
    assert start.marks() == set()


def test_a_full_device_is_all_right(start: Start) -> None:
    """Room may return."""
    start("a", "b")
    start.disk.faults[start.path("b")] = Fault.FULL

    start("a", "b")

    assert start.marks() == set()


def test_a_new_device_that_cannot_be_used_is_refused(start: Start) -> None:
    """The operator has just named it."""
    start.disk.faults[start.path("b")] = Fault.READ_ONLY
    (start.root / "b").mkdir()

    with pytest.raises(DataDirectoryError, match=r"/b can't be used"):
        start("a", "b")


def test_the_refusal_of_a_full_new_device_asks_for_space(start):
    start.disk.faults[start.path("b")] = Fault.FULL
    (start.root / "b").mkdir()

    with pytest.raises(DataDirectoryError, match=r"/b can't be used: .*Free some space"):
        start("a", "b")


def test_a_prepared_device_takes_blobs(start: Start) -> None:
    """Its directories are there."""
    start("a")
    blobs = FileBlobs(start.disk, start.path("a"), 1, SystemRandom())

    writer = blobs.create("STANDARD", None)
    writer.write(b"data")

    assert blobs.open(writer.finish()).read(0, 4) == b"data"


def test_a_drained_device_that_is_left_out_is_forgotten_but_for_its_number(start: Start) -> None:
    """Until then it is known, and lost if it isn't there; another one may come to its path."""
    start("one", "two")
    assert start.drain("two", "one", "two") == {1: DeviceUse.IN_USE, 2: DeviceUse.DRAINING}
    start("one")
    assert start.uses() == {1: DeviceUse.IN_USE, 2: DeviceUse.DRAINING}
    record_drained(start.disk, start.places, 2)
    assert start.drain("two", "one", "two") == {1: DeviceUse.IN_USE, 2: DeviceUse.DRAINED}
    shutil.rmtree(start.path("two"))

    start("one")

    assert start.marks() == set()
    assert start.uses() == {1: DeviceUse.IN_USE, 2: DeviceUse.REMOVED}
    start("one", "two")
    assert start.uses() == {1: DeviceUse.IN_USE, 2: DeviceUse.REMOVED, 3: DeviceUse.IN_USE}
    assert start.marks() == set()


def test_the_device_in_the_data_directory_may_be_made_anew(start: Start) -> None:
    """After it was drained and removed: under another number, as every other one."""
    start()
    start.drain("data/blobs", "data/blobs", "a")
    record_drained(start.disk, start.places, 0)
    start("a")
    shutil.rmtree(start.path("data/blobs"))

    assert start("data/blobs", "a") == {0: "blobs", 1: "a", 2: "blobs"}
    assert start.uses()[0] is DeviceUse.REMOVED
    assert start("data/blobs", "a") == {0: "blobs", 1: "a", 2: "blobs"}


def test_a_forgotten_device_is_no_longer_lost_until_it_returns(start: Start) -> None:
    """Another one at its path is another one; it is used again as what it was, if it comes back."""
    start("a", "b")
    (start.root / "b").rename(start.root / "away")
    start("a", "b")
    record_forgotten(start.disk, start.places, 2)

    assert start("a") == {1: "a", 2: "b"}
    assert start.marks() == set()
    assert start("a", "b") == {1: "a", 2: "b", 3: "b"}
    known = read_registry(start.disk, start.places)
    assert [each.is_forgotten for each in known] == [False, True, False]
    assert start("a", "b", "away") == {1: "a", 2: "away", 3: "b"}
    assert not any(each.is_forgotten for each in read_registry(start.disk, start.places))


def test_a_device_that_isnt_empty_is_lost_if_it_is_taken_away(start: Start) -> None:
    """Whether it was being drained or not."""
    start("one", "two", "three")
    start.drain("two", "one", "two", "three")
    for name in ("two", "three"):
        shutil.rmtree(start.path(name))

    start("one")

    assert start.marks() == {(2, DeviceFlag.LOST), (3, DeviceFlag.LOST)}


def test_a_removed_device_may_come_back(start: Start) -> None:
    """It is the one it was, and used again; what was moved from it is looked for elsewhere."""
    start("one", "two")
    start.drain("two", "one", "two")
    record_drained(start.disk, start.places, 2)
    start("one")
    assert start.uses()[2] is DeviceUse.REMOVED

    assert start("one", "two") == {1: "one", 2: "two"}

    assert start.uses()[2] is DeviceUse.IN_USE
    assert [known.was_drained for known in read_registry(start.disk, start.places)] == [False, True]
