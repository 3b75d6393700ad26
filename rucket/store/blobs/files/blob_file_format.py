r"""Binary format of a blob file. This module performs no I/O.

    data             all the bytes of the blob
    checksums        a CRC32C, u32, for each block of `BLOCK_SIZE_BYTES` of the data
    footer           magic "RKTBLOB\\0", format_version u16, zero u16, block_size u32,
                     data_size u64, blob id (16 bytes), crc u32 over the checksums,
                     crc u32 over the footer before it

All numbers are little-endian. The checksums follow the data, so a blob can be written in a single
pass and its data starts at byte 0.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError
from rucket.model.formats import unknown_format

BLOB_FORMAT_VERSION = 1
BLOCK_SIZE_BYTES = 128 * 1024

_MAGIC = b"RKTBLOB\0"
_FOOTER = struct.Struct("<8sHHIQ16sI")
_CRC = struct.Struct("<I")
CHECKSUM_SIZE_BYTES = _CRC.size
FOOTER_SIZE_BYTES = _FOOTER.size + _CRC.size


@dataclass(frozen=True, slots=True)
class Footer:
    """The footer at the end of a blob file."""

    block_size_bytes: int
    data_size_bytes: int
    blob_id: bytes
    checks_crc: int

    @property
    def block_count(self) -> int:
        """The number of data blocks. The last block may be short."""
        return -(-self.data_size_bytes // self.block_size_bytes)

    @property
    def file_size_bytes(self) -> int:
        """The size of the whole file."""
        return self.data_size_bytes + self.block_count * CHECKSUM_SIZE_BYTES + FOOTER_SIZE_BYTES


def encode_tail(blob_id: bytes, data_size_bytes: int, checksums: list[int]) -> bytes:
    """Encodes the block checksums and the footer."""
    table = struct.pack(f"<{len(checksums)}I", *checksums)
    footer = _FOOTER.pack(
        _MAGIC, BLOB_FORMAT_VERSION, 0, BLOCK_SIZE_BYTES, data_size_bytes, blob_id, crc32c(table)
    )
    return table + footer + _CRC.pack(crc32c(footer))


def decode_footer(data: bytes, name: str) -> Footer:
    """Decodes the footer at the end of `data`.

    Raises:
        UnknownFormatError: The file was written by a newer version of Rucket.
        CorruptionError: The footer is corrupt.
    """
    packed = data[-FOOTER_SIZE_BYTES:]
    if len(packed) < FOOTER_SIZE_BYTES or not packed.startswith(_MAGIC):
        raise CorruptionError(name, "the blob footer is missing")
    if _CRC.unpack_from(packed, _FOOTER.size)[0] != crc32c(packed[: _FOOTER.size]):
        raise CorruptionError(name, "checksum mismatch in the blob footer")
    _, format_version, _, block_size, data_size, blob_id, checks_crc = _FOOTER.unpack_from(packed)
    if format_version != BLOB_FORMAT_VERSION:
        raise unknown_format(name, format_version, [BLOB_FORMAT_VERSION])
    if not block_size:
        raise CorruptionError(name, "the blob footer specifies an invalid block size of 0")
    return Footer(block_size, data_size, blob_id, checks_crc)


def decode_checksums(data: bytes, footer: Footer, name: str) -> tuple[int, ...]:
    """Decodes the CRC32C of each block.

    Raises:
        CorruptionError: The checksum table is corrupt.
    """
    if len(data) != footer.block_count * CHECKSUM_SIZE_BYTES or crc32c(data) != footer.checks_crc:
        raise CorruptionError(name, "checksum mismatch in the table of block checksums")
    return struct.unpack(f"<{footer.block_count}I", data)
