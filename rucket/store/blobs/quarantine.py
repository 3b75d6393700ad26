"""Quarantine for damaged blobs, which keeps them for inspection.

::

    quarantine/ID         the damaged blob file
    quarantine/ID.json    the damage report, written first

If other nodes or regions can replace the blob, `preserve` leaves it in use, because its intact
blocks may be needed for reads and for the repair itself. Otherwise, `isolate` moves the file, and
reads of the object fail immediately. Renaming the file back restores the previous state, and
`reinstate` does so for repair. A drain copies the files that may still be needed to another device.
"""

from __future__ import annotations

import contextlib
import posixpath
from typing import TYPE_CHECKING

from rucket import blob_deletion
from rucket.model import layout
from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    DeviceUnavailableError,
    StorageFullError,
)
from rucket.model.identifiers.slot_ids import slot_ids
from rucket.model.names import BlobId
from rucket.store.blobs.blob_ids import PackedOrigin, blob_origin
from rucket.store.blobs.evacuation.draining import source_errors_as_corruption, source_reader
from rucket.store.blobs.files.file_blobs import FileBlobs
from rucket.store.small_documents import list_directory_or_empty, rewrite_file

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
    from contextlib import AbstractContextManager

    from rucket.ports.blobs import BlobSource
    from rucket.ports.disk import Disk
    from rucket.store.blobs.device_blobs import DeviceBlobs
    from rucket.store.blobs.mirrors.mirrored_blobs import MirroredBlobs
    from rucket.store.blobs.packed.packed_blobs import PackedBlobs

_REPORT_SUFFIX = ".json"
_READ_SIZE_BYTES = 1024 * 1024


