"""Binary format of the summary of a segment or mirror. This module performs no I/O.

    header   magic "RKTSUMRY", format_version u16, six zero bytes, size of the summarized file u64,
             mtime of the summarized file in milliseconds i64
    states   a byte for each 4,096 bytes of the summarized file, which describes the record that
             starts there: 0 unchanged, 0xD7 durably deleted, any other value possibly deleted
    table    four columns, with a value for each record that had no tombstone when the file was
             scanned: offsets u32, sizes u32, written_ms u64, blob IDs (16 bytes). Sorted by offset.
    crc u32  over the file's ID, the header without the mtime, and the table

All numbers are little-endian. Offsets and sizes of records are in units of 4,096 bytes. The CRC
excludes the mtime and the states, so a deletion can update them in place.
"""

from __future__ import annotations

import struct
from bisect import bisect_left
from itertools import compress
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError
from rucket.model.names import ID_SIZE_BYTES, BlobId
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES
from rucket.store.blobs.little_endian import encode_numbers, numbers_in

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.store.blobs.listing import ListedBlob

SUMMARY_FORMAT_VERSION: Final = 1
UNCHANGED: Final = b"\0"
POSSIBLY_DELETED: Final = b"\x01"
DELETED: Final = b"\xd7"
MTIME: Final = struct.Struct("<q")

_MAGIC: Final = b"RKTSUMRY"
_FIXED: Final = struct.Struct("<8sH6xQ")
_CRC: Final = struct.Struct("<I")
_ID: Final = struct.Struct(f"{ID_SIZE_BYTES}s")
_ROW_SIZE_BYTES: Final = 4 + 4 + 8 + ID_SIZE_BYTES
_IS_LIVE: Final = bytes(state != DELETED[0] for state in range(256))
_IS_UNCERTAIN: Final = bytes(state not in UNCHANGED + DELETED for state in range(256))

MTIME_OFFSET_BYTES: Final = _FIXED.size
HEADER_SIZE_BYTES: Final = MTIME_OFFSET_BYTES + MTIME.size


class SummarizedHeader(Protocol):
    """The fields of a record header that a summary needs."""

    @property
    def blob_id(self) -> bytes:
        """The ID of the blob."""
        ...

    @property
    def written_ms(self) -> int:
        """The time at which the record was written."""
        ...

    @property
    def record_size_bytes(self) -> int:
        """The size of the whole record."""
        ...

    def data_end_bytes(self, offset_bytes: int) -> int:
        """Returns the offset in the file at which the data ends, given the record's offset."""
        ...


class ScannedRecord(NamedTuple):
    """A record without a tombstone."""

    offset_bytes: int
    header: SummarizedHeader


def state_offset_bytes(record_offset_bytes: int) -> int:
    """Returns the position of a record's state in the summary."""
    return HEADER_SIZE_BYTES + record_offset_bytes // RECORD_ALIGNMENT_BYTES


def table_offset_bytes(file_size_bytes: int) -> int:
    """Returns the position of the table in the summary of a file with the given size."""
    return state_offset_bytes(file_size_bytes + RECORD_ALIGNMENT_BYTES - 1)


def encode_head(file_size_bytes: int, modified_ms: int) -> bytes:
    """Encodes the header, followed by the states of a file in which nothing has changed."""
    header = _FIXED.pack(_MAGIC, SUMMARY_FORMAT_VERSION, file_size_bytes) + MTIME.pack(modified_ms)
    return header.ljust(table_offset_bytes(file_size_bytes), b"\0")


def decode_header(data: bytes, name: str) -> tuple[int, int]:
    """Returns the size and the mtime of the summarized file.

    Raises:
        CorruptionError: The header is corrupt, or has an unknown format.
    """
    if len(data) < HEADER_SIZE_BYTES:
        raise CorruptionError(name, "the summary is truncated")
    magic, format_version, file_size_bytes = _FIXED.unpack_from(data)
    if magic != _MAGIC or format_version != SUMMARY_FORMAT_VERSION:
        raise CorruptionError(name, "the file is not a summary in a known format")
    return file_size_bytes, MTIME.unpack_from(data, MTIME_OFFSET_BYTES)[0]


