"""Drains a device before its removal by moving its blobs to other devices under the same IDs.

A blob file is moved as follows:

1. Copy the file, verifying each block.
2. For a fragment, compare the files of its slot again, and discard the copy if repair has replaced
   the fragment (`rucket.store.blobs.hidden_fragments`).
3. Link and sync the copy.
4. Remove the source. If the source was deleted in the meantime, remove the copy instead. The copy
   of a deleted fragment is left to orphan collection.

A replica in a mirror is moved in the same way, and the mirror is removed once it is empty.

A segment is moved as follows:

1. Lock the segment and copy its live records, verifying each block. Link and sync the copies.
2. If an expected record is missing, leave the segment in place.
3. Remove the relocation map entries that point into the segment.
4. Remove the copies of records that were deleted in the meantime, and then the segment.

Every copy is a file, because the ID of a packed blob refers to its original segment. Readers try
the device encoded in the blob ID first and then the other devices. Open readers are not affected.

A crash at any point loses nothing, because the source is removed only after the copy is durable. A
partial copy left by a crash is removed before the new copy is linked.

Each pass covers the whole device. The device is empty when a pass finds nothing, because a draining
device has received no new blobs since startup. Damaged blobs stay in place for the scrubber to
quarantine. A read-only device cannot be emptied, so `rucket.store.blobs.rescue` copies its blobs
instead.
"""

from __future__ import annotations

import logging
from collections import Counter
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from rucket import removal
from rucket.model.errors import CorruptionError, DeviceError, NoFreeDiskError
from rucket.model.names import BlobId
from rucket.ports.database import DatabaseUnavailableError
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.hidden_fragments import (
    WAITING_REASON,
    DrainAction,
    IsCounted,
    drain_action,
    may_link_copy,
)
from rucket.store.blobs.mirrors.mirror_compactor import MirrorCompactor
from rucket.store.blobs.packed.segment_contents import SegmentContents, SegmentSurvey
from rucket.store.blobs.packed.segment_walk import read_record_header
from rucket.store.blobs.passes import PassRunner

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Mapping

    from rucket.observe.metrics.device_metrics import DeviceDrainMetrics
    from rucket.ports.disk import File
    from rucket.store.blobs.blob_ids import PackedOrigin
    from rucket.store.blobs.device_blobs import DeviceBlobs
    from rucket.store.blobs.file_blobs import FileBlobs
    from rucket.store.blobs.mirrors.mirrored_blobs import MirroredBlobs
    from rucket.store.blobs.node_blobs import NodeBlobs
    from rucket.store.blobs.packed.relocation_map_format import RecordLocation

    ReferencedBlobs = Callable[[bytes], Iterator[bytes]]
    """Given a segment on this device, returns the IDs of its referenced blobs.

    A blob belongs to the segment to which it was first written.
    """

CHUNK_SIZE_BYTES: Final = 1024 * 1024

_IDS_PER_LIST: Final = 500
_OPEN_COST_BYTES: Final = 64 * 1024
_HEADER_COST_BYTES: Final = 4096

_logger = logging.getLogger(__name__)


def copy_blob(
    node_blobs: NodeBlobs,
    source_device: int,
    blob_id: BlobId,
    size_bytes: int,
    read: Callable[[int, int], bytes],
    is_counted: IsCounted = lambda _file_id, _header: False,
) -> Generator[int, None, bool]:
    """Copies a blob from its current device to another device.

    Yields the number of bytes read and written after each step.

    Returns:
        True if the copy is complete and durable. False if the copy was discarded, because the
        fragments of its slot changed in the meantime.

    Raises:
        CorruptionError: The source is corrupt. No new copy is created.
    """
    writer = node_blobs.adopt(blob_id, size_bytes, source_device)
    try:
        for offset in range(0, size_bytes, CHUNK_SIZE_BYTES):
            chunk = read(offset, min(CHUNK_SIZE_BYTES, size_bytes - offset))
            writer.write(chunk)
            yield 2 * len(chunk)
        if not may_link_copy(node_blobs, source_device, blob_id, is_counted):
            writer.abort()
            return False
        # A crash may have left an incomplete copy.
        removal.remove_device_copies(node_blobs, source_device, blob_id)
        writer.finish()
    except BaseException:
        writer.abort()
        raise
    return True


def has_intact_copy(
    node_blobs: NodeBlobs, source_device: int, blob_id: BlobId
) -> Generator[int, None, bool]:
    """Returns whether a device that stays in use has an intact file with this ID.

    The file is read in full, because a crash may have left it incomplete.
    """
    copy = node_blobs.open_on_remaining_device(blob_id, source_device)
    if copy is None:
        return False
    try:
        for offset in range(0, copy.size_bytes, CHUNK_SIZE_BYTES):
            yield len(copy.read(offset, min(CHUNK_SIZE_BYTES, copy.size_bytes - offset)))
    except (CorruptionError, DeviceError):
        return False
    finally:
        copy.close()
    return True


