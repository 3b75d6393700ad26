"""Binary format of the write-ahead log (WAL). This module does not read the clock or perform I/O.

The WAL is a sequence of segments, which are fixed-size files that start out filled with zeros. A
segment contains a header followed by frames. Each frame starts at a multiple of `BLOCK_SIZE_BYTES`,
so writing a frame never touches a sector of an acknowledged frame. A frame is a batch of records
that takes a single write and a single sync. All numbers are little-endian.

    segment header   magic "RKTWALSG", format_version u16, zero u16, segment_number u32,
                     first_sequence_number u64, salt u64, previous_end u64, previous_chain u32,
                     crc u32 over the preceding bytes
    frame            magic "RKFR", payload_size u32, record_count u32, chain u32,
                     first_sequence_number u64, synced_sequence_number u64,
                     crc u32 over (salt, the preceding header fields, payload), zero u32,
                     payload, zeros up to the next block
    record           size u32 (of the remaining fields), type u8 (1: command), hlc u64, command

- `chain` is the CRC of the previous frame, or of the segment header for the first frame. It fixes
  the order of the frames.
- `previous_end` and `previous_chain` identify the end and last frame of the previous segment. Any
  later bytes in that segment are a torn tail that recovery has discarded.
- `salt` is unique to each segment, so stale data from an older file is never mistaken for a frame.
- `synced_sequence_number` is the last record known to be durable when the frame was written.
  Recovery uses this watermark to distinguish a torn tail from corruption
  (`rucket.store.wal.recovery`).

The `format_version` of a segment determines the layout of its frames, so a newer format starts in a
new segment. A frame with a valid checksum was written completely. Unknown content in such a frame,
such as a new record type, comes from a newer version of Rucket and is never treated as the end of
the WAL.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.formats import unknown_format
from rucket.ports.log import LogEntry

if TYPE_CHECKING:
    from collections.abc import Sequence

WAL_FORMAT_VERSION = 1
_KNOWN_FORMAT_VERSIONS = range(1, WAL_FORMAT_VERSION + 1)
BLOCK_SIZE_BYTES = 4096

_SEGMENT_MAGIC = b"RKTWALSG"
_SEGMENT_HEADER = struct.Struct("<8sHHIQQQI")
_FRAME_MAGIC = b"RKFR"
_FRAME_HEADER = struct.Struct("<4sIIIQQ")
_CRC = struct.Struct("<I")
_FRAME_CHECKSUM = struct.Struct("<II")
_SALT = struct.Struct("<Q")
_RECORD = struct.Struct("<IBQ")
_RECORD_COMMAND = 1

FRAME_HEADER_SIZE_BYTES = _FRAME_HEADER.size + _FRAME_CHECKSUM.size
_RECORD_PREFIX_SIZE_BYTES = _RECORD.size - _CRC.size


def round_up_to_block(size_bytes: int) -> int:
    """Rounds `size_bytes` up to a whole number of blocks."""
    return -(-size_bytes // BLOCK_SIZE_BYTES) * BLOCK_SIZE_BYTES


@dataclass(frozen=True, slots=True)
class SegmentHeader:
    """The first block of a segment."""

    segment_number: int
    first_sequence_number: int
    salt: int
    previous_end: int
    previous_chain: int
    format_version: int = WAL_FORMAT_VERSION

    def encode(self) -> bytes:
        """Encodes the header, padded to a full block."""
        packed = _SEGMENT_HEADER.pack(
            _SEGMENT_MAGIC,
            self.format_version,
            0,
            self.segment_number,
            self.first_sequence_number,
            self.salt,
            self.previous_end,
            self.previous_chain,
        )
        return (packed + _CRC.pack(crc32c(packed))).ljust(BLOCK_SIZE_BYTES, b"\0")

    @property
    def chain(self) -> int:
        """The CRC to which the first frame of the segment is chained."""
        return crc32c(self.encode()[: _SEGMENT_HEADER.size])


def decode_segment_header(block: bytes, name: str) -> SegmentHeader:
    """Decodes the header in the first block of the segment `name`.

    Raises:
        UnknownFormatError: The format version is too new or too old.
        CorruptionError: The header is corrupt.
    """
    if len(block) < _SEGMENT_HEADER.size + _CRC.size or not block.startswith(_SEGMENT_MAGIC):
        raise CorruptionError(name, "the log segment header is missing")
    _, format_version, _, number, first, salt, end, chain = _SEGMENT_HEADER.unpack_from(block)
    (crc,) = _CRC.unpack_from(block, _SEGMENT_HEADER.size)
    if crc != crc32c(block[: _SEGMENT_HEADER.size]):
        raise CorruptionError(name, "checksum mismatch in the log segment header")
    if format_version not in _KNOWN_FORMAT_VERSIONS:
        raise unknown_format(name, format_version, _KNOWN_FORMAT_VERSIONS)
    return SegmentHeader(number, first, salt, end, chain, format_version)


class CheckedFrame(NamedTuple):
    """A frame whose checksum has been verified, but whose records have not been decoded yet."""

    first_sequence_number: int
    last_sequence_number: int
    synced_sequence_number: int
    chain: int
    crc: int
    size_bytes: int
    payload: memoryview

    def decode(self) -> Frame:
        """Decodes the records of the frame.

        Raises:
            UnknownFormatError: A record was written by a newer version of Rucket.
            CorruptionError: The record boundaries are invalid.
        """
        first = self.first_sequence_number
        entries = _decode_records(self.payload, first)
        if entries is None or first + len(entries) - 1 != self.last_sequence_number or not entries:
            detail = f"the frame of record {first} is complete, but its records cannot be parsed"
            raise CorruptionError("the write-ahead log", detail)
        return Frame(
            first, self.synced_sequence_number, self.chain, self.crc, self.size_bytes, entries
        )


@dataclass(frozen=True, slots=True)
class Frame:
    """A decoded batch of records."""

    first_sequence_number: int
    synced_sequence_number: int
    chain: int
    crc: int
    size_bytes: int
    entries: tuple[LogEntry, ...]

    @property
    def last_sequence_number(self) -> int:
        """The sequence number of the last record in the frame."""
        return self.first_sequence_number + len(self.entries) - 1


def encode_frame(
    entries: Sequence[LogEntry], chain: int, synced_sequence_number: int, salt: int
) -> tuple[bytes, int]:
    """Encodes a non-empty list of consecutive entries as a frame, padded to whole blocks.

    Returns the bytes and the CRC to which the next frame is chained.
    """
    chunks = []
    for entry in entries:
        size = _RECORD_PREFIX_SIZE_BYTES + len(entry.payload)
        chunks.append(_RECORD.pack(size, _RECORD_COMMAND, entry.hlc))
        chunks.append(entry.payload)
    payload = b"".join(chunks)
    header = _FRAME_HEADER.pack(
        _FRAME_MAGIC,
        len(payload),
        len(entries),
        chain,
        entries[0].sequence_number,
        synced_sequence_number,
    )
    crc = crc32c(payload, crc32c(header, crc32c(_SALT.pack(salt))))
    frame = b"".join((header, _FRAME_CHECKSUM.pack(crc, 0), payload))
    return frame.ljust(round_up_to_block(len(frame)), b"\0"), crc


def frame_size_bytes(payloads: Sequence[bytes]) -> int:
    """Returns the size of the frame that `encode_frame` would produce for these payloads."""
    records = sum(_RECORD.size + len(payload) for payload in payloads)
    return round_up_to_block(FRAME_HEADER_SIZE_BYTES + records)


def frame_size_at(data: memoryview) -> int:
    """Returns the padded size of the frame at the start of `data`, or 0 if there is no frame."""
    magic, payload_size, *_ = _FRAME_HEADER.unpack_from(data)
    return round_up_to_block(FRAME_HEADER_SIZE_BYTES + payload_size) if magic == _FRAME_MAGIC else 0


def check_frame(segment: memoryview, offset: int, salt: int) -> CheckedFrame | None:
    """Returns the frame at `offset` in a segment, or None if there is no intact frame."""
    start = offset + FRAME_HEADER_SIZE_BYTES
    if start > len(segment):
        return None
    magic, payload_size, record_count, chain, first, synced = _FRAME_HEADER.unpack_from(
        segment, offset
    )
    if magic != _FRAME_MAGIC or start + payload_size > len(segment):
        return None
    checksum_offset = offset + _FRAME_HEADER.size
    crc, reserved = _FRAME_CHECKSUM.unpack_from(segment, checksum_offset)
    payload = segment[start : start + payload_size]
    header_crc = crc32c(segment[offset:checksum_offset], crc32c(_SALT.pack(salt)))
    if reserved or crc != crc32c(payload, header_crc):
        return None
    size_bytes = round_up_to_block(FRAME_HEADER_SIZE_BYTES + payload_size)
    return CheckedFrame(first, first + record_count - 1, synced, chain, crc, size_bytes, payload)


def decode_frame(segment: memoryview, offset: int, salt: int) -> Frame | None:
    """Like `check_frame`, but also decodes the records.

    Raises:
        UnknownFormatError, CorruptionError: See `CheckedFrame.decode`.
    """
    checked = check_frame(segment, offset, salt)
    return None if checked is None else checked.decode()


def find_frame(segment: bytes, offset: int) -> int:
    """Returns the offset of the next possible frame at or after `offset`, or -1 if none exists."""
    while (found := segment.find(_FRAME_MAGIC, offset)) >= 0:
        if found % BLOCK_SIZE_BYTES == 0:
            return found
        offset = found + 1
    return -1


def _decode_records(payload: memoryview, first: int) -> tuple[LogEntry, ...] | None:
    entries: list[LogEntry] = []
    offset = 0
    while offset < len(payload):
        if offset + _RECORD.size > len(payload):
            return None
        size, kind, hlc = _RECORD.unpack_from(payload, offset)
        end = offset + _CRC.size + size
        if kind != _RECORD_COMMAND:
            description = f"record {first + len(entries)} of the log"
            raise UnknownFormatError(description, kind, _RECORD_COMMAND, "type")
        if size < _RECORD_PREFIX_SIZE_BYTES or end > len(payload):
            return None
        command = bytes(payload[offset + _RECORD.size : end])
        entries.append(LogEntry(first + len(entries), hlc, command))
        offset = end
    return tuple(entries)
