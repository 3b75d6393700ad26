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
from rucket.store.blobs.blob_ids import PackedOrigin, birth_of
from rucket.store.blobs.packed.moved_map_format import Place
from rucket.store.blobs.packed.segment_walk import walk_segment
from rucket.store.blobs.verified_blocks import VerifiedBlocks

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from rucket.ports.disk import File
    from rucket.store.blobs.packed.segment_format import RecordHeader

    FindMap = Callable[[bytes], Mapping[int, Place]]


@dataclass(frozen=True, slots=True)
class KnownRecord:
    """A record with a readable header."""

    place: Place
    birth: PackedOrigin
    header: RecordHeader

    def blocks(self, file: File, path: str) -> VerifiedBlocks:
        """Returns a blocking reader that verifies the record's data."""
        header, offset_bytes = self.header, self.place.offset_bytes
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
        live: Records that must be kept.
        lost: Records that have no map entry although their original segment is gone.
        dead_arrivals: Original locations of the records that were moved here and then deleted.
        deleted_and_moved: Original locations of deleted records whose map entry points elsewhere.
            The compactor was killed before it could delete those copies.
        deleted: Offsets of the records that have a tombstone.
        arrival_count: Number of records, live or dead, that a map points to.
        buried_count: Number of tombstones on records with unreadable headers.
        damages: Descriptions of unreadable headers that have no tombstone.
    """

    size_bytes: int
    live: list[KnownRecord] = field(default_factory=list)
    lost: list[KnownRecord] = field(default_factory=list)
    dead_arrivals: list[PackedOrigin] = field(default_factory=list)
    deleted_and_moved: list[PackedOrigin] = field(default_factory=list)
    deleted: set[int] = field(default_factory=set)
    arrival_count: int = 0
    buried_count: int = 0
    damages: list[str] = field(default_factory=list)

    @property
    def live_size_bytes(self) -> int:
        """The space that the live records occupy."""
        return sum(record.header.record_size_bytes for record in self.live)

    def missing(
        self,
        segment_id: bytes,
        moved: Mapping[int, Place],
        named_blobs: Iterable[bytes],
        moved_here_count: int,
        is_elsewhere: Callable[[BlobId], bool] = lambda _: False,
    ) -> str:
        """Returns a description of any expected records that are missing, or an empty string.

        Args:
            named_blobs: The referenced IDs among the blobs first written to this segment.
            moved_here_count: Number of map entries that point into this segment.
            is_elsewhere: Returns whether another device has a blob.
        """
        there = {
            each.birth.offset_bytes for each in self.live if each.birth.segment_id == segment_id
        }
        for blob_id in named_blobs:
            birth = birth_of(blob_id)
            if not isinstance(birth, PackedOrigin):
                continue  # The ID only resembles a packed ID.
            at = birth.offset_bytes
            is_known = at in there or at in self.deleted or at in moved
            if not is_known and not is_elsewhere(BlobId(blob_id)):
                return f"the record of the referenced blob {blob_id.hex()} is unreadable"
        missing = moved_here_count - self.arrival_count
        if missing > self.buried_count:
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
        own_map = self.find_map(segment_id)
        for found in walk_segment(file, segment_id, path):
            if found.is_deleted:
                contents.deleted.add(found.offset_bytes)
            if found.header is not None:
                place = Place(self.device_number, segment_id, found.offset_bytes)
                self._classify(contents, place, found.header, own_map)
            elif found.is_deleted:
                contents.buried_count += 1
            else:
                contents.damages.append(found.damage)
            yield

    def _classify(
        self,
        contents: SegmentContents,
        place: Place,
        header: RecordHeader,
        own_map: Mapping[int, Place],
    ) -> None:
        birth = birth_of(header.blob_id)
        if not isinstance(birth, PackedOrigin):
            contents.damages.append(
                f"the record at offset {place.offset_bytes} does not have a valid packed blob ID"
            )
            return
        record = KnownRecord(place, birth, header)
        is_born_here = (birth.segment_id, birth.offset_bytes) == (
            place.segment_id,
            place.offset_bytes,
        )
        whole_map = own_map if is_born_here else self.find_map(birth.segment_id)
        moved_to = whole_map.get(birth.offset_bytes)
        if moved_to == place:
            contents.arrival_count += 1
        if header.is_deleted:
            if moved_to == place:
                contents.dead_arrivals.append(birth)
            elif moved_to is not None:
                contents.deleted_and_moved.append(birth)
        elif moved_to == place or (is_born_here and moved_to is None):
            contents.live.append(record)
        elif moved_to is None and not self.has_segment(birth.segment_id):
            contents.lost.append(record)
