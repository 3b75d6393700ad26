"""The quarantine of damaged blobs: out of reach of requests, kept for inspection.

::

    quarantine/ID         the blob's file, renamed from where it was
    quarantine/ID.json    the report, written first

A read of the object fails at once from then on, as its blob is missing. Renamed back, it is the
same as before: blocks whose checks fit can be read.
"""

from __future__ import annotations

import contextlib
import posixpath
from typing import TYPE_CHECKING

from rucket import removal
from rucket.model.errors import DeviceError
from rucket.store.blobs.blob_ids import PackedBirth, birth_of
from rucket.store.small_documents import names_in, write_anew

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.model.names import BlobId
    from rucket.ports.disk import Disk
    from rucket.store.blobs.device_blobs import DeviceBlobs

_REPORT_SUFFIX = ".json"


class FileQuarantine:
    """The `Quarantine` of `rucket.jobs.scrubbing`. All calls block.

    Args:
        directory: of the quarantine, on the same device; made when it is needed.
    """

    def __init__(self, disk: Disk, blobs: DeviceBlobs, directory: str) -> None:
        self._disk = disk
        self._blobs = blobs
        self._directory = directory

    def holds(self, blob_id: BlobId) -> bool:
        """Whether a blob was moved here."""
        return blob_id.hex() in names_in(self._disk, self._directory)

    def isolate(self, blob_id: BlobId, report: bytes) -> str:
        """Moves a blob here, durably, with `report` (JSON) beside it.

        Returns:
            Where it is now.

        Raises:
            FileNotFoundError: there is no such blob any more; nothing is left behind.
            StorageFullError, DeviceError: it could not be done; the blob is where it was.
        """
        self._disk.make_directory(self._directory)
        target = posixpath.join(self._directory, blob_id.hex())
        write_anew(self._disk, target + _REPORT_SUFFIX, report)
        try:
            self._move(blob_id, target)
        except FileNotFoundError:
            self._disk.remove(target + _REPORT_SUFFIX)
            raise
        return target

    def _move(self, blob_id: BlobId, target: str) -> None:
        if isinstance(birth_of(blob_id), PackedBirth):
            try:
                self._take_out(blob_id, target)
            except FileNotFoundError:
                pass  # it is a file, as blobs moved from other devices are
            else:
                return
        source = self._blobs.files.path(blob_id)
        self._disk.rename(source, target)
        self._disk.sync_directory(self._directory)
        self._disk.sync_directory(posixpath.dirname(source))

    def _take_out(self, blob_id: BlobId, target: str) -> None:
        packed = self._blobs.packed
        write_anew(self._disk, target, packed.salvage(blob_id))
        self._disk.sync_directory(self._directory)
        removal.remove_quarantined_record(self._disk, packed, blob_id, target)


class NodeQuarantine:
    """The quarantines of all devices, each of its own blobs: a rename stays on a device.

    Args:
        quarantines: by number.
    """

    def __init__(
        self, device_of: Callable[[BlobId], int], quarantines: Mapping[int, FileQuarantine]
    ) -> None:
        self._device_of = device_of
        self._quarantines = quarantines

    def holds(self, blob_id: BlobId) -> bool:
        """See `FileQuarantine.holds`. Of whichever device it was on."""
        for quarantine in self._quarantines.values():
            with contextlib.suppress(DeviceError):  # a lost one says nothing
                if quarantine.holds(blob_id):
                    return True
        return False

    def isolate(self, blob_id: BlobId, report: bytes) -> str:
        """See `FileQuarantine.isolate`."""
        quarantine = self._quarantines.get(self._device_of(blob_id))
        if quarantine is None:  # its id names a device that was taken out since
            raise FileNotFoundError(f"there is no blob {blob_id.hex()}")
        return quarantine.isolate(blob_id, report)
