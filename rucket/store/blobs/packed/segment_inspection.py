"""Inspects packed blobs and segments and reports all damage. All calls block."""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES
from rucket.store.blobs.packed.segment_contents import SegmentContents, SegmentSurvey
from rucket.store.blobs.packed.segment_format import decode_segment_header
from rucket.store.blobs.packed.segment_walk import read_record_header, walk_segment

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from rucket.model.names import BlobId
    from rucket.ports.disk import File
    from rucket.store.blobs.packed.packed_blobs import PackedBlobs
    from rucket.store.blobs.packed.relocation_map_format import RecordLocation
    from rucket.store.blobs.packed.segment_format import RecordHeader
    from rucket.store.blobs.packed.segment_walk import FoundRecord


@dataclass(slots=True)
class RecordInspection:
    """The result of inspecting a packed blob.

    Attributes:
        header: The record header, or None if it is unreadable.
        data_offset_bytes: Offset of the data in the segment, or 0 if unknown.
        damage: Description of any damage outside the data blocks, or an empty string.
        damaged_blocks: Numbers of the blocks with a checksum mismatch.
    """

    path: str
    offset_bytes: int
    header: RecordHeader | None = None
    data_offset_bytes: int = 0
    damage: str = ""
    damaged_blocks: list[int] = field(default_factory=list)

    @property
    def is_intact(self) -> bool:
        """Whether the record is intact."""
        return not self.damage and not self.damaged_blocks


def inspect_packed_blob(packed: PackedBlobs, blob_id: BlobId) -> RecordInspection:
    """Reads a whole packed blob, even a deleted blob, and records any damage.

    Raises:
        FileNotFoundError: The segment no longer exists.
        CorruptionError: The relocation map for the blob is corrupt.
        DeviceError: The blob cannot be read.
    """
    location = packed.current_location(blob_id)
    path = packed.directory.segment_path(location.segment_id)
    inspection = RecordInspection(path, location.offset_bytes)
    with closing(packed.disk.open(path)) as file:
        found = read_record_header(file, location.segment_id, location.offset_bytes, path)
        if found is None:
            inspection.damage = "no record starts at this offset"
        elif found.header is None:
            inspection.damage = found.damage
        elif found.header.blob_id != blob_id:
            inspection.damage = f"the record contains blob {found.header.blob_id.hex()}"
        else:
            inspection.header = found.header
            inspection.data_offset_bytes = location.offset_bytes + found.header.size_bytes
            inspection.damaged_blocks = damaged_blocks(file, found.header, location.offset_bytes)
    return inspection


def damaged_blocks(file: File, header: RecordHeader, offset_bytes: int) -> list[int]:
    """Verifies a record's checksums, and returns the numbers of the damaged blocks."""
    found = []
    for number, checksum in enumerate(header.checks):
        start = number * header.block_size_bytes
        size_bytes = min(header.block_size_bytes, header.data_size_bytes - start)
        if crc32c(file.read_at(offset_bytes + header.size_bytes + start, size_bytes)) != checksum:
            found.append(number)
    return found


def segment_records(packed: PackedBlobs, segment_id: bytes) -> Iterator[FoundRecord]:
    """Yields the records of a segment, in order.

    Raises:
        FileNotFoundError: The segment does not exist.
        DeviceError: The segment cannot be read.
    """
    path = packed.directory.segment_path(segment_id)
    with closing(packed.disk.open(path)) as file:
        yield from walk_segment(file, segment_id, path)


@dataclass(slots=True)
class SegmentsCheck:
    """The result of checking all segments and relocation maps of a device.

    Attributes:
        lost: IDs of the blobs that exist but have no map entry, keyed by original segment.
        problems: Pairs of a file name and a description of the damage.
        unreadable_count: Number of unreadable record headers. A crash can leave such headers.
    """

    segment_count: int = 0
    live_bytes: int = 0
    dead_bytes: int = 0
    lost: dict[bytes, list[bytes]] = field(default_factory=dict)
    problems: list[tuple[str, str]] = field(default_factory=list)
    unreadable_count: int = 0


def check_all_segments(packed: PackedBlobs, progress: Callable[[int, int], None]) -> SegmentsCheck:
    """Checks every record header and every relocation map, without reading data blocks.

    Raises:
        DeviceError: A file cannot be read.
    """
    check = SegmentsCheck()
    segment_ids = list(packed.directory.segment_ids())
    known = frozenset(segment_ids)
    damaged: Counter[bytes] = Counter()

    def find_map(segment_id: bytes) -> Mapping[int, RecordLocation]:
        try:
            return packed.relocations.get_map(segment_id)
        except (CorruptionError, UnknownFormatError) as error:
            if not damaged[segment_id]:
                check.problems.append((f"map of segment {segment_id.hex()}", str(error)))
            damaged[segment_id] += 1
            return {}

    for segment_id in packed.directory.relocation_map_ids():
        find_map(segment_id)
    survey = SegmentSurvey(packed.device_number, find_map, known.__contains__)
    for done, segment_id in enumerate(segment_ids, start=1):
        _check_segment(packed, survey, segment_id, check)
        progress(done, len(segment_ids))
    return check


def _check_segment(
    packed: PackedBlobs, survey: SegmentSurvey, segment_id: bytes, check: SegmentsCheck
) -> None:
    path = packed.directory.segment_path(segment_id)
    with closing(packed.disk.open(path)) as file:
        contents = SegmentContents(file.size_bytes())
        for _ in survey.survey(file, segment_id, path, contents):
            pass
        check.segment_count += 1
        check.live_bytes += contents.live_size_bytes
        check.dead_bytes += contents.size_bytes - contents.live_size_bytes
        check.unreadable_count += len(contents.damage_reports)
        for record in contents.lost:
            check.lost.setdefault(record.origin.segment_id, []).append(record.header.blob_id)
        try:
            header = decode_segment_header(file.read_at(0, RECORD_ALIGNMENT_BYTES), path)
        except (CorruptionError, UnknownFormatError) as error:
            if contents.live:  # A power failure may leave a segment without header and records.
                check.problems.append((f"segment {segment_id.hex()}", str(error)))
        else:
            if (header.device_number, header.segment_id) != (packed.device_number, segment_id):
                check.problems.append(
                    (path, f"the header identifies the file as segment {header.segment_id.hex()}")
                )