class FileQuarantine:
    """Implements `Quarantine` from `rucket.jobs.scrubbing.scrubber`. All calls block.

    Args:
        directory: The quarantine directory on the same device, created on demand.
    """

    def __init__(self, disk: Disk, blobs: DeviceBlobs, directory: str) -> None:
        self._disk = disk
        self._blobs = blobs
        self._directory = directory

    def holds(self, blob_id: BlobId) -> bool:
        """Returns whether a blob is in this quarantine."""
        return blob_id in self.blob_ids()

    def isolate(self, blob_id: BlobId, report: bytes) -> str:
        """Durably moves a blob into quarantine and stores the JSON `report` beside it.

        Returns:
            The new path of the blob.

        Raises:
            FileNotFoundError: The blob no longer exists. No files are left behind.
            StorageFullError, DeviceError: The move failed, and the blob is still in place.
        """
        return self._store(blob_id, report, self._move)

    def preserve(self, blob_id: BlobId, report: bytes) -> str:
        """Like `isolate`, but the blob also stays in its place."""
        return self._store(blob_id, report, self._copy)

    def blob_ids(self) -> list[BlobId]:
        """Returns the blobs in this quarantine."""
        names = list_directory_or_empty(self._disk, self._directory, layout.BLOB_FILES)
        return [BlobId(bytes.fromhex(name)) for name in names]

    def has_intact_copy(self, blob_id: BlobId) -> bool:
        """Returns whether the device has a copy of a blob that passes all checksums."""
        stores = *self._record_stores(blob_id), self._blobs.files
        return any(_is_intact(store, blob_id) for store in stores)

    def retire_damaged(self, blob_id: BlobId) -> None:
        """Moves the device's damaged copies of a blob into quarantine, and keeps any report."""
        target = posixpath.join(self._directory, blob_id.hex())
        for store in (*self._record_stores(blob_id), self._blobs.files):
            if _is_intact(store, blob_id) is False:
                self._disk.make_directory(self._directory)
                with contextlib.suppress(FileNotFoundError):
                    if isinstance(store, FileBlobs):
                        self._move_file(blob_id, target)
                    else:
                        self._extract_record(store, blob_id, target)

    def has_file(self, blob_id: BlobId) -> bool:
        """Returns whether the device has a blob outside the quarantine, even a damaged one."""
        try:
            self._blobs.open(blob_id).close()
        except FileNotFoundError:
            return False
        except CorruptionError:
            pass
        return True

    def reinstate(self, blob_id: BlobId) -> bool:
        """Puts a quarantined file back into use. Returns False if its checksums are lost."""
        path = posixpath.join(self._directory, blob_id.hex())
        try:
            with contextlib.closing(self._disk.open(path)) as file:
                self._blobs.files.link_damaged(file, path, blob_id)
        except FileNotFoundError, CorruptionError:
            return False
        return True

    def copy_to(self, other: FileQuarantine, blob_id: BlobId) -> Iterator[int]:
        """Durably copies a file and its report to another quarantine. Yields the bytes moved.

        Raises:
            CorruptionError: The file cannot be read.
        """
        disk, directory = other._disk, other._directory
        disk.make_directory(directory)
        for name in (blob_id.hex() + _REPORT_SUFFIX, blob_id.hex()):
            with contextlib.ExitStack() as stack:
                try:
                    with source_errors_as_corruption(blob_id):
                        source = self._disk.open(posixpath.join(self._directory, name))
                        stack.callback(source.close)
                        size_bytes = source.size_bytes()
                except FileNotFoundError:
                    continue
                copy = stack.enter_context(contextlib.closing(disk.create_unnamed(directory)))
                read = source_reader(source.read_at, blob_id)
                for offset in range(0, size_bytes, _READ_SIZE_BYTES):
                    copy.write_at(offset, [chunk := read(offset, _READ_SIZE_BYTES)])
                    yield 2 * len(chunk)
                copy.sync_data()
                with contextlib.suppress(FileExistsError):
                    copy.link(posixpath.join(directory, name))
        disk.sync_directory(directory)

    def _store(self, blob_id: BlobId, report: bytes, place: Callable[[BlobId, str], None]) -> str:
        self._disk.make_directory(self._directory)
        target = posixpath.join(self._directory, blob_id.hex())
        rewrite_file(self._disk, target + _REPORT_SUFFIX, report)
        try:
            place(blob_id, target)
        except FileNotFoundError:
            self._disk.remove(target + _REPORT_SUFFIX)
            raise
        return target

    def _record_stores(self, blob_id: BlobId) -> tuple[MirroredBlobs | PackedBlobs, ...]:
        """Returns the stores that `DeviceBlobs.open` searches before it tries a separate file."""
        is_packed = isinstance(blob_origin(blob_id), PackedOrigin)
        return (self._blobs.mirrors, self._blobs.packed) if is_packed else ()

    def _copy(self, blob_id: BlobId, target: str) -> None:
        for store in self._record_stores(blob_id):
            with contextlib.suppress(FileNotFoundError):
                self._replace_target(target, store.salvage(blob_id))
                return
        # A second name takes no space, and keeps the file after its replacement has been renamed.
        with contextlib.closing(self._disk.open(self._blobs.files.path(blob_id))) as file:
            self._remove_target(target)
            file.link(target)
        self._disk.sync_directory(self._directory)

    def _remove_target(self, target: str) -> None:
        """Removes an earlier copy, which may be a second name of a file that is in use."""
        with contextlib.suppress(FileNotFoundError):
            self._disk.remove(target)

    def _replace_target(self, target: str, data: bytes) -> None:
        rewrite_file(self._disk, target, data)
        self._disk.sync_directory(self._directory)

    def _move(self, blob_id: BlobId, target: str) -> None:
        for store in self._record_stores(blob_id):
            with contextlib.suppress(FileNotFoundError):
                self._extract_record(store, blob_id, target)
                return
        self._move_file(blob_id, target)

    def _move_file(self, blob_id: BlobId, target: str) -> None:
        source = self._blobs.files.path(blob_id)
        self._disk.open(source).close()
        self._remove_target(target)  # A rename between two names of one file does nothing.
        self._disk.rename(source, target)
        self._disk.sync_directory(self._directory)
        self._disk.sync_directory(posixpath.dirname(source))

    def _extract_record(
        self, packed: MirroredBlobs | PackedBlobs, blob_id: BlobId, target: str
    ) -> None:
        self._replace_target(target, packed.salvage(blob_id))
        blob_deletion.remove_quarantined_record(self._disk, packed, blob_id, target)


