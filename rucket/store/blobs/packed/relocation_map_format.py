"""Binary format of a relocation map. This module performs no I/O.

    magic "RKTMOVED", format_version u16, zero u16, ID of the original segment (6 bytes),
    zero u16, entry count u32
    entries    original offset u32, then the current location: device number u8, zero u8,
               segment ID (6 bytes), offset u32. Sorted by original offset.
    crc u32    over all preceding bytes

All numbers are little-endian. Offsets are in units of 4,096 bytes.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.crc32c import crc32c
from rucket.model.errors import CorruptionError
from rucket.model.formats import unknown_format
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES

if TYPE_CHECKING:
    from collections.abc import Mapping

RELOCATION_MAP_FORMAT_VERSION: Final = 1

_MAGIC: Final = b"RKTMOVED"
_HEADER: Final = struct.Struct("<8sHH6sHI")
_ENTRY: Final = struct.Struct("<IBB6sI")
_CRC: Final = struct.Struct("<I")


class RecordLocation(msgspec.Struct, frozen=True):
    """The location of a record.

    This class is a msgspec Struct for speed, because every read creates an instance.
    """

    device_number: int
    segment_id: bytes
    offset_bytes: int


def encode_relocation_map(segment_id: bytes, locations: Mapping[int, RecordLocation]) -> bytes:
    """Encodes a relocation map file.

    Args:
        segment_id: The segment to which the records were first written.
        locations: The current location of each record, keyed by original byte offset.
    """
    chunks = [_HEADER.pack(_MAGIC, RELOCATION_MAP_FORMAT_VERSION, 0, segment_id, 0, len(locations))]
    chunks += [
        _ENTRY.pack(
            origin_offset // RECORD_ALIGNMENT_BYTES,
            location.device_number,
            0,
            location.segment_id,
            location.offset_bytes // RECORD_ALIGNMENT_BYTES,
        )
        for origin_offset, location in sorted(locations.items())
    ]
    data = b"".join(chunks)
    return data + _CRC.pack(crc32c(data))


def decode_relocation_map(data: bytes, segment_id: bytes, name: str) -> dict[int, RecordLocation]:
    """Decodes the current locations of a segment's records, keyed and sorted by original offset.

    Raises:
        UnknownFormatError: The map was written by a newer version of Rucket.
        CorruptionError: The map is corrupt or belongs to another segment.
    """
    if len(data) < _HEADER.size + _CRC.size or not data.startswith(_MAGIC):
        raise CorruptionError(name, "the file is not a relocation map")
    content = memoryview(data)[: -_CRC.size]
    if _CRC.unpack_from(data, len(content))[0] != crc32c(content):
        raise CorruptionError(name, "checksum mismatch in the relocation map")
    _, format_version, _, origin_segment, _, count = _HEADER.unpack_from(data)
    if format_version != RELOCATION_MAP_FORMAT_VERSION:
        raise unknown_format(name, format_version, [RELOCATION_MAP_FORMAT_VERSION])
    if origin_segment != segment_id or len(content) != _HEADER.size + count * _ENTRY.size:
        raise CorruptionError(name, "the relocation map is truncated or belongs to another segment")
    return {
        origin_offset * RECORD_ALIGNMENT_BYTES: RecordLocation(
            device_number, moved_to, offset_units * RECORD_ALIGNMENT_BYTES
        )
        for origin_offset, device_number, _, moved_to, offset_units in _ENTRY.iter_unpack(
            content[_HEADER.size :]
        )
    }
