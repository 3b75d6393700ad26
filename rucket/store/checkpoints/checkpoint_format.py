r"""Binary format of a checkpoint, which contains all index rows at a given WAL position. No I/O.

The format is independent of the storage engine, so any engine can be loaded from a checkpoint. Two
indexes have the same content if and only if their checkpoints are byte-identical. All numbers are
little-endian.

    header    magic "RKTCKPT\0", format_version u16, zero u16, zero u32, position u64, hlc u64,
              crc u32 over the preceding bytes
    frame     magic "RKCF", payload_size u32, row_count u32, chain u32,
              crc u32 over (preceding header fields, payload), payload
    row       table u8, key_size u32, value_size u32, attachment_size u32, key, value, attachment
    trailer   magic "RKCE", chain u32, frame_count u64, row_count u64,
              crc u32 over the preceding bytes

Rows are sorted by (table, key). `chain` is the CRC of the previous frame, or of the header for the
first frame. The chain detects frames that are missing, duplicated or from another checkpoint.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.formats import unknown_format
from rucket.ports.index import Table

if TYPE_CHECKING:
    from collections.abc import Sequence

CHECKPOINT_FORMAT_VERSION: Final = 1

_HEADER_MAGIC: Final = b"RKTCKPT\0"
_HEADER: Final = struct.Struct("<8sHHIQQ")
_FRAME_MAGIC: Final = b"RKCF"
_FRAME: Final = struct.Struct("<4sIII")
_ROW: Final = struct.Struct("<BIII")
_TRAILER_MAGIC: Final = b"RKCE"
_TRAILER: Final = struct.Struct("<4sIQQ")
_CRC: Final = struct.Struct("<I")

HEADER_SIZE_BYTES: Final = _HEADER.size + _CRC.size
FRAME_HEADER_SIZE_BYTES: Final = _FRAME.size + _CRC.size
TRAILER_SIZE_BYTES: Final = _TRAILER.size + _CRC.size

TableRow = tuple[Table, bytes, bytes, bytes]
"""A row as (table, key, value, attachment). The attachment is empty if the row has none."""


@dataclass(frozen=True, slots=True)
class CheckpointHeader:
    """The header of a checkpoint.

    Attributes:
        position: Sequence number of the newest WAL record that the rows reflect.
    """

    position: int
    hlc: int

    def encode(self) -> bytes:
        """Encodes the header."""
        packed = _HEADER.pack(
            _HEADER_MAGIC, CHECKPOINT_FORMAT_VERSION, 0, 0, self.position, self.hlc
        )
        return packed + _CRC.pack(crc32c(packed))


@dataclass(frozen=True, slots=True)
class FrameHeader:
    """The header of a frame."""

    payload_size_bytes: int
    row_count: int
    chain: int
    crc: int
    header_crc: int


@dataclass(frozen=True, slots=True)
class Trailer:
    """The trailer that ends a complete checkpoint."""

    chain: int
    frame_count: int
    row_count: int

    def encode(self) -> bytes:
        """Encodes the trailer."""
        packed = _TRAILER.pack(_TRAILER_MAGIC, self.chain, self.frame_count, self.row_count)
        return packed + _CRC.pack(crc32c(packed))


def decode_header(data: bytes, name: str) -> CheckpointHeader:
    """Decodes the header at the start of the checkpoint `name`.

    Raises:
        UnknownFormatError: The checkpoint was written by a newer version of Rucket.
        CorruptionError: The header is corrupt.
    """
    if len(data) < HEADER_SIZE_BYTES or not data.startswith(_HEADER_MAGIC):
        raise CorruptionError(name, "the checkpoint header is missing")
    _, format_version, _, _, position, hlc = _HEADER.unpack_from(data)
    if _CRC.unpack_from(data, _HEADER.size)[0] != crc32c(data[: _HEADER.size]):
        raise CorruptionError(name, "checksum mismatch in the checkpoint header")
    if format_version != CHECKPOINT_FORMAT_VERSION:
        raise unknown_format(name, format_version, [CHECKPOINT_FORMAT_VERSION])
    return CheckpointHeader(position, hlc)


def header_chain(header: CheckpointHeader) -> int:
    """Returns the CRC to which the first frame is chained."""
    return crc32c(header.encode()[: _HEADER.size])


def encode_frame(rows: Sequence[TableRow], chain: int) -> tuple[bytes, int]:
    """Encodes a frame. Returns the bytes and the CRC to which the next frame is chained."""
    chunks: list[bytes] = []
    for table, key, value, attachment in rows:
        chunks += (_ROW.pack(table, len(key), len(value), len(attachment)), key, value, attachment)
    payload = b"".join(chunks)
    header = _FRAME.pack(_FRAME_MAGIC, len(payload), len(rows), chain)
    crc = crc32c(payload, crc32c(header))
    return b"".join((header, _CRC.pack(crc), payload)), crc


def decode_frame_header(data: bytes, name: str) -> FrameHeader | None:
    """Decodes a frame header. Returns None if `data` starts with the trailer instead.

    Raises:
        CorruptionError: The data is neither a frame header nor the trailer.
    """
    if data.startswith(_TRAILER_MAGIC):
        return None
    if len(data) < FRAME_HEADER_SIZE_BYTES or not data.startswith(_FRAME_MAGIC):
        raise CorruptionError(name, "a checkpoint frame header is missing or damaged")
    _, size_bytes, row_count, chain = _FRAME.unpack_from(data)
    (crc,) = _CRC.unpack_from(data, _FRAME.size)
    return FrameHeader(size_bytes, row_count, chain, crc, crc32c(data[: _FRAME.size]))


def decode_rows(header: FrameHeader, payload: bytes, name: str) -> list[TableRow]:
    """Decodes the rows of a frame.

    Raises:
        UnknownFormatError: A row belongs to a table from a newer version of Rucket.
        CorruptionError: The frame is corrupt.
    """
    if crc32c(payload, header.header_crc) != header.crc:
        raise CorruptionError(name, "checksum mismatch in a frame")
    rows: list[TableRow] = []
    offset = 0
    try:
        while offset < len(payload):
            table, key_size, value_size, attachment_size = _ROW.unpack_from(payload, offset)
            key_start = offset + _ROW.size
            value_start = key_start + key_size
            attachment_start = value_start + value_size
            offset = attachment_start + attachment_size
            if table > max(Table):
                raise UnknownFormatError(name, table, max(Table), "table")
            rows.append(
                (
                    Table(table),
                    payload[key_start:value_start],
                    payload[value_start:attachment_start],
                    payload[attachment_start:offset],
                )
            )
    except (struct.error, ValueError) as error:
        raise CorruptionError(
            name, f"the rows in a checkpoint frame cannot be decoded: {error}"
        ) from error
    if offset != len(payload) or len(rows) != header.row_count:
        raise CorruptionError(name, "the rows in a checkpoint frame do not match the frame header")
    return rows


def decode_trailer(data: bytes, name: str) -> Trailer:
    """Decodes the trailer.

    Raises:
        CorruptionError: The trailer is corrupt.
    """
    if len(data) != TRAILER_SIZE_BYTES or not data.startswith(_TRAILER_MAGIC):
        raise CorruptionError(name, "the checkpoint trailer is missing")
    _, chain, frame_count, row_count = _TRAILER.unpack_from(data)
    if _CRC.unpack_from(data, _TRAILER.size)[0] != crc32c(data[: _TRAILER.size]):
        raise CorruptionError(name, "checksum mismatch in the checkpoint trailer")
    return Trailer(chain, frame_count, row_count)
