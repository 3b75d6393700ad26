"""Limits the space for blobs, and inspects the blobs on a server."""

from __future__ import annotations

import errno
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from rucket.model.errors import StorageFullError
from rucket.store.blobs.packed import compactor
from tests.simulation.cluster.inventory import Inventory
from tests.simulation.world import DEVICES
from tests.simulator.breakable_disk import BreakableDisk
from tests.simulator.file_contents import PAGE_SIZE_BYTES

COLD_DEVICE = "/cold"
_BLOB_DEVICES = (*DEVICES.values(), COLD_DEVICE)


class BlobVolume:
    """The file system that all blob devices of a server share. The log and the index are elsewhere.

    Attributes:
        capacity_bytes: None while the volume is as large as the whole disk.
    """

    def __init__(self, server):
        self.capacity_bytes = None
        self._server = server

    def attach(self, device):
        """Makes a simulated disk refuse the allocations that exceed the limit."""
        allocate = device.take_room

        def allocate_within_limit(inode, pages, path):
            if pages and self.limits(path) and len(pages) * PAGE_SIZE_BYTES > self.free_bytes():
                raise StorageFullError(f"{path} does not fit") from OSError(errno.ENOSPC, path)
            allocate(inode, pages, path)

        device.take_room = allocate_within_limit

    def limits(self, path):
        """Returns whether a path is on the volume, and the volume has a limit."""
        return self.capacity_bytes is not None and path.startswith(_BLOB_DEVICES)

    def used_bytes(self):
        """Returns the allocated size of all files on the volume."""
        files = self._server.machine.device.names.all().items()
        inodes = {inode for path, inode in files if path.startswith(_BLOB_DEVICES)}
        return PAGE_SIZE_BYTES * sum(len(each.contents.allocated_pages) for each in inodes)

    def free_bytes(self):
        """Returns the space that remains below the limit."""
        return max(0, self.capacity_bytes - self.used_bytes())


class VolumeDisk(BreakableDisk):
    """Reports the size and the free space of a `BlobVolume`."""

    def __init__(self, disk, volume):
        super().__init__(disk, disk.faults)
        self._volume = volume

    def free_bytes(self, path):
        """See `Disk.free_bytes`."""
        free_bytes = super().free_bytes(path)
        return self._volume.free_bytes() if self._volume.limits(path) else free_bytes

    def file_system_of(self, path):
        """See `Disk.file_system_of`."""
        return "volume" if self._volume.limits(path) else super().file_system_of(path)

    def capacity_bytes(self, path):
        """See `Disk.capacity_bytes`."""
        capacity_bytes = super().capacity_bytes(path)
        return self._volume.capacity_bytes if self._volume.limits(path) else capacity_bytes


def stored_blobs(server):
    """Returns the paths of each intact blob, by blob ID, on the devices that are configured."""
    view = SimpleNamespace(names=server.machine.device.names)
    inventory = Inventory(server.prefix, view, listener=None)
    inventory.rescan()
    devices = tuple(f"{each.path}/" for each in server.config.storage.devices)
    return {
        blob_id: paths
        for blob_id, copies in inventory.copies.items()
        if (paths := [path for path in copies if path.startswith(devices)])
    }


@contextmanager
def counting_unmapped_copies(counts):
    """Counts, by blob ID, the copies that compaction has written but not mapped.

    If a full disk or a crash interrupts compaction, only the orphan scan may find such a copy.
    """
    copy, update_maps = compactor._RecordCopier.copy, compactor.Compactor._update_maps

    def count_copy(copier, record):
        counts[record.header.blob_id] += 1
        return copy(copier, record)

    def count_mapped(self, segment_id, contents, copies):
        cost_bytes = update_maps(self, segment_id, contents, copies)
        counts.subtract(record.header.blob_id for record, _ in copies.copied)
        return cost_bytes

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(compactor._RecordCopier, "copy", count_copy)
        patch.setattr(compactor.Compactor, "_update_maps", count_mapped)
        yield
