"""Compaction on an almost full disk gains space, comes to an end, and leaves space for deletes."""

from pathlib import Path

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.store.blobs.packed.segment_format import SEGMENT_HEADER_SIZE_BYTES
from tests.unit.store.blobs.packed.packed_device import PackedDevice

MIB = 1024 * 1024
RESERVE_BYTES = 16 * MIB


class SmallDisk(OsDisk):
    """Reports the free space that the segments leave."""

    def __init__(self, directory):
        super().__init__()
        self.directory = directory
        self.usable_bytes = 40 * MIB
        self.removed = []
        self.held_bytes = 0
        self.has_readers = False

    def used_bytes(self):
        return sum(path.stat().st_size for path in self.directory.glob("?/*.seg"))

    def free_bytes(self, _path=None):
        return self.usable_bytes - self.used_bytes() - self.held_bytes

    def capacity_bytes(self, _path):
        return 384 * MIB

    def remove(self, path):
        before_bytes = self.used_bytes()
        super().remove(path)
        self.removed.append(Path(path))
        if self.has_readers:  # A removed file keeps its space while it is open.
            self.held_bytes += before_bytes - self.used_bytes()


def filled(directory, size_bytes, count, free_bytes):
    """Returns a device and its disk after the deletion of every fourth blob."""
    disk = SmallDisk(directory)
    device = PackedDevice(directory, disk)
    blob_ids = [each for _ in range(count // 4) for each in device.put_together([size_bytes] * 4)]
    device.restart()
    for blob_id in blob_ids[::4]:
        device.delete(blob_id)
    disk.usable_bytes = disk.used_bytes() + free_bytes
    return device, disk


@pytest.mark.parametrize("size_bytes", [100, 9000, 22_000, 33_000])
def test_one_pass_reclaims_all_dead_space_and_the_next_copies_nothing(tmp_path, size_bytes):
    device, _ = filled(tmp_path, size_bytes, 40, 24 * MIB)

    device.compact()
    copied_bytes = device.observer.copied_bytes
    device.compact()

    assert device.observer.copied_bytes == copied_bytes
    assert device.observer.dead_bytes == device.observer.segment_count * SEGMENT_HEADER_SIZE_BYTES
    device.check()


@pytest.mark.parametrize("added_bytes", [0, 300 * MIB])
def test_the_header_of_a_tiny_segment_is_no_reason_to_copy_it(tmp_path, added_bytes):
    device, disk = filled(tmp_path, 100, 4, 24 * MIB)
    device.compact(0.01)
    copied_bytes = device.observer.copied_bytes
    disk.usable_bytes += added_bytes

    device.compact(0.01)

    assert device.observer.copied_bytes == copied_bytes > 0


def test_compaction_waits_for_readers_to_close_segments_before_it_uses_the_reserve(tmp_path):
    device, disk = filled(tmp_path, 15_000, 80, RESERVE_BYTES + 200_000)
    before_bytes, disk.has_readers = disk.used_bytes(), True

    for _ in range(6):
        device.compact()
        assert disk.free_bytes() >= RESERVE_BYTES
        disk.held_bytes = 0

    assert disk.used_bytes() < 0.8 * before_bytes
    device.check()


@pytest.mark.parametrize(("has_readers", "pass_count"), [(False, 1), (True, 21)])
def test_compaction_continues_on_a_disk_whose_reserve_is_in_use(tmp_path, has_readers, pass_count):
    device, disk = filled(tmp_path, 15_000, 80, MIB)
    before_bytes, disk.has_readers = disk.used_bytes(), has_readers

    for _ in range(pass_count):
        device.compact()
        disk.held_bytes = 0

    assert disk.used_bytes() < 0.8 * before_bytes


def test_a_segment_that_does_not_fit_waits_for_a_smaller_segment(tmp_path):
    device, disk = filled(tmp_path, 5000, 4, 24 * MIB)
    device.compact()
    (small,) = device.segment_paths()
    device.delete(next(iter(device.bodies)))
    large = device.segment_of(device.put(20_000))
    device.restart()
    disk.usable_bytes, disk.removed = disk.used_bytes() + 18_000, []

    device.compact()

    assert [each for each in disk.removed if each in (small, large)] == [small, large]
    device.check()