def encode_table(file_id: bytes, file_size_bytes: int, records: Sequence[ScannedRecord]) -> bytes:
    """Encodes the table and the CRC, for records that are sorted by offset."""
    unit = RECORD_ALIGNMENT_BYTES
    table = b"".join(
        (
            encode_numbers((each.offset_bytes // unit for each in records), "I"),
            encode_numbers((each.header.record_size_bytes // unit for each in records), "I"),
            encode_numbers((each.header.written_ms for each in records), "Q"),
            *(each.header.blob_id for each in records),
        )
    )
    fixed = _FIXED.pack(_MAGIC, SUMMARY_FORMAT_VERSION, file_size_bytes)
    return table + _CRC.pack(crc32c(table, crc32c(file_id + fixed)))


class Summary:
    """A decoded summary. A record counts as live unless its state is `DELETED`.

    Attributes:
        newly_deleted: The offsets passed to `mark_deleted`.

    Raises:
        CorruptionError: The summary is corrupt or incomplete, or belongs to another file.
    """

    def __init__(self, data: bytes, file_id: bytes, name: str) -> None:
        self.file_size_bytes, self.modified_ms = decode_header(data, name)
        self.newly_deleted: list[int] = []
        start, end = table_offset_bytes(self.file_size_bytes), len(data) - _CRC.size
        count, rest = divmod(end - start, _ROW_SIZE_BYTES)
        if count < 0 or rest:
            raise CorruptionError(name, "the summary is truncated")
        table = memoryview(data)[start:end]
        if _CRC.unpack_from(data, end)[0] != crc32c(table, crc32c(file_id + data[: _FIXED.size])):
            raise CorruptionError(name, "checksum mismatch in the summary")
        self._states = data[HEADER_SIZE_BYTES:start]
        self._is_live = bytearray(self._states.translate(_IS_LIVE))
        self._offsets = numbers_in(table[: 4 * count], "I")
        self._sizes = numbers_in(table[4 * count : 8 * count], "I")
        self._written_ms = numbers_in(table[8 * count : 16 * count], "Q")
        self._ids = bytes(table[16 * count :])
        if max(self._offsets, default=-1) >= len(self._states):
            raise CorruptionError(name, "the summary lists a record beyond the end of the file")

    def possibly_deleted(self) -> list[int]:
        """Returns the offsets of the records whose state only their header can tell."""
        is_uncertain = self._states.translate(_IS_UNCERTAIN)
        if 1 not in is_uncertain:
            return []
        units = compress(self._offsets, map(is_uncertain.__getitem__, self._offsets))
        return [each * RECORD_ALIGNMENT_BYTES for each in units]

    def mark_deleted(self, offset_bytes: int) -> None:
        """Treats a record as deleted from now on."""
        self._is_live[offset_bytes // RECORD_ALIGNMENT_BYTES] = False
        self.newly_deleted.append(offset_bytes)

    @property
    def live_bytes(self) -> int:
        """The space that the live records occupy."""
        return sum(compress(self._sizes, self._live_rows())) * RECORD_ALIGNMENT_BYTES

    def live_records(self) -> dict[int, ListedBlob]:
        """Returns the live records, keyed and sorted by offset."""
        rows = zip(self._offsets, _ID.iter_unpack(self._ids), self._written_ms, strict=True)
        return {
            units * RECORD_ALIGNMENT_BYTES: (blob_id, written_ms)
            for units, (blob_id,), written_ms in compress(rows, self._live_rows())
        }

    def live_ids(self) -> list[BlobId]:
        """Returns the IDs in `live_records`, several times as fast."""
        return [each for (each,) in compress(_ID.iter_unpack(self._ids), self._live_rows())]

    def find(self, offset_bytes: int) -> ListedBlob | None:
        """Returns the live record at an offset, or None."""
        units = offset_bytes // RECORD_ALIGNMENT_BYTES
        row = bisect_left(self._offsets, units)
        if row == len(self._offsets) or self._offsets[row] != units or not self._is_live[units]:
            return None
        start = row * ID_SIZE_BYTES
        return BlobId(self._ids[start : start + ID_SIZE_BYTES]), self._written_ms[row]

    def _live_rows(self) -> Iterator[int]:
        return map(self._is_live.__getitem__, self._offsets)
