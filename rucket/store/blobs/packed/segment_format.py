r"""Binary format of a segment of packed blobs. This module performs no I/O.

    segment header   magic "RKTSEG\0\0", format_version u16, device number u8, zero u8,
                     segment ID (6 bytes), zero u16, crc u32 over the preceding 20 bytes,
                     zeros up to byte 4,096
    records          aligned to 4,096 bytes: header, data, arbitrary padding. Other blocks
                     contain zeros or part of an unfinished record.
    record header    magic "RKTR"
                     tombstone, 8 bytes: zeros, or "\xD7DELETED" if the blob was deleted
                     crc u32 over the segment ID, the record offset (u32) and the fields below
                     format_version u16, zero u16, blob ID (16 bytes), data_size u32,
                     block_size u32, written_ms u64
                     a CRC32C, u32, for each block of the data

All numbers are little-endian. Offsets are in units of 4,096 bytes. The header CRC covers the record
offset and the random segment ID, so object data that resembles a record is never mistaken for a
record. The CRC excludes the tombstone, so the tombstone can be written in place.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import Final

import msgspec

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError
from rucket.model.formats import unknown_format
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES

SEGMENT_FORMAT_VERSION: Final = 1
RECORD_FORMAT_VERSION: Final = 1
SEGMENT_HEADER_SIZE_BYTES: Final = RECORD_ALIGNMENT_BYTES
RECORD_MAGIC: Final = b"RKTR"
TOMBSTONE_OFFSET_BYTES: Final = len(RECORD_MAGIC)
TOMBSTONE: Final = b"\xd7DELETED"

_SEGMENT_MAGIC: Final = b"RKTSEG\0\0"
_SEGMENT: Final = struct.Struct("<8sHBB6sH")
_CRC: Final = struct.Struct("<I")
_PREFIX: Final = struct.Struct("<4s8sI")
_BODY: Final = struct.Struct("<HH16sIIQ")
_SEED: Final = struct.Struct("<6sI")
_BODY_OFFSET: Final = _PREFIX.size
_CHECKSUMS_OFFSET: Final = _BODY_OFFSET + _BODY.size
_CHECKSUM_SIZE_BYTES: Final = 4
_NO_TOMBSTONE: Final = bytes(len(TOMBSTONE))
# A tombstone torn by a power failure is a prefix of the tombstone followed by zeros.
_TOMBSTONES: Final = frozenset(
    TOMBSTONE[:size].ljust(len(TOMBSTONE), b"\0") for size in range(1, len(TOMBSTONE) + 1)
)
_BLOCKS_MAX: Final = (RECORD_ALIGNMENT_BYTES - _CHECKSUMS_OFFSET) // _CHECKSUM_SIZE_BYTES


class NoRecordError(CorruptionError):
    """No record starts at this offset."""


@dataclass(frozen=True, slots=True)
class SegmentHeader:
    """The header of a segment. `segment_id` has 6 bytes."""

    device_number: int
    segment_id: bytes


class RecordHeader(msgspec.Struct, frozen=True):
    """The header of a record. This is a Struct for speed, because every read creates an instance.

    Attributes:
        checks: The CRC32C of each block. The last block may be short.
        is_deleted: Whether the record has a tombstone.
    """

    blob_id: bytes
    data_size_bytes: int
    block_size_bytes: int
    written_ms: int
    checks: tuple[int, ...]
    is_deleted: bool = False

    @property
    def size_bytes(self) -> int:
        """The size of the header, which is also the offset of the data within the record."""
        return header_size_bytes(len(self.checks))

    @property
    def record_size_bytes(self) -> int:
        """The size of the whole record, including padding."""
        return record_size_bytes(self.data_size_bytes, self.block_size_bytes)

    def data_end_bytes(self, offset_bytes: int) -> int:
        """Returns the offset in the file at which the data ends, given the record's offset."""
        return offset_bytes + self.size_bytes + self.data_size_bytes


def require_whole(data_end_bytes: int, file_size_bytes: int, name: str) -> None:
    """Raises `CorruptionError` if a file ends within a record's data.

    The header of such a record is intact, but the record must not count as a replica.
    """
    if data_end_bytes > file_size_bytes:
        raise CorruptionError(
            name,
            f"the file is truncated at {file_size_bytes} bytes, within a record whose data ends at "
            f"{data_end_bytes} bytes",
        )


def header_size_bytes(block_count: int) -> int:
    """Returns the size of a record header."""
    return _CHECKSUMS_OFFSET + block_count * _CHECKSUM_SIZE_BYTES


