"""The replicas of packed blobs on a device, stored in mirrors of their original segments.

A replica's record has the same segment ID and offset as on the node that first wrote the blob. The
blob ID therefore locates the record, and records never move. Deleting a replica writes a tombstone,
and `rucket.store.blobs.mirrors.mirror_compactor` later turns the record into a hole.

A row may reference a blob before its replica is complete, and peers rely on a replica as soon as
this node reports it. The node must therefore never report an incomplete replica. A sealed record is
known to be complete and durable. A pending record is treated as missing unless the reader can
verify and sync it.
"""

from __future__ import annotations

from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, DeviceError, DeviceUnavailableError
from rucket.store.blobs.blob_ids import (
    RECORD_ALIGNMENT_BYTES,
    PackedOrigin,
    blob_origin,
    group_of_token,
)
from rucket.store.blobs.files.blob_file_format import BLOCK_SIZE_BYTES, encode_tail
from rucket.store.blobs.mirrors.directory import MirrorDirectory
from rucket.store.blobs.mirrors.mirror_format import (
    PREFIX_SIZE_BYTES,
    SEALED,
    decode_mirror_record,
    segment_id_of,
)
from rucket.store.blobs.mirrors.mirror_records import (
    MirrorRecords,
    blocks_of,
    is_intact,
    read_record,
    walk_mirror,
)
from rucket.store.blobs.mirrors.mirror_writer import MirrorWriter
from rucket.store.blobs.mirrors.open_mirrors import OPEN_MIRRORS_MAX, OpenMirrors
from rucket.store.blobs.packed.packed_blobs import BLOB_SIZE_BYTES_MAX
from rucket.store.blobs.packed.segment_files import OPEN_SEGMENTS_MAX, SegmentFiles
from rucket.store.blobs.packed.segment_format import (
    TOMBSTONE,
    TOMBSTONE_OFFSET_BYTES,
    record_size_bytes,
    require_whole,
)
from rucket.store.blobs.summaries.summary_files import Summaries

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer, Disk
    from rucket.ports.threads import Threads
    from rucket.store.blobs.listing import ListedBlob
    from rucket.store.blobs.mirrors.mirror_format import MirrorRecord
    from rucket.store.blobs.packed.segment_files import SharedSegment
    from rucket.store.blobs.packed.segment_format import RecordHeader

_SALVAGED_BYTES_MAX: Final = record_size_bytes(BLOB_SIZE_BYTES_MAX, BLOCK_SIZE_BYTES)


