"""Drains a device before its removal by moving its blobs to other devices under the same IDs.

A blob file is moved as follows:

1. Copy the file, verifying each block.
2. Own the blob (`rucket.store.blobs.ownership`). Discard the copy if the source is gone, or if
   repair has replaced the fragment (`rucket.store.blobs.evacuation.hidden_fragments`).
3. Link and sync the copy. If garbage collection has just deleted the source, remove the copy.
4. Own the blob again, check that the copy still exists, and remove the source.

A replica in a mirror is moved in the same way, and the mirror is removed once it is empty.

A segment is moved as follows:

1. Lock the segment, and copy each live record with the first three steps above.
2. If an expected record is missing, leave the segment in place.
3. Remove the relocation map entries that point into the segment.
4. Remove the segment.

Every copy is a file, because the ID of a packed blob refers to its original segment. Readers try
the device encoded in the blob ID first and then the other devices. Open readers are not affected.

A crash at any point loses nothing, because the source is removed only after the copy is durable. A
partial copy left by a crash is removed before the new copy is linked.

Each pass covers the whole device. The device is empty when a pass finds nothing, because a draining
device has received no new blobs since startup. A damaged blob stays in place for the scrubber,
unless another device has an intact copy. A read-only device cannot be emptied, so
`rucket.store.blobs.evacuation.rescue` copies its blobs instead.
"""

from __future__ import annotations

import logging
from collections import Counter
from contextlib import closing, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket import blob_deletion
from rucket.model.errors import CorruptionError, DeviceError, DeviceHungError, NoFreeDiskError
from rucket.model.names import BlobId
from rucket.ports.database import DatabaseUnavailableError
from rucket.store.blobs.evacuation.hidden_fragments import (
    WAITING_REASON,
    DrainAction,
    IsCounted,
    drain_action,
    ignored_devices,
    may_link_copy,
    may_remove_source,
)
from rucket.store.blobs.mirrors.mirror_compactor import MirrorCompactor
from rucket.store.blobs.packed.segment_contents import SegmentContents, SegmentSurvey
from rucket.store.blobs.packed.segment_walk import read_record_header
from rucket.store.blobs.passes import PassRunner

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Mapping

    from rucket.observe.metrics.device_metrics import DeviceDrainMetrics
    from rucket.ports.blobs import BlobWriter
    from rucket.ports.disk import File
    from rucket.store.blobs.blob_ids import PackedOrigin
    from rucket.store.blobs.device_blobs import DeviceBlobs
    from rucket.store.blobs.files.file_blobs import FileBlobs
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
    has_source: Callable[[], bool] = lambda: True,
) -> Generator[int, None, bool]:
    """Copies a blob from its current device to another device.

    Yields the number of bytes read and written after each step.

    Args:
        has_source: Returns False once the source has been deleted.

    Returns:
        True if the copy is complete and durable. False if the copy was discarded, because another
        job owns the blob, or its files changed in the meantime.

    Raises:
        CorruptionError: The source is corrupt. No new copy is created.
    """
    writer = node_blobs.adopt(blob_id, size_bytes, source_device)
    try:
        for offset in range(0, size_bytes, CHUNK_SIZE_BYTES):
            chunk = read(offset, min(CHUNK_SIZE_BYTES, size_bytes - offset))
            writer.write(chunk)
            yield 2 * len(chunk)
        return _link_copy(node_blobs, source_device, blob_id, writer, is_counted, has_source)
    finally:
        writer.abort()  # This does nothing to a finished blob.


def _link_copy(
    node_blobs: NodeBlobs,
    source_device: int,
    blob_id: BlobId,
    writer: BlobWriter,
    is_counted: IsCounted,
    has_source: Callable[[], bool],
) -> bool:
    ignored = ignored_devices(node_blobs, source_device)
    with node_blobs.own([blob_id]) as owned:
        if not (owned and has_source()):
            return False
        if not may_link_copy(node_blobs, source_device, blob_id, is_counted, ignored):
            return False
        # A crash may have left an incomplete copy.
        blob_deletion.remove_device_copies(node_blobs, source_device, blob_id, ignored)
        try:
            writer.finish()
        except FileExistsError as error:
            raise DeviceHungError(
                f"cannot move blob {blob_id.hex()}, because its destination does not respond or "
                "has failed. Check the disks with `rucket admin device list`"
            ) from error
        if has_source():
            return True
        blob_deletion.remove_device_copies(node_blobs, source_device, blob_id, ignored)
        return False


