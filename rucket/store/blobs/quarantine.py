"""Quarantine for damaged blobs, which hides them from requests and keeps them for inspection.

::

    quarantine/ID         the blob file, renamed from its original location
    quarantine/ID.json    the damage report, written first

Reads of the object then fail immediately, because the blob is missing. Renaming the file back
restores the previous state, in which blocks with valid checksums can be read.
"""

from __future__ import annotations

import contextlib
import posixpath
from typing import TYPE_CHECKING

from rucket import removal
from rucket.model.errors import DeviceError
from rucket.store.blobs.blob_ids import PackedOrigin, blob_origin
from rucket.store.small_documents import list_directory_or_empty, rewrite_file

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.model.names import BlobId
    from rucket.ports.disk import Disk
    from rucket.store.blobs.device_blobs import DeviceBlobs
    from rucket.store.blobs.mirrors.mirrored_blobs import MirroredBlobs
    from rucket.store.blobs.packed.packed_blobs import PackedBlobs

_REPORT_SUFFIX = ".json"


class FileQuarantine:
    """Implements `Quarantine` from `rucket.jobs.scrubbing`. All calls block.

    Args:
        directory: The quarantine directory on the same device, created on demand.
    """

    def __init__(self, disk: Disk, blobs: DeviceBlobs, directory: str) -> None:
        self._disk = disk
        self._blobs = blobs
        self._directory = directory

    def holds(self, blob_id: BlobId) -> bool:
        """Returns whether a blob is in this quarantine."""
        return blob_id.hex() in list_directory_or_empty(self._disk, self._directory)

    def isolate(self, blob_id: BlobId, report: bytes) -> str:
        """Durably moves a blob into quarantine and stores the JSON `report` beside it.

        Returns:
            The new path of the blob.

        Raises:
            FileNotFoundError: The blob no longer exists. No files are left behind.
            StorageFullError, DeviceError: The move failed, and the blob is still in place.
        """
        self._disk.make_directory(self._directory)
        target = posixpath.join(self._directory, blob_id.hex())
        rewrite_file(self._disk, target + _REPORT_SUFFIX, report)
        try:
            self._move(blob_id, target)
        except FileNotFoundError:
            self._disk.remove(target + _REPORT_SUFFIX)
            raise
        return target

    def _move(self, blob_id: BlobId, target: str) -> None:
        if isinstance(blob_origin(blob_id), PackedOrigin):
            # Search in the same order as `DeviceBlobs.open`, which tries a separate file last.
            for store in (self._blobs.mirrors, self._blobs.packed):
                with contextlib.suppress(FileNotFoundError):
                    self._extract_record(store, blob_id, target)
                    return
        source = self._blobs.files.path(blob_id)
        self._disk.rename(source, target)
        self._disk.sync_directory(self._directory)
        self._disk.sync_directory(posixpath.dirname(source))

    def _extract_record(
        self, packed: MirroredBlobs | PackedBlobs, blob_id: BlobId, target: str
    ) -> None:
        rewrite_file(self._disk, target, packed.salvage(blob_id))
        self._disk.sync_directory(self._directory)
        removal.remove_quarantined_record(self._disk, packed, blob_id, target)


class NodeQuarantine:
    """Combines the quarantine directories of all devices.

    Each device has its own directory, because a file cannot be renamed across devices.

    Args:
        quarantines: The quarantines, keyed by device number.
    """

    def __init__(
        self, device_of: Callable[[BlobId], int], quarantines: Mapping[int, FileQuarantine]
    ) -> None:
        self._device_of = device_of
        self._quarantines = quarantines

    def holds(self, blob_id: BlobId) -> bool:
        """Returns whether a blob is in the quarantine of any device."""
        for quarantine in self._quarantines.values():
            with contextlib.suppress(DeviceError):  # Skip lost devices.
                if quarantine.holds(blob_id):
                    return True
        return False

    def isolate(self, blob_id: BlobId, report: bytes) -> str:
        """See `FileQuarantine.isolate`."""
        quarantine = self._quarantines.get(self._device_of(blob_id))
        if quarantine is None:  # The ID refers to a device that has been removed.
            raise FileNotFoundError(f"blob {blob_id.hex()} does not exist")
        return quarantine.isolate(blob_id, report)