class MirroredBlobs:
    """Stores replicas of packed blobs in the mirror files below a root directory.

    All methods block, and accept only the IDs of packed blobs.

    Args:
        lists_from_summaries: Whether listings use summaries. Otherwise, they read every header.
        open_max: How many idle mirrors stay open for reading. Fewer stay open for writing.
    """

    def __init__(
        self,
        disk: Disk,
        threads: Threads,
        clock: Clock,
        root: str,
        *,
        lists_from_summaries: bool = False,
        open_max: int = OPEN_SEGMENTS_MAX,
    ) -> None:
        self.disk = disk
        self.directory = MirrorDirectory(disk, root)
        records = MirrorRecords(disk, self.directory)
        self.summaries = Summaries(disk, root, records, PREFIX_SIZE_BYTES)
        self._live_records = self.summaries.live_records if lists_from_summaries else records.scan
        writable_max = max(1, open_max * OPEN_MIRRORS_MAX // OPEN_SEGMENTS_MAX)
        self._writable_mirrors = OpenMirrors(disk, self.directory, threads, writable_max)
        self._files = SegmentFiles(disk, self.directory, threads, open_max)
        self.writer = MirrorWriter(self._writable_mirrors, clock)

    def close(self) -> None:
        """Closes all open mirrors."""
        self._writable_mirrors.close()
        self._files.close()

    def close_removed(self) -> None:
        """Frees disk space held by open handles to deleted mirrors. Call this periodically."""
        self._writable_mirrors.close_idle()
        self._files.close_removed()

    def open(self, blob_id: BlobId) -> MirrorReader:
        """See `Blobs.open`."""
        prefix, offset_bytes = locate(blob_id)
        for _ in range(2):  # The cached mirror may have been removed and created again.
            mirror = self._files.acquire(prefix)
            reader = None
            try:
                record = read_record(mirror.file, prefix, offset_bytes, mirror.path)
                if (header := _usable_header(mirror, record)) is not None:
                    reader = MirrorReader(self._files, mirror, offset_bytes, header)
                    return reader
                if mirror.file.is_linked():
                    break
                self._files.evict(mirror)
            finally:
                if reader is None:
                    self._files.release(mirror)
        raise FileNotFoundError(f"no replica of blob {blob_id.hex()} was found in the mirror file")

    def open_cached(self, blob_id: BlobId) -> MirrorReader | None:
        """See `Blobs.open_cached`."""
        mirror = self._files.acquire_open(blob_id[:PREFIX_SIZE_BYTES])
        if mirror is None:
            return None
        prefix, offset_bytes = locate(blob_id)
        data = mirror.file.read_cached_at(offset_bytes, RECORD_ALIGNMENT_BYTES)
        record = decode_mirror_record(bytes(data or b""), prefix, offset_bytes, mirror.path)
        if record and record.header and record.state == SEALED and not record.is_deleted:
            return MirrorReader(self._files, mirror, offset_bytes, record.header)
        self._files.release(mirror)
        return None

    def is_damaged(self, blob_id: BlobId) -> bool:
        """Returns whether a blob has a sealed record that fails its checksums."""
        try:
            with closing(self.open(blob_id)) as reader:
                reader.read(0, reader.size_bytes)
        except FileNotFoundError:
            return False
        except CorruptionError:
            return True
        except DeviceError as error:
            if error.is_inconclusive:
                raise
        return False

    def delete(self, blob_id: BlobId, *, is_synced: bool = False) -> None:
        """Writes a tombstone on a blob's record, if there is one.

        The tombstone is not synced by default, because a replica that reappears is still garbage.
        """
        prefix, offset_bytes = locate(blob_id)
        path = self.directory.segment_path(prefix)
        with suppress(FileNotFoundError), closing(self.disk.open(path, writable=True)) as file:
            record = read_record(file, prefix, offset_bytes, path)
            if record is None or record.is_deleted:
                self.summaries.record_repeated_deletion(prefix, offset_bytes)
            else:
                before_ms = self.disk.modified_ms(path)
                file.write_at(offset_bytes + TOMBSTONE_OFFSET_BYTES, [TOMBSTONE])
                self.summaries.record_deletion(prefix, offset_bytes, before_ms)
            if is_synced:
                file.sync_data()

    def walk_ids(self, after: BlobId | None) -> Iterator[ListedBlob]:
        """Yields the blobs whose IDs are greater than `after`, in order."""
        start = after or b""
        for prefix in self.directory.prefixes():
            if prefix >= start[:PREFIX_SIZE_BYTES]:
                yield from (listed for listed in self.list_mirror(prefix) if listed[0] > start)

    def list_groups(self, groups: Sequence[int]) -> Iterator[list[BlobId]]:
        """Yields the blob IDs in each given placement group."""
        prefixes: dict[int, list[bytes]] = {}
        for prefix in self.directory.prefixes():
            prefixes.setdefault(group_of_token(segment_id_of(prefix)), []).append(prefix)
        for group in groups:
            yield [
                each
                for mirror_prefix in prefixes.get(group, ())
                for each, _ in self.list_mirror(mirror_prefix)
            ]

    def list_mirror(self, prefix: bytes) -> list[ListedBlob]:
        """Returns the replicas in a mirror, in ID order. The mirror may be missing."""
        return list(self._live_records(prefix).values())

    def salvage(self, blob_id: BlobId) -> bytes:
        """See `PackedBlobs.salvage`."""
        prefix, offset_bytes = locate(blob_id)
        path = self.directory.segment_path(prefix)
        with closing(self.disk.open(path)) as file:
            record = read_record(file, prefix, offset_bytes, path)
            if record is None or record.is_deleted or record.state != SEALED:
                raise FileNotFoundError(f"{path}@{offset_bytes}")
            header = record.header
            if header is None:
                starts = (each.offset_bytes for each in walk_mirror(file, prefix, path))
                end = next(
                    (start for start in starts if start > offset_bytes),
                    offset_bytes + _SALVAGED_BYTES_MAX,
                )
                return file.read_at(offset_bytes, min(end - offset_bytes, _SALVAGED_BYTES_MAX))
            data = file.read_at(offset_bytes + header.size_bytes, header.data_size_bytes)
            return data + encode_tail(blob_id, header.data_size_bytes, list(header.checks))


def locate(blob_id: BlobId) -> tuple[bytes, int]:
    """Returns the ID prefix of a packed blob's mirror, and the offset of the blob's record."""
    origin = blob_origin(blob_id)
    assert isinstance(origin, PackedOrigin)
    return blob_id[:PREFIX_SIZE_BYTES], origin.offset_bytes


def _usable_header(mirror: SharedSegment, record: MirrorRecord | None) -> RecordHeader | None:
    """Returns the header of a record that is complete and durable, or None.

    Raises:
        CorruptionError: The header of a sealed record is damaged, or its data is cut off.
    """
    if record is None or record.is_deleted:
        return None
    if record.state != SEALED:
        if not is_intact(mirror.file, record):
            return None
        mirror.file.sync_data()
    elif record.header is None:
        raise CorruptionError(mirror.path, record.damage)
    else:
        end_bytes = record.header.data_end_bytes(record.offset_bytes)
        require_whole(end_bytes, mirror.file.size_bytes(), f"{mirror.path}@{record.offset_bytes}")
    return record.header


class MirrorReader:
    """Implements the `BlobReader` port for a record in a mirror.

    Unlike other readers, this reader fails once its replica has been deleted and compacted. A
    replica that has readers is deleted only after it has moved to another device or node, so the
    readers can continue from the new location.
    """

    __slots__ = ("_blocks", "_files", "_header", "_mirror", "_offset_bytes", "size_bytes")

    def __init__(
        self, files: SegmentFiles, mirror: SharedSegment, offset_bytes: int, header: RecordHeader
    ) -> None:
        self._files = files
        self._mirror: SharedSegment | None = mirror
        self._offset_bytes = offset_bytes
        self._header = header
        self._blocks = blocks_of(mirror.file, offset_bytes, header, mirror.path)
        self.size_bytes = header.data_size_bytes

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`.

        Raises:
            DeviceUnavailableError: The replica has been deleted and its space has been freed.
        """
        try:
            return self._blocks.read(offset, size_bytes)
        except CorruptionError as error:
            mirror, record_offset = self._mirror, self._offset_bytes
            assert mirror is not None, "the mirror reader must be open"
            record = read_record(mirror.file, mirror.segment_id, record_offset, mirror.path)
            if record is None or record.header != self._header:
                raise DeviceUnavailableError(
                    f"the replica at {mirror.path}@{record_offset} was deleted while it was "
                    "being read"
                ) from error
            raise

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """See `BlobReader.read_cached`."""
        try:
            return self._blocks.read_cached(offset, size_bytes)
        except CorruptionError, DeviceError:
            return None  # `read` reports the cause.

    def close(self) -> None:
        """See `BlobReader.close`."""
        mirror, self._mirror = self._mirror, None
        if mirror is not None:
            self._files.release(mirror)
