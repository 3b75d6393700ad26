"""Iterates over the records of a segment, skipping damage. All calls block.

A record may start at any multiple of 4 KiB. After a header with a valid checksum, the scan
continues at the end of that record. Otherwise, the scan continues at the next 4 KiB boundary, so a
damaged header hides only its own record. Space that has never been written is skipped.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES
from rucket.store.blobs.packed.segment_format import (
    RECORD_MAGIC,
    SEGMENT_HEADER_SIZE_BYTES,
    NoRecordError,
    decode_record_header,
    has_tombstone,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.store.blobs.bad_sectors import RecordFile
    from rucket.store.blobs.packed.segment_format import RecordHeader

_GAP_READ_BYTES: Final = 256 * 1024


@dataclass(frozen=True, slots=True)
class FoundRecord:
    """A record found by a scan.

    Attributes:
        header: The record header, or None if it is unreadable.
        damage: The reason why the header is unreadable, or an empty string.
        is_deleted: Whether the record has a tombstone, even if its header is unreadable.
    """

    offset_bytes: int
    header: RecordHeader | None
    damage: str = ""
    is_deleted: bool = False


def walk_segment(
    file: RecordFile, segment_id: bytes, path: str, start: int = SEGMENT_HEADER_SIZE_BYTES
) -> Iterator[FoundRecord]:
    """Yields the records from offset `start`, which must be aligned to a record boundary.

    Raises:
        DeviceError: The segment cannot be read.
    """
    size_bytes = file.size_bytes()
    offset = start
    written: list[tuple[int, int]] | None = None
    while offset < size_bytes:
        found = read_record_header(file, segment_id, offset, path)
        if found is None:
            if written is None:
                # Queried only once, because read-ahead makes preallocated space look like data.
                written = file.data_ranges(offset, size_bytes)
            offset = _next_candidate(file, offset + RECORD_ALIGNMENT_BYTES, written, size_bytes)
            continue
        yield found
        if found.header is None:
            offset += RECORD_ALIGNMENT_BYTES
        else:
            offset += found.header.record_size_bytes


def read_record_header(
    file: RecordFile, segment_id: bytes, offset_bytes: int, path: str
) -> FoundRecord | None:
    """Reads the record header at an offset. Returns None if no record starts there."""
    data = file.read_at(offset_bytes, RECORD_ALIGNMENT_BYTES)
    try:
        header = decode_record_header(data, segment_id, offset_bytes, f"{path}@{offset_bytes}")
    except NoRecordError:
        return None
    except (CorruptionError, UnknownFormatError) as error:
        return FoundRecord(offset_bytes, None, str(error), has_tombstone(data))
    return FoundRecord(offset_bytes, header, is_deleted=header.is_deleted)


def _next_candidate(
    file: RecordFile, offset: int, written: list[tuple[int, int]], size_bytes: int
) -> int:
    """Returns the next aligned offset that has a record's magic number, or the end of the file."""
    for first, end in written:
        offset = max(offset, first - first % RECORD_ALIGNMENT_BYTES)
        for read_offset in range(offset, end, _GAP_READ_BYTES):
            data = file.read_at(read_offset, min(_GAP_READ_BYTES, end - read_offset))
            for start in range(0, len(data), RECORD_ALIGNMENT_BYTES):
                if data.startswith(RECORD_MAGIC, start):
                    return read_offset + start
    return size_bytes