def _is_intact(store: BlobSource, blob_id: BlobId) -> bool | None:
    """Returns whether a copy passes all checksums, or None if there is no copy to examine."""
    try:
        with contextlib.closing(store.open(blob_id)) as reader:
            for offset in range(0, reader.size_bytes, _READ_SIZE_BYTES):
                reader.read(offset, min(_READ_SIZE_BYTES, reader.size_bytes - offset))
    except CorruptionError:
        return False
    except FileNotFoundError, DeviceError:
        return None
    return True


class NodeQuarantine:
    """Combines the quarantine directories of all devices.

    Each device has its own directory, because a file cannot be renamed across devices.

    Args:
        quarantines: The quarantines, keyed by device number.
        own: See `ReplicaStore.own`.
        unresponsive_devices: Returns the devices on which a call would block the repair job.
    """

    def __init__(
        self,
        device_of: Callable[[BlobId], int],
        quarantines: Mapping[int, FileQuarantine],
        own: Callable[
            [Sequence[BlobId]], AbstractContextManager[Sequence[BlobId]]
        ] = contextlib.nullcontext,
        unresponsive_devices: Callable[[], Collection[int]] = tuple,
    ) -> None:
        self._unresponsive_devices = unresponsive_devices
        self._own = own
        self._device_of = device_of
        self._quarantines = quarantines

    def on_device(self, number: int) -> FileQuarantine:
        """Returns the quarantine of one device."""
        return self._quarantines[number]

    def holds(self, blob_id: BlobId) -> bool:
        """Returns whether a blob is in the quarantine of any device."""
        for quarantine in self._quarantines.values():
            with contextlib.suppress(DeviceError):  # Skip lost devices.
                if quarantine.holds(blob_id):
                    return True
        return False

    def isolate(self, blob_id: BlobId, report: bytes) -> str:
        """See `FileQuarantine.isolate`."""
        with self._own([blob_id]) as owned:
            if not owned:
                raise DeviceUnavailableError(
                    f"a drain is moving blob {blob_id.hex()}, so the next scrub checks it again"
                )
            return self._quarantine_of(blob_id).isolate(blob_id, report)

    def preserve(self, blob_id: BlobId, report: bytes) -> str:
        """See `FileQuarantine.preserve`."""
        return self._quarantine_of(blob_id).preserve(blob_id, report)

    def blob_ids(self) -> list[BlobId]:
        """Returns the blobs in the quarantines of all devices."""
        found = []
        for quarantine in self._quarantines.values():
            with contextlib.suppress(DeviceError):  # Skip lost devices.
                found += quarantine.blob_ids()
        return found

    def retire_replaced(self, blob_id: BlobId) -> None:
        """Takes the damaged copies of a blob out of use, if this node also has an intact copy.

        A replacement may have been stored on another device or in another form. The damaged copy
        would then hide the replacement from reads.
        """
        quarantines = self._responsive()
        with self._own([blob_id]) as owned:
            if owned and any(each.has_intact_copy(blob_id) for each in quarantines):
                for quarantine in quarantines:
                    # The next scrub retries.
                    with contextlib.suppress(DeviceError, StorageFullError):
                        quarantine.retire_damaged(blob_id)

    def reinstate(self, blob_id: BlobId) -> list[BlobId]:
        """Puts a blob's quarantined files back into use, unless the node has other such files.

        Reads and the repair on every node can then use the intact blocks. Returns the file IDs.
        """
        with self._own(slot_ids(blob_id)) as owned:
            return list(filter(self._reinstate_file, owned))

    def _reinstate_file(self, file_id: BlobId) -> bool:
        candidates = []
        for quarantine in self._responsive():
            with contextlib.suppress(DeviceError):  # Skip lost devices.
                if quarantine.has_file(file_id):
                    return False
                candidates.append(quarantine)
        for quarantine in candidates:
            with contextlib.suppress(DeviceError, StorageFullError):
                if quarantine.reinstate(file_id):
                    return True
        return False

    def _responsive(self) -> list[FileQuarantine]:
        hanging = self._unresponsive_devices()
        return [each for number, each in self._quarantines.items() if number not in hanging]

    def _quarantine_of(self, blob_id: BlobId) -> FileQuarantine:
        quarantine = self._quarantines.get(self._device_of(blob_id))
        if quarantine is None:  # The ID refers to a device that has been removed.
            raise FileNotFoundError(f"blob {blob_id.hex()} does not exist")
        return quarantine
