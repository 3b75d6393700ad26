"""Classifies the records of a segment as live, dead or lost. All calls block.

::

    record       original segment  entry in the map       state
    tombstone    -                 -                      dead, as is any mapped copy
    original     -                 none                   live
    original     -                 present                dead (a copy is live)
    moved here   -                 this location          live
    moved here   exists            elsewhere, or none     dead (a crash left the copy unmapped)
    moved here   removed           elsewhere              dead (superseded by a later move)
    moved here   removed           none                   lost (the map was lost, or the record
                                                          is no longer needed)
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket.model.names import BlobId
from rucket.store.blobs.blob_ids import PackedOrigin, blob_origin
from rucket.store.blobs.packed.relocation_map_format import RecordLocation
from rucket.store.blobs.packed.segment_walk import walk_segment
from rucket.store.blobs.read_ahead import ReadAheadFile
from rucket.store.blobs.summaries.summary_format import ScannedRecord
from rucket.store.blobs.verified_blocks import VerifiedBlocks

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from rucket.ports.disk import File
    from rucket.store.blobs.listing import ListedBlob
    from rucket.store.blobs.packed.segment_format import RecordHeader

    FindMap = Callable[[bytes], Mapping[int, RecordLocation]]


@dataclass(frozen=True, slots=True)
class ReadableRecord:
    """A record with a readable header."""

    location: RecordLocation
    origin: PackedOrigin
    header: RecordHeader

    def blocks(self, file: File, path: str) -> VerifiedBlocks:
        """Returns a blocking reader that verifies the record's data."""
        header, offset_bytes = self.header, self.location.offset_bytes
        return VerifiedBlocks(
            file,
            offset_bytes + header.size_bytes,
            header.data_size_bytes,
            header.block_size_bytes,
            header.checks,
            f"{path}@{offset_bytes}",
        )


@dataclass(slots=True)
class SegmentContents:
    """The result of scanning a segment.

    Attributes:
        undeleted: Records that have a readable header and no tombstone.
        live: Records that must be kept.
        lost: Records that have no map entry although their original segment is gone.
        deleted_relocated: Original locations of the records that were moved here and then deleted.
        deleted_and_moved: Original locations of deleted records whose map entry points elsewhere.
            The compactor copied these records, but was killed before it could delete the copies.
        deleted: Offsets of the records that have a tombstone.
        relocated_count: Number of records, live or dead, that a map points to.
        damaged_tombstone_count: Number of tombstones on records with unreadable headers.
        damage_reports: Descriptions of unreadable headers that have no tombstone.
    """

    size_bytes: int
    undeleted: list[ScannedRecord] = field(default_factory=list)
    live: list[ReadableRecord] = field(default_factory=list)
    lost: list[ReadableRecord] = field(default_factory=list)
    deleted_relocated: list[PackedOrigin] = field(default_factory=list)
    deleted_and_moved: list[PackedOrigin] = field(default_factory=list)
    deleted: set[int] = field(default_factory=set)
    relocated_count: int = 0
    damaged_tombstone_count: int = 0
    damage_reports: list[str] = field(default_factory=list)

    @property
    def live_size_bytes(self) -> int:
        """The space that the live records occupy."""
        return sum(record.header.record_size_bytes for record in self.live)

    def describe_missing(
        self,
        segment_id: bytes,
        moved: Mapping[int, RecordLocation],
        referenced_blobs: Iterable[bytes],
        mapped_count: int,
        is_on_other_device: Callable[[BlobId], bool] = lambda _: False,
    ) -> str:
        """Returns a description of any expected records that are missing, or an empty string.

        Args:
            referenced_blobs: IDs of the referenced blobs that were first written to this segment.
            mapped_count: Number of map entries that point into this segment.
            is_on_other_device: Returns whether another device has a blob.
        """
        live_offsets = {
            each.origin.offset_bytes for each in self.live if each.origin.segment_id == segment_id
        }
        for blob_id in referenced_blobs:
            origin = blob_origin(blob_id)
            if not isinstance(origin, PackedOrigin):
                continue  # The ID only resembles a packed ID.
            offset = origin.offset_bytes
            is_known = offset in live_offsets or offset in self.deleted or offset in moved
            if not is_known and not is_on_other_device(BlobId(blob_id)):
                return f"the record of the referenced blob {blob_id.hex()} is unreadable"
        missing = mapped_count - self.relocated_count
        if missing > self.damaged_tombstone_count:
            return f"{missing} records that were moved into this segment are unreadable"
        return ""


@dataclass(frozen=True, slots=True)
class SegmentSurvey:
    """Classifies the records of segments."""

    device_number: int
    find_map: FindMap
    has_segment: Callable[[bytes], bool]

    def survey(
        self, file: File, segment_id: bytes, path: str, contents: SegmentContents
    ) -> Iterator[None]:
        """Scans a segment into `contents`, yielding after each record.

        Raises:
            DeviceError: The segment cannot be read.
        """
        segment_map = self.find_map(segment_id)
        for found in walk_segment(ReadAheadFile(file), segment_id, path):
            if found.is_deleted:
                contents.deleted.add(found.offset_bytes)
            elif found.header is not None:
                contents.undeleted.append(ScannedRecord(found.offset_bytes, found.header))
            if found.header is not None:
                location = RecordLocation(self.device_number, segment_id, found.offset_bytes)
                self._classify(contents, location, found.header, segment_map)
            elif found.is_deleted:
                contents.damaged_tombstone_count += 1
            else:
                contents.damage_reports.append(found.damage)
            yield

    def are_all_live(self, segment_id: bytes, records: Mapping[int, ListedBlob]) -> bool:
        """Returns whether `survey` would classify all of a segment's undeleted records as live."""
        origin_segment, origin_map = segment_id, self.find_map(segment_id)
        for offset_bytes, (blob_id, _) in records.items():
            origin = blob_origin(blob_id)
            if not isinstance(origin, PackedOrigin):
                return False
            if origin.segment_id != origin_segment:
                origin_segment, origin_map = origin.segment_id, self.find_map(origin.segment_id)
            is_original = (origin_segment, origin.offset_bytes) == (segment_id, offset_bytes)
            expected = RecordLocation(self.device_number, segment_id, offset_bytes)
            if origin_map.get(origin.offset_bytes) != (None if is_original else expected):
                return False
        return True

    def _classify(
        self,
        contents: SegmentContents,
        location: RecordLocation,
        header: RecordHeader,
        segment_map: Mapping[int, RecordLocation],
    ) -> None:
        origin = blob_origin(header.blob_id)
        if not isinstance(origin, PackedOrigin):
            contents.damage_reports.append(
                f"the record at offset {location.offset_bytes} does not have a valid packed blob ID"
            )
            return
        record = ReadableRecord(location, origin, header)
        is_original = (origin.segment_id, origin.offset_bytes) == (
            location.segment_id,
            location.offset_bytes,
        )
        origin_map = segment_map if is_original else self.find_map(origin.segment_id)
        moved_to = origin_map.get(origin.offset_bytes)
        if moved_to == location:
            contents.relocated_count += 1
        if header.is_deleted:
            if moved_to == location:
                contents.deleted_relocated.append(origin)
            elif moved_to is not None:
                contents.deleted_and_moved.append(origin)
        elif moved_to == location or (is_original and moved_to is None):
            contents.live.append(record)
        elif moved_to is None and not self.has_segment(origin.segment_id):
            contents.lost.append(record)