class DeviceDrain:
    """Empties a device in bounded steps. Blocking and not thread-safe.

    Args:
        source: The blobs of the device. No process may write new blobs to the device or compact it.
        referenced_blobs: Looks up the referenced blobs in the index.
        referenced_by_prefix: Returns the referenced blob IDs that start with a prefix.
        keeps_files: Returns whether blobs in files of their own must stay on the device for now.

    Attributes:
        is_empty: Whether a pass has found the device empty.
        stuck_count: The number of blobs and segments that the last pass could not move.
    """

    def __init__(
        self,
        number: int,
        source: DeviceBlobs,
        node_blobs: NodeBlobs,
        referenced_blobs: ReferencedBlobs,
        observer: DeviceDrainMetrics,
        referenced_by_prefix: Callable[[bytes], Iterator[bytes]] = lambda _: iter(()),
        keeps_files: Callable[[], bool] = lambda: False,
        is_counted: IsCounted = lambda _file_id, _header: False,
    ) -> None:
        self._is_counted = is_counted
        self._keeps_files = keeps_files
        self.is_empty = False
        self.stuck_count = 0
        self._number = number
        self._files = source.files
        self._mirrors = source.mirrors
        self._mirror_compactor = MirrorCompactor(
            source.mirrors,
            source.packed.clock,
            referenced_by_prefix,
            lambda blob_id: node_blobs.is_on_other_device(blob_id, number),
        )
        self._packed = source.packed
        self._directory = source.packed.directory
        self._disk = source.packed.disk
        self._node_blobs = node_blobs
        self._referenced_blobs = referenced_blobs
        self._observer = observer
        self._survey = SegmentSurvey(number, self._find_map, self._directory.has_segment)
        self._relocated_counts: Counter[bytes] = Counter()
        self._skipped_count = 0
        self._passes = PassRunner(self._pass)

    def step(self) -> int:
        """Performs a bounded amount of work.

        Returns:
            The number of bytes read and written, or 0 when a pass over the device is complete.

        Raises:
            CorruptionError: Index rows cannot be read.
            DeviceError: The device cannot be read or written, or no other device accepts blobs.
            StorageFullError: The other devices are full. This pass ends, but the next may succeed.
        """
        if self.is_empty:
            return 0
        size_bytes = self._passes.step()
        return 0 if self._passes.is_complete else size_bytes

    def _pass(self) -> Iterator[int]:
        self._node_blobs.require_present(self._number)
        self._skipped_count = moved_count = 0
        after: BlobId | None = None
        keeps_files = self._keeps_files()
        while not keeps_files and (found := self._files.list_ids(after, _IDS_PER_LIST)):
            for blob_id, _ in found:
                moved_count += 1
                yield from self._move_blob(self._files, blob_id)
            after = found[-1][0]
        moved_count += len(self._mirrors.directory.prefixes())
        yield from self._move_mirrors()
        self._relocated_counts = Counter()
        for segment_id in self._directory.relocation_map_ids():
            self._relocated_counts.update(
                location.segment_id for location in self._find_map(segment_id).values()
            )
            yield _OPEN_COST_BYTES
        for segment_id in list(self._directory.segment_ids()):
            moved_count += 1
            yield from self._move_segment(segment_id)
        self._node_blobs.require_present(self._number)
        self._observer.passed(self._skipped_count)
        self.stuck_count = self._skipped_count
        # The next pass finds blobs that return from quarantine or were still being written.
        self.is_empty = not (moved_count or keeps_files)

    def _skip(self, description: str, reason: str) -> None:
        self._skipped_count += 1
        _logger.error("draining device %d: cannot move %s: %s", self._number, description, reason)

    @contextmanager
    def _recording_write_errors(self) -> Iterator[None]:
        """Marks the device as failed after a write error, to prevent endless retries."""
        try:
            yield
        except DatabaseUnavailableError:
            raise  # The lookup of the references failed, and the device is healthy.
        except DeviceError as error:
            self._node_blobs.record_error(self._number, error)
            raise

    def _move_mirrors(self) -> Iterator[int]:
        for blob_id, _ in self._mirrors.walk_ids(None):
            yield from self._move_blob(self._mirrors, blob_id)
        with self._recording_write_errors():
            yield from self._mirror_compactor.run_pass()
        for prefix, usage in self._mirror_compactor.usage.items():
            if not usage.live_bytes:  # Records that could not be moved are already reported.
                path = self._mirrors.directory.segment_path(prefix)
                self._skip(
                    f"mirror {path}",
                    "the file is locked or contains unreadable data that is still in use",
                )

    def _move_blob(self, source: FileBlobs | MirroredBlobs, blob_id: BlobId) -> Iterator[int]:
        yield _OPEN_COST_BYTES
        try:
            reader = source.open(blob_id)
        except FileNotFoundError:
            return
        except CorruptionError as error:
            self._skip(f"blob {blob_id.hex()}", str(error))
            return
        try:
            action = drain_action(self._node_blobs, self._number, blob_id, self._is_counted)
            if action is DrainAction.WAIT:
                self._skip(f"blob {blob_id.hex()}", WAITING_REASON)
                return
            if action is not DrainAction.DISCARD:
                is_copied = yield from copy_blob(
                    self._node_blobs,
                    self._number,
                    blob_id,
                    reader.size_bytes,
                    reader.read,
                    self._is_counted,
                )
                if not is_copied:
                    return  # The next pass decides again.
        except CorruptionError as error:
            if not (yield from self._is_replaced(blob_id)):
                self._skip(f"blob {blob_id.hex()}", str(error))
                return
        except NoFreeDiskError:
            return  # The node has one disk fewer now, so the cluster re-encodes or moves the blob.
        finally:
            reader.close()
        self._remove_source(source, blob_id, reader.size_bytes)

    def _remove_source(
        self, source: FileBlobs | MirroredBlobs, blob_id: BlobId, size_bytes: int
    ) -> None:
        try:
            source.open(blob_id).close()
        except FileNotFoundError:
            # The blob was deleted during the copy, possibly before the copy was linked.
            # A fragment is left to orphan collection, because repair may have just rebuilt it.
            if coding_of(blob_id) is None:
                removal.remove_device_copies(self._node_blobs, self._number, blob_id)
            return
        with self._recording_write_errors():
            is_moved = removal.remove_drained_file(source, self._node_blobs, self._number, blob_id)
        if is_moved:
            self._observer.moved(size_bytes)

    def _is_replaced(self, file_id: BlobId) -> Generator[int, None, bool]:
        """Returns whether an intact fragment hides a file whose header is damaged.

        No census counts such a file, and the scrubber would never quarantine it.
        """
        if coding_of(file_id) is None:
            return False
        if self._number in self._node_blobs.headers_by_device(file_id, 1):
            return False
        return (yield from has_intact_copy(self._node_blobs, self._number, file_id))

    def _move_segment(self, segment_id: bytes) -> Iterator[int]:
        yield _OPEN_COST_BYTES
        path = self._directory.segment_path(segment_id)
        try:
            with self._recording_write_errors():
                file = self._disk.open(path, writable=True)
        except FileNotFoundError:
            return
        try:
            if not file.try_lock():
                self._skip(f"segment {segment_id.hex()}", "another process has the file open")
                return
            yield from self._move_records(file, segment_id, path)
        except CorruptionError as error:
            self._skip(f"segment {segment_id.hex()}", str(error))
        finally:
            file.close()

    def _move_records(self, file: File, segment_id: bytes, path: str) -> Iterator[int]:
        contents = SegmentContents(file.size_bytes())
        for _ in self._survey.survey(file, segment_id, path, contents):
            yield _HEADER_COST_BYTES
        # Unmapped records may still be needed. Copying them makes them reachable again.
        records = [*contents.live, *contents.lost]
        for record in records:
            blob_id, size_bytes = BlobId(record.header.blob_id), record.header.data_size_bytes
            read = record.blocks(file, path).read
            is_copied = yield from copy_blob(
                self._node_blobs, self._number, blob_id, size_bytes, read
            )
            assert is_copied, "only a fragment's copy is discarded, and segments hold no fragments"
        missing = contents.describe_missing(
            segment_id,
            self._find_map(segment_id),
            self._referenced_blobs(segment_id),
            self._relocated_counts[segment_id],
            lambda blob_id: self._node_blobs.is_on_other_device(blob_id, self._number),
        )
        if missing:
            self._skip(f"segment {segment_id.hex()}", missing)
            return
        with self._recording_write_errors():
            self._remove_relocations(
                segment_id, [*(each.origin for each in records), *contents.deleted_relocated]
            )
        for record in records:
            offset = record.location.offset_bytes
            found = read_record_header(file, segment_id, offset, path)
            if found is not None and found.is_deleted:
                blob_id = BlobId(record.header.blob_id)
                removal.remove_device_copies(self._node_blobs, self._number, blob_id)
        with self._recording_write_errors():
            removal.remove_emptied_segment(self._disk, self._packed.relocations, path)
        for record in records:
            self._observer.moved(record.header.data_size_bytes)

    def _remove_relocations(self, segment_id: bytes, origins: list[PackedOrigin]) -> None:
        """Removes all relocation map entries that point into a segment. Durable on return."""
        origin_segments = {origin.segment_id for origin in origins} - {segment_id}
        self._packed.relocations.save(
            {
                origin_segment: {
                    offset: location
                    for offset, location in self._find_map(origin_segment).items()
                    if location.segment_id != segment_id
                }
                for origin_segment in sorted(origin_segments)
            }
        )

    def _find_map(self, segment_id: bytes) -> Mapping[int, RecordLocation]:
        """Returns the relocation map of a segment, or an empty map if the file is damaged.

        If the map is damaged, the records that it pointed to are classified as lost. The drain
        still moves them.
        """
        try:
            return self._packed.relocations.get_map(segment_id)
        except CorruptionError as error:
            _logger.warning("%s", error)
            return {}