def record_size_bytes(data_size_bytes: int, block_size_bytes: int) -> int:
    """Returns the size of a record, including header and padding."""
    size_bytes = header_size_bytes(-(-data_size_bytes // block_size_bytes)) + data_size_bytes
    return -(-size_bytes // RECORD_ALIGNMENT_BYTES) * RECORD_ALIGNMENT_BYTES


def encode_segment_header(header: SegmentHeader) -> bytes:
    """Encodes the segment header, without the zero padding that follows it."""
    packed = _SEGMENT.pack(
        _SEGMENT_MAGIC, SEGMENT_FORMAT_VERSION, header.device_number, 0, header.segment_id, 0
    )
    return packed + _CRC.pack(crc32c(packed))


def decode_segment_header(data: bytes, name: str) -> SegmentHeader:
    """Decodes the segment header at the start of `data`.

    Raises:
        UnknownFormatError: The segment was written by a newer version of Rucket.
        CorruptionError: The header is corrupt.
    """
    if len(data) < _SEGMENT.size + _CRC.size or not data.startswith(_SEGMENT_MAGIC):
        raise CorruptionError(name, "the blob segment header is missing")
    if _CRC.unpack_from(data, _SEGMENT.size)[0] != crc32c(data[: _SEGMENT.size]):
        raise CorruptionError(name, "checksum mismatch in the segment header")
    _, format_version, device_number, _, segment_id, _ = _SEGMENT.unpack_from(data)
    if format_version != SEGMENT_FORMAT_VERSION:
        raise unknown_format(name, format_version, [SEGMENT_FORMAT_VERSION])
    return SegmentHeader(device_number, segment_id)


def encode_record_header(header: RecordHeader, segment_id: bytes, offset_bytes: int) -> bytes:
    """Encodes the header of a live record located at `offset_bytes` in a segment."""
    body = _BODY.pack(
        RECORD_FORMAT_VERSION,
        0,
        header.blob_id,
        header.data_size_bytes,
        header.block_size_bytes,
        header.written_ms,
    ) + struct.pack(f"<{len(header.checks)}I", *header.checks)
    crc = crc32c(body, _seed(segment_id, offset_bytes))
    return _PREFIX.pack(RECORD_MAGIC, _NO_TOMBSTONE, crc) + body


def decode_record_header(
    data: bytes, segment_id: bytes, offset_bytes: int, name: str
) -> RecordHeader:
    """Decodes the header of the record at `offset_bytes` in a segment.

    Args:
        data: The first `RECORD_ALIGNMENT_BYTES` bytes of the record, or the whole record if
            shorter.
        segment_id: The ID from the segment's file name.
        offset_bytes: The offset of `data` in the segment.

    Raises:
        NoRecordError: No record starts here, or its first bytes are damaged.
        UnknownFormatError: The record was written by a newer version of Rucket.
        CorruptionError: The header is corrupt.
    """
    if len(data) < _CHECKSUMS_OFFSET or not data.startswith(RECORD_MAGIC):
        raise NoRecordError(name, "no record starts at this offset")
    _, tombstone, crc = _PREFIX.unpack_from(data)
    format_version, _, blob_id, data_size, block_size, written_ms = _BODY.unpack_from(
        data, _BODY_OFFSET
    )
    count = -(-data_size // block_size) if block_size else _BLOCKS_MAX + 1
    end = header_size_bytes(count)
    if count > _BLOCKS_MAX or end > len(data):
        raise CorruptionError(name, "the record header is invalid")
    if crc != crc32c(data[_BODY_OFFSET:end], _seed(segment_id, offset_bytes)):
        raise CorruptionError(name, "checksum mismatch in the record header")
    if format_version != RECORD_FORMAT_VERSION:
        raise unknown_format(name, format_version, [RECORD_FORMAT_VERSION])
    is_deleted = tombstone != _NO_TOMBSTONE
    if is_deleted and tombstone not in _TOMBSTONES:
        raise CorruptionError(name, "the tombstone marker is invalid")
    checksums = struct.unpack_from(f"<{count}I", data, _CHECKSUMS_OFFSET)
    return RecordHeader(blob_id, data_size, block_size, written_ms, checksums, is_deleted)


def has_tombstone(data: bytes) -> bool:
    """Returns whether the record at the start of `data` has a tombstone, even if it is damaged."""
    tombstone = data[TOMBSTONE_OFFSET_BYTES : TOMBSTONE_OFFSET_BYTES + len(TOMBSTONE)]
    return data.startswith(RECORD_MAGIC) and tombstone in _TOMBSTONES


def _seed(segment_id: bytes, offset_bytes: int) -> int:
    return crc32c(_SEED.pack(segment_id, offset_bytes // RECORD_ALIGNMENT_BYTES))
