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
from bisect import bisect_left
from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, override

import msgspec

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError
from rucket.model.formats import unknown_format
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES
from rucket.store.blobs.little_endian import numbers_in

if TYPE_CHECKING:
    from collections.abc import Iterator

RELOCATION_MAP_FORMAT_VERSION: Final = 1

_MAGIC: Final = b"RKTMOVED"
_HEADER: Final = struct.Struct("<8sHH6sHI")
_ENTRY: Final = struct.Struct("<IBB6sI")
_CRC: Final = struct.Struct("<I")
_ENTRY_DESTINATION: Final = struct.Struct("<6x6s4x")
_ENTRY_DEVICE_OFFSET_BYTES: Final = 4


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
    return RelocationMap(data, segment_id, name).to_dict()


class RelocationMap(Mapping[int, RecordLocation]):
    """The current locations of a segment's records, keyed and sorted by original offset.

    The map stays encoded, and a lookup decodes only one entry.

    Raises:
        UnknownFormatError, CorruptionError: See `decode_relocation_map`.
    """

    __slots__ = ("_entries", "_origin_offsets", "data")

    def __init__(self, data: bytes, segment_id: bytes, name: str) -> None:
        if len(data) < _HEADER.size + _CRC.size or not data.startswith(_MAGIC):
            raise CorruptionError(name, "the file is not a relocation map")
        content = memoryview(data)[: -_CRC.size]
        if _CRC.unpack_from(data, len(content))[0] != crc32c(content):
            raise CorruptionError(name, "checksum mismatch in the relocation map")
        _, format_version, _, origin_segment, _, count = _HEADER.unpack_from(data)
        if format_version != RELOCATION_MAP_FORMAT_VERSION:
            raise unknown_format(name, format_version, [RELOCATION_MAP_FORMAT_VERSION])
        if origin_segment != segment_id or len(content) != _HEADER.size + count * _ENTRY.size:
            raise CorruptionError(
                name, "the relocation map is truncated or belongs to another segment"
            )
        self.data = data
        self._entries = content[_HEADER.size :]
        self._origin_offsets = numbers_in(self._entries, "I")[:: _ENTRY.size // 4]

    @override
    def __len__(self) -> int:
        return len(self._origin_offsets)

    @override
    def __iter__(self) -> Iterator[int]:
        return (units * RECORD_ALIGNMENT_BYTES for units in self._origin_offsets)

    @override
    def __getitem__(self, offset_bytes: int) -> RecordLocation:
        start, _ = self.entry_range(offset_bytes)
        _, device_number, _, segment_id, units = _ENTRY.unpack_from(self.data, start)
        return RecordLocation(device_number, segment_id, units * RECORD_ALIGNMENT_BYTES)

    def entry_range(self, offset_bytes: int) -> tuple[int, int]:
        """Returns the start and the end of a record's entry in the file.

        Raises:
            KeyError: The record has no entry.
        """
        units, offsets = offset_bytes // RECORD_ALIGNMENT_BYTES, self._origin_offsets
        row = bisect_left(offsets, units)
        if row == len(offsets) or offsets[row] != units:
            raise KeyError(offset_bytes)
        start = _HEADER.size + row * _ENTRY.size
        return start, start + _ENTRY.size

    def to_dict(self) -> dict[int, RecordLocation]:
        """Decodes all entries."""
        unit = RECORD_ALIGNMENT_BYTES
        return {
            origin * unit: RecordLocation(device_number, segment_id, units * unit)
            for origin, device_number, _, segment_id, units in _ENTRY.iter_unpack(self._entries)
        }

    def by_destination(self) -> dict[bytes, dict[int, int]]:
        """Returns the current offsets by original offset, grouped by current segment."""
        unit = RECORD_ALIGNMENT_BYTES
        found: dict[bytes, dict[int, int]] = {each: {} for each in self.destination_counts()}
        for origin, _, _, segment_id, units in _ENTRY.iter_unpack(self._entries):
            found[segment_id][origin * unit] = units * unit
        return found

    def destination_counts(self) -> dict[bytes, int]:
        """Returns the number of entries that point into each segment."""
        counts = Counter(_ENTRY_DESTINATION.iter_unpack(self._entries))
        return {segment_id: count for (segment_id,), count in counts.items()}

    def is_on_device(self, device_number: int) -> bool:
        """Returns whether all entries point to the given device."""
        first = _HEADER.size + _ENTRY_DEVICE_OFFSET_BYTES
        return self.data[first : -_CRC.size : _ENTRY.size].count(device_number) == len(self)


EMPTY_MAP: Final = RelocationMap(encode_relocation_map(bytes(6), {}), bytes(6), "")