@contextmanager
def source_errors_as_corruption(blob_id: BlobId) -> Iterator[None]:
    """Reports an I/O error of a source as damage to one blob, so that the other blobs can move."""
    try:
        yield
    except DeviceError as error:
        if error.is_inconclusive:
            raise
        raise CorruptionError(f"blob {blob_id.hex()}", str(error)) from error


def source_reader(
    read: Callable[[int, int], bytes], blob_id: BlobId
) -> Callable[[int, int], bytes]:
    """Wraps a read function in `source_errors_as_corruption`."""

    def checked_read(offset: int, size_bytes: int) -> bytes:
        with source_errors_as_corruption(blob_id):
            return read(offset, size_bytes)

    return checked_read


def _has_file(source: FileBlobs | MirroredBlobs, blob_id: BlobId) -> bool:
    """Returns whether a store has a file, whether intact or damaged."""
    try:
        with source_errors_as_corruption(blob_id):
            source.open(blob_id).close()
    except FileNotFoundError:
        return False
    except CorruptionError:
        pass
    return True


def _has_record(file: File, segment_id: bytes, offset_bytes: int, path: str) -> bool:
    found = read_record_header(file, segment_id, offset_bytes, path)
    return found is None or not found.is_deleted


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
    except CorruptionError, DeviceError:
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
            is_summarizing=False,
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
        if not _has_file(source, blob_id):
            return
        action = drain_action(self._node_blobs, self._number, blob_id, self._is_counted)
        if action is DrainAction.WAIT:
            self._skip(f"blob {blob_id.hex()}", WAITING_REASON)
        elif action is DrainAction.DISCARD:
            self._remove_source(source, blob_id, 0)
        else:
            try:
                yield from self._copy_and_remove(source, blob_id)
            except CorruptionError as error:
                # An intact copy hides the damage, so the scrubber would never report it.
                is_hidden = yield from has_intact_copy(self._node_blobs, self._number, blob_id)
                if not (is_hidden and self._remove_source(source, blob_id, 0)):
                    self._skip(f"blob {blob_id.hex()}", str(error))
            except NoFreeDiskError:
                pass  # The node has one disk fewer, so the cluster re-encodes or moves the blob.

    def _copy_and_remove(self, source: FileBlobs | MirroredBlobs, blob_id: BlobId) -> Iterator[int]:
        try:
            with source_errors_as_corruption(blob_id):
                reader = source.open(blob_id)
        except FileNotFoundError:
            return
        with closing(reader):
            is_copied = yield from copy_blob(
                self._node_blobs,
                self._number,
                blob_id,
                reader.size_bytes,
                source_reader(reader.read, blob_id),
                self._is_counted,
                partial(_has_file, source, blob_id),
            )
        if is_copied:  # Otherwise, the next pass decides again.
            self._remove_source(source, blob_id, reader.size_bytes)

    def _remove_source(
        self, source: FileBlobs | MirroredBlobs, blob_id: BlobId, size_bytes: int
    ) -> bool:
        """Removes a file that another device has made needless. Returns whether it did so."""
        node_blobs, number = self._node_blobs, self._number
        with node_blobs.own([blob_id]) as owned:
            if not (owned and may_remove_source(node_blobs, number, blob_id, self._is_counted)):
                return False
            with self._recording_write_errors():
                is_moved = blob_deletion.remove_drained_file(source, node_blobs, number, blob_id)
        if is_moved:
            self._observer.moved(size_bytes)
        return is_moved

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
            has_source = partial(_has_record, file, segment_id, record.location.offset_bytes, path)
            is_copied = yield from copy_blob(
                self._node_blobs, self._number, blob_id, size_bytes, read, has_source=has_source
            )
            if not is_copied and has_source():
                return  # Another job owns the blob, so the next pass moves the segment.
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
        with self._recording_write_errors():
            blob_deletion.remove_emptied_segment(self._disk, self._packed.relocations, path)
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
