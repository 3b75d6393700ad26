"""Fixed-size records of unsigned 64-bit integers. Each record ends with a CRC32C."""

from __future__ import annotations

import struct
from contextlib import closing
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.crc32c import crc32c

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.disk import Disk, File

_CRC: Final = struct.Struct("<I")


class RecordFormat:
    """Encodes and decodes records that have `field_count` integers."""

    def __init__(self, field_count: int) -> None:
        self._fields = struct.Struct(f"<{field_count}Q")
        self.size_bytes = self._fields.size + _CRC.size

    def encode(self, numbers: Sequence[int]) -> bytes:
        """Encodes one record."""
        fields = self._fields.pack(*numbers)
        return fields + _CRC.pack(crc32c(fields))

    def decode(self, data: bytes) -> list[tuple[int, ...]]:
        """Decodes consecutive records, and skips those that are unwritten, torn or damaged."""
        records = []
        for start in range(0, len(data) - self.size_bytes + 1, self.size_bytes):
            fields = data[start : start + self._fields.size]
            if _CRC.unpack_from(data, start + self._fields.size)[0] == crc32c(fields):
                records.append(self._fields.unpack(fields))
        return records

    def read(self, disk: Disk, path: str, count_max: int) -> list[tuple[int, ...]]:
        """Returns the intact records at the start of a file. This call blocks.

        The result is empty if the file is missing.
        """
        try:
            with closing(disk.open(path)) as file:
                size_bytes = min(file.size_bytes(), count_max * self.size_bytes)
                return self.decode(file.read_at(0, size_bytes))
        except FileNotFoundError:
            return []


def open_for_writing(disk: Disk, directory: str, name: str) -> File:
    """Opens a file, and creates the file and its directory if necessary. This call blocks."""
    path = f"{directory}/{name}"
    try:
        return disk.open(path, writable=True)
    except FileNotFoundError:
        disk.make_directory(directory)
        return disk.create(path)
