"""Packs the small blobs of a device into segments, avoiding a file and directory sync per blob.

A blob's ID contains the original location of its record. The record stays there until the compactor
moves the live records and removes the segment. A relocation map then holds the new locations.
Reading a blob that has not moved takes only one or two reads from an open file, without a map
lookup. Records are immutable except for their tombstone field.

A command references a blob only after `finish` has synced the record or queued it for a deferred
sync (`rucket.store.blobs.deferred_sync`). If the gateway dies before sending the command, the
record is an orphan. The maintenance process deletes orphans, including records whose tombstone was
lost in a power failure.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final, override

from rucket.model.errors import CorruptionError, DeviceError, StorageFullError, UnknownFormatError
from rucket.ports.blobs import BlobWriter
from rucket.store.blobs.blob_ids import (
    RECORD_ALIGNMENT_BYTES,
    SEGMENT_ID_SIZE_BYTES,
    BlobKind,
    PackedOrigin,
    blob_origin,
    group_of_token,
    packed_blob_id,
    packed_id_prefix,
)
from rucket.store.blobs.files.blob_file_format import BLOCK_SIZE_BYTES, encode_tail
from rucket.store.blobs.listing import Pager
from rucket.store.blobs.packed.directory import PackedDirectory
from rucket.store.blobs.packed.packed_reader import DeletedError, PackedBlobReader
from rucket.store.blobs.packed.relocation_map_format import RecordLocation
from rucket.store.blobs.packed.relocation_maps import CACHE_SIZE_BYTES_DEFAULT, RelocationMaps
from rucket.store.blobs.packed.segment_files import OPEN_SEGMENTS_MAX, SegmentFiles
from rucket.store.blobs.packed.segment_format import (
    RECORD_MAGIC,
    TOMBSTONE,
    TOMBSTONE_OFFSET_BYTES,
    RecordHeader,
    encode_record_header,
    header_size_bytes,
    record_size_bytes,
    require_whole,
)
from rucket.store.blobs.packed.segment_records import SegmentRecords
from rucket.store.blobs.packed.segment_walk import read_record_header, walk_segment
from rucket.store.blobs.packed.segment_writer import (
    SEGMENT_SIZE_BYTES_DEFAULT,
    SegmentWriter,
    WriterPorts,
)
from rucket.store.blobs.summaries.summary_files import Summaries
from rucket.store.blobs.verified_blocks import BlockChecksums, block_checksums

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer
    from rucket.store.blobs.deferred_sync import DeferredSync
    from rucket.store.blobs.listing import ListedBlob
    from rucket.store.blobs.packed.segment_files import SharedSegment
    from rucket.store.blobs.packed.segment_writer import Reservation

BLOB_SIZE_BYTES_MAX: Final = 1024 * 1024 + 4096
"""The maximum size of a packed blob: 1 MiB, plus space for the authentication tags that encryption
adds.
"""

_PADDING: Final = memoryview(bytes(RECORD_ALIGNMENT_BYTES))

_MOVES_MAX: Final = 16
"""Maximum number of relocations that a single lookup follows."""

_SUMMARY_LOOKUPS_MIN: Final = 4
"""For fewer records of a segment, reading their headers is cheaper than loading the summary."""

_logger = logging.getLogger(__name__)


class PackedBlobs:
    """The packed blobs under `root`, which `prepare` must have initialized. All calls block.

    Args:
        segment_size_bytes: Size of new segments, if the device has enough free space.
        deferred_sync: Performs deferred syncs. If None, finished blobs are synced immediately.
            Moved blobs are always synced immediately.
        map_cache_size_bytes: The memory for cached relocation maps.
        open_max: How many idle segments stay open.
        lists_from_summaries: Whether listings use summaries. Otherwise, they read every header.
    """

    def __init__(
        self,
        ports: WriterPorts,
        clock: Clock,
        root: str,
        device_number: int,
        segment_size_bytes: int = SEGMENT_SIZE_BYTES_DEFAULT,
        deferred_sync: DeferredSync | None = None,
        *,
        map_cache_size_bytes: int = CACHE_SIZE_BYTES_DEFAULT,
        open_max: int = OPEN_SEGMENTS_MAX,
        lists_from_summaries: bool = False,
    ) -> None:
        self.disk = ports.disk
        self.threads = ports.threads
        self.directory = PackedDirectory(ports.disk, root)
        self.device_number = device_number
        self.relocations = RelocationMaps(
            ports.disk, self.directory, ports.threads, device_number, map_cache_size_bytes
        )
        self.lists_from_summaries = lists_from_summaries
        self._records = SegmentRecords(ports.disk, self.directory)
        self.summaries = Summaries(ports.disk, root, self._records, SEGMENT_ID_SIZE_BYTES)
        self.clock = clock
        self._deferred_sync = deferred_sync
        self.writer = SegmentWriter(ports, self.directory, device_number, segment_size_bytes)
        self.open_max = open_max
        self._files = SegmentFiles(ports.disk, self.directory, ports.threads, open_max)
        self._pager = Pager(self.walk_ids)

    def prepare(self) -> None:
        """Creates the directories for segments and relocation maps."""
        self.directory.prepare()

    def close(self) -> None:
        """Closes the segment that is being written and all segments that are open for reading."""
        self.writer.close()
        self._files.close()

    def reset(self) -> None:
        """Closes all segments. Unlike after `close`, the store remains usable."""
        self.writer.retire_all()
        self._files.close()

    def close_removed(self) -> None:
        """Frees disk space held by deleted and idle segments. Call this periodically."""
        self._files.close_removed()
        self.writer.retire_idle()

    def create(self, size_bytes: int) -> PackedBlobWriter:
        """Starts writing a blob of exactly `size_bytes`.

        Writing all data in a single call is cheapest.
        """
        return PackedBlobWriter(
            self.writer, self.clock, self.device_number, size_bytes, self._deferred_sync
        )

    def store_all(
        self,
        bodies: Sequence[Buffer],
        on_ids_assigned: Callable[[list[BlobId]], None] | None = None,
    ) -> list[BlobId]:
        """See `Blobs.store_all`. The records are adjacent and need a single write and sync.

        `on_ids_assigned` is called with the IDs before the sync.
        """
        sizes = [record_size_bytes(len(body), BLOCK_SIZE_BYTES) for body in bodies]
        reservation = self.writer.reserve(sum(sizes))
        try:
            blob_ids, buffers = self._encode_records(reservation, bodies, sizes)
            reservation.write_at(0, buffers)
            if on_ids_assigned is not None:
                on_ids_assigned(blob_ids)
            if self._deferred_sync is None:
                reservation.sync()
            else:
                self._deferred_sync.add_reservation(reservation, sum(map(len, bodies)), len(bodies))
                return blob_ids
        except BaseException:
            reservation.release()
            raise
        reservation.release()
        return blob_ids

    def _encode_records(
        self, reservation: Reservation, bodies: Sequence[Buffer], sizes: Sequence[int]
    ) -> tuple[list[BlobId], list[Buffer]]:
        """Encodes blobs as consecutive records in reserved space. Returns their IDs and buffers."""
        segment_id, written_ms = reservation.segment_id, self.clock.wall_ms()
        blob_ids: list[BlobId] = []
        buffers: list[Buffer] = []
        offset_bytes = reservation.offset_bytes
        for body, size_bytes in zip(bodies, sizes, strict=True):
            blob_id = packed_blob_id(PackedOrigin(self.device_number, segment_id, offset_bytes))
            checksums = block_checksums(body, BLOCK_SIZE_BYTES)
            header = encode_record_header(
                RecordHeader(blob_id, len(body), BLOCK_SIZE_BYTES, written_ms, checksums),
                segment_id,
                offset_bytes,
            )
            blob_ids.append(blob_id)
            buffers += (header, body, _PADDING[: size_bytes - len(header) - len(body)])
            offset_bytes += size_bytes
        return blob_ids, buffers

    def open(self, blob_id: BlobId) -> PackedBlobReader:
        """See `Blobs.open`."""
        origin = _origin_location(blob_id)
        try:
            return self._open_at(blob_id, origin)
        except DeletedError:
            raise
        except FileNotFoundError:
            location = self.relocations.find(origin.segment_id, origin.offset_bytes)
        for _ in range(_MOVES_MAX):
            if location is None:
                break
            try:
                return self._open_at(blob_id, location)
            except DeletedError:
                raise
            except FileNotFoundError:
                found = self.relocations.find_uncached(origin.segment_id, origin.offset_bytes)
                location = None if found == location else found
        raise FileNotFoundError(f"packed blob {blob_id.hex()} does not exist")

    def open_cached(self, blob_id: BlobId) -> PackedBlobReader | None:
        """See `Blobs.open_cached`."""
        location = _origin_location(blob_id)
        segment = self._files.acquire_open(location.segment_id)
        if segment is None:
            relocations = self.relocations.cached_map(location.segment_id)
            moved = None if relocations is None else relocations.get(location.offset_bytes)
            if moved is None or (segment := self._files.acquire_open(moved.segment_id)) is None:
                return None
            location = moved
        try:
            data = segment.file.read_cached_at(location.offset_bytes, RECORD_ALIGNMENT_BYTES)
            if data is not None:
                return PackedBlobReader(
                    self._files, segment, location.offset_bytes, blob_id, bytes(data)
                )
        except CorruptionError, FileNotFoundError, OSError:
            pass  # `open` will hit the same error and raise it.
        self._files.release(segment)
        return None

    def _open_at(self, blob_id: BlobId, location: RecordLocation) -> PackedBlobReader:
        segment = self._files.acquire(location.segment_id)
        try:
            data = segment.file.read_at(location.offset_bytes, RECORD_ALIGNMENT_BYTES)
            reader = PackedBlobReader(self._files, segment, location.offset_bytes, blob_id, data)
            if reader.data_end_bytes > location.offset_bytes + len(data):
                name = f"{segment.path}@{location.offset_bytes}"
                require_whole(reader.data_end_bytes, segment.file.size_bytes(), name)
        except BaseException:
            self._files.release(segment)
            raise
        return reader

    def delete(self, blob_id: BlobId) -> None:
        """Deletes a blob by writing a tombstone.

        The tombstone is not synced, because a blob that reappears after a power failure is still
        unreferenced.

        The compactor may be moving the record in another process. The compactor updates the map and
        then checks for a tombstone, while this method writes the tombstone and then checks the map.
        At least one side therefore sees the other's change and deletes the copy.
        """
        origin = _origin_location(blob_id)
        location = origin
        cached = self.relocations.cached_map(origin.segment_id)
        if cached is not None and (moved := cached.get(origin.offset_bytes)) is not None:
            self.write_tombstone(blob_id, origin)
            location = moved
        for _ in range(_MOVES_MAX):
            self.write_tombstone(blob_id, location)
            found = self.relocations.find_uncached(origin.segment_id, origin.offset_bytes)
            if found is None or found == location:
                return
            location = found

    def write_tombstone(self, blob_id: BlobId, location: RecordLocation) -> None:
        """Writes a tombstone to a record, even if the record is damaged.

        Does nothing if the segment no longer exists.
        """
        path = self.directory.segment_path(location.segment_id)
        try:
            file = self.disk.open(path, writable=True)
        except FileNotFoundError:
            return
        try:
            found = read_record_header(file, location.segment_id, location.offset_bytes, path)
            is_other_blob = found is not None and found.header and found.header.blob_id != blob_id
            if is_other_blob:
                return
            if found is not None and found.is_deleted:
                self.summaries.record_repeated_deletion(location.segment_id, location.offset_bytes)
                return
            before_ms = 0
            with suppress(FileNotFoundError):  # The compactor has just removed the segment.
                before_ms = self.disk.modified_ms(path)
            # Also rewrite the magic number, which may be damaged.
            file.write_at(location.offset_bytes, [RECORD_MAGIC, TOMBSTONE])
            self.summaries.record_deletion(location.segment_id, location.offset_bytes, before_ms)
        finally:
            file.close()

    def current_location(self, blob_id: BlobId) -> RecordLocation:
        """Returns the location of a blob's record, whether or not the record exists."""
        origin = _origin_location(blob_id)
        relocations = self.relocations.find_uncached(origin.segment_id, origin.offset_bytes)
        return origin if relocations is None else relocations

    def list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        """See `Blobs.list_ids`. `after` may be an id of any kind."""
        return self._pager.page(after, limit)

    def walk_ids(self, after: BlobId | None) -> Iterator[ListedBlob]:
        """Yields the blobs whose IDs are greater than `after`, in order."""
        prefix = bytes([BlobKind.PACKED, self.device_number])
        start = bytes(SEGMENT_ID_SIZE_BYTES)
        if after is not None and after >= prefix:
            if not after.startswith(prefix):
                return
            start = after[len(prefix) : len(prefix) + SEGMENT_ID_SIZE_BYTES]
        for segment_id in self.directory.origin_segment_ids(start):
            for listed in self.blobs_originating_in(segment_id):
                if after is None or listed[0] > after:
                    yield listed

    def list_groups(self, groups: Sequence[int]) -> Iterator[list[BlobId]]:
        """Yields the blob IDs in each given placement group."""
        segments: dict[int, list[bytes]] = {}
        for segment_id in self.directory.origin_segment_ids(bytes(SEGMENT_ID_SIZE_BYTES)):
            segments.setdefault(group_of_token(segment_id), []).append(segment_id)
        for group in groups:
            yield [
                each
                for origin_segment in segments.get(group, ())
                for each, _ in self.blobs_originating_in(origin_segment)
            ]

    def blobs_originating_in(self, segment_id: bytes) -> list[ListedBlob]:
        """Returns the existing blobs that were first written to a segment, in ID order.

        Blobs that have since moved are included. The map is read after the segment, so no blob is
        missed if the segment is compacted at the same time.
        """
        prefix = packed_id_prefix(self.device_number, segment_id)
        read = self.summaries.live_records if self.lists_from_summaries else self._records.scan
        found = {
            offset: listed
            for offset, listed in read(segment_id).items()
            if listed[0].startswith(prefix)
        }
        try:
            destinations = self.relocations.load(segment_id).by_destination()
        except (CorruptionError, UnknownFormatError) as error:
            # The moved blobs cannot be located, but all other blobs are still listed.
            _logger.warning("%s", error)
            destinations = {}
        for destination, offsets in destinations.items():
            find = self._record_finder(destination, offsets.values())
            for origin_offset, offset in offsets.items():
                listed = find(offset)
                units = (origin_offset // RECORD_ALIGNMENT_BYTES).to_bytes(4, "big")
                if listed is not None and listed[0].startswith(prefix + units):
                    found[origin_offset] = listed
                else:
                    found.pop(origin_offset, None)
        return [found[offset] for offset in sorted(found)]

    def _record_finder(
        self, segment_id: bytes, offsets: Collection[int]
    ) -> Callable[[int], ListedBlob | None]:
        """Returns a function that finds the live record at one of the offsets of a segment."""
        uses_summary = self.lists_from_summaries and len(offsets) >= _SUMMARY_LOOKUPS_MIN
        summary = self.summaries.load(segment_id) if uses_summary else None
        return self._records.read_at(segment_id, offsets).get if summary is None else summary.find

    def salvage(self, blob_id: BlobId) -> bytes:
        """Returns a packed blob in the format of a blob file, even if its data is damaged.

        See `rucket.store.blobs.files.blob_file_format`. If the record header is unreadable, returns
        the raw bytes between the neighbouring records.

        Raises:
            FileNotFoundError: The blob does not exist.
            DeviceError: The blob cannot be read, or its location is unknown.
        """
        try:
            location = self.current_location(blob_id)
        except CorruptionError as error:
            raise DeviceError(
                f"cannot read the location of blob {blob_id.hex()}: {error}"
            ) from error
        segment = self._files.acquire(location.segment_id)
        try:
            return self._salvage(segment, location, blob_id)
        finally:
            self._files.release(segment)

    def _salvage(self, segment: SharedSegment, location: RecordLocation, blob_id: BlobId) -> bytes:
        file, offset = segment.file, location.offset_bytes
        found = read_record_header(file, location.segment_id, offset, segment.path)
        if found is not None and found.is_deleted:
            raise DeletedError(f"{segment.path}@{offset}")
        header = None if found is None else found.header
        if header is None or header.blob_id != blob_id:
            end = offset + record_size_bytes(BLOB_SIZE_BYTES_MAX, BLOCK_SIZE_BYTES)
            following = walk_segment(
                file, location.segment_id, segment.path, offset + RECORD_ALIGNMENT_BYTES
            )
            for record in following:
                if record.header is not None or record.offset_bytes >= end:
                    end = min(end, record.offset_bytes)
                    break
            return file.read_at(offset, end - offset)
        data = file.read_at(offset + header.size_bytes, header.data_size_bytes)
        return data + encode_tail(blob_id, header.data_size_bytes, list(header.checks))


def _origin_location(blob_id: BlobId) -> RecordLocation:
    origin = blob_origin(blob_id)
    assert isinstance(origin, PackedOrigin)
    return RecordLocation(origin.device_number, origin.segment_id, origin.offset_bytes)


class PackedBlobWriter(BlobWriter):
    """Implements the `BlobWriter` port for a packed blob."""

    def __init__(
        self,
        segments: SegmentWriter,
        clock: Clock,
        device_number: int,
        size_bytes: int,
        deferred_sync: DeferredSync | None = None,
    ) -> None:
        self._deferred_sync = deferred_sync
        self._segments = segments
        self._clock = clock
        self._device_number = device_number
        self._size_bytes = size_bytes
        self._checksums = BlockChecksums(BLOCK_SIZE_BYTES)
        self._reservation: Reservation | None = None
        self._has_header = self._is_finished = False

    @property
    @override
    def blob_id(self) -> BlobId | None:
        return None if self._reservation is None else self._id_at(self._reservation)

    @override
    def reserve(self) -> BlobId:
        return self._id_at(self._ensure_reservation())

    @override
    def write(self, data: Buffer) -> None:
        view = memoryview(data)
        offset = self._checksums.size_bytes
        assert offset + len(view) <= self._size_bytes, "the blob is larger than its announced size"
        self._checksums.update(view)
        reservation = self._ensure_reservation()
        if len(view) == self._size_bytes:
            self._has_header = True
            reservation.write_at(0, [self._header(reservation), view])
        else:
            reservation.write_at(self._header_size_bytes() + offset, [view])

    @override
    def finish(self) -> BlobId:
        assert self._checksums.size_bytes == self._size_bytes, (
            "the blob is smaller than its announced size"
        )
        reservation = self._ensure_reservation()
        if not self._has_header:
            self._has_header = True
            reservation.write_at(0, [self._header(reservation)])
        if self._deferred_sync is None:
            reservation.sync()
            reservation.release()
        else:
            self._deferred_sync.add_reservation(reservation, self._size_bytes)
        self._is_finished = True
        return self._id_at(reservation)

    @override
    def abort(self) -> None:
        """Abandons the blob and leaves any written data as dead space."""
        reservation = self._reservation
        # A deferred sync may be pending.
        if reservation is None or reservation.is_released or self._is_finished:
            return
        try:
            if self._has_header:
                # Without its tombstone, the record is an orphan, which garbage collection removes.
                with suppress(StorageFullError):
                    reservation.write_at(TOMBSTONE_OFFSET_BYTES, [TOMBSTONE])
        finally:
            reservation.release()

    def _ensure_reservation(self) -> Reservation:
        if self._reservation is None:
            self._reservation = self._segments.reserve(
                record_size_bytes(self._size_bytes, BLOCK_SIZE_BYTES)
            )
        return self._reservation

    def _header_size_bytes(self) -> int:
        return header_size_bytes(-(-self._size_bytes // BLOCK_SIZE_BYTES))

    def _header(self, reservation: Reservation) -> bytes:
        header = RecordHeader(
            self._id_at(reservation),
            self._checksums.size_bytes,
            BLOCK_SIZE_BYTES,
            self._clock.wall_ms(),
            tuple(self._checksums.all()),
        )
        return encode_record_header(header, reservation.segment_id, reservation.offset_bytes)

    def _id_at(self, reservation: Reservation) -> BlobId:
        return packed_blob_id(
            PackedOrigin(self._device_number, reservation.segment_id, reservation.offset_bytes)
        )
