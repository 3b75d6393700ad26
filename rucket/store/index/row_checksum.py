"""The checksum appended to every value and attachment in the index. No I/O.

A damaged page could make intact data appear in the wrong place. The checksum therefore covers not
only the data, but also the table, the key, the key's length, and whether the data is a value or an
attachment. An attachment's checksum also covers the checksum of its value. This binds the
attachment to a specific version of a row, wherever the attachment is stored.
"""

from __future__ import annotations

import struct
from contextlib import suppress
from typing import Final

from rucket.model.encoding.crc32c import continue_crc32c, crc32c
from rucket.model.errors import CorruptRowError
from rucket.ports.index import Row, Table

_CRC: Final = struct.Struct("<I")
CHECKSUM_SIZE_BYTES: Final = _CRC.size
_VALUE_SEEDS: Final = {table: crc32c(bytes([table, 0])) for table in Table}
# Twice the longest object key, because each zero byte is escaped as two bytes.
_KEY_SIZE_BYTES_MAX: Final = 4096

# The CRC of any data followed by its own CRC is a constant. With the key length mixed in, there is
# one constant per length, so a single pass over a row verifies its checksum.
_RESIDUES: Final = [crc32c(_CRC.pack(size_bytes)) for size_bytes in range(_KEY_SIZE_BYTES_MAX)]
_ATTACHMENT_SEEDS: Final = {table: crc32c(bytes([table, 1])) for table in Table}


def value_with_checksum(table: Table, key: bytes, content: bytes) -> bytes:
    """Returns the stored form of a value, with its checksum appended."""
    return content + _CRC.pack(continue_crc32c(key + content, _VALUE_SEEDS[table]) ^ len(key))


def attachment_with_checksum(
    table: Table, key: bytes, stored_value: bytes, content: bytes
) -> bytes:
    """Returns the stored form of an attachment, bound to the row's `stored_value`."""
    seed = continue_crc32c(key + stored_value[-_CRC.size :], _ATTACHMENT_SEEDS[table])
    return content + _CRC.pack(continue_crc32c(content, seed) ^ len(key))


def verified_value(table: Table, key: bytes, stored: bytes) -> bytes:
    """Verifies the value stored at `key` and returns it without the checksum.

    If SQLite's own structures are damaged, `key` and `stored` may have any type.

    Raises:
        CorruptRowError: The row is corrupt.
    """
    seed = _VALUE_SEEDS[table]
    try:
        if continue_crc32c(key + stored, seed) == _RESIDUES[len(key)]:
            return stored[:-CHECKSUM_SIZE_BYTES]
    except TypeError, IndexError:
        pass  # `_verified` identifies the fault.
    return _verified(table, key, b"", stored, seed)


def verified_values(table: Table, rows: list[Row]) -> list[Row]:
    """Verifies the checksums of many rows, and returns the rows without the checksums.

    This is faster than calling `verified_value` for each row, because the per-row work runs in C.
    """
    seed = _VALUE_SEEDS[table]
    with suppress(TypeError, IndexError):
        intact = [
            (key, stored[:-CHECKSUM_SIZE_BYTES])
            for key, stored in rows
            if continue_crc32c(key + stored, seed) == _RESIDUES[len(key)]
        ]
        if len(intact) == len(rows):
            return intact
    # The slow path identifies the corrupt row.
    return [(key, verified_value(table, key, stored)) for key, stored in rows]


def verified_attachment(table: Table, key: bytes, stored_value: bytes, stored: bytes) -> bytes:
    """Verifies an attachment and returns it without the checksum.

    The row's value must already be verified.
    """
    binding = stored_value[-_CRC.size :]
    return _verified(table, key, binding, stored, _ATTACHMENT_SEEDS[table])


def missing_attachment(table: Table, key: bytes) -> CorruptRowError:
    """Returns the error for a row whose separately stored attachment is missing."""
    return _corrupt_row(table, key, "refers to a missing attachment")


def _verified(table: Table, key: bytes, binding: bytes, stored: bytes, seed: int) -> bytes:
    try:
        if continue_crc32c(key + binding + stored, seed) == _RESIDUES[len(key)]:
            return stored[: -_CRC.size]
    except TypeError, IndexError:
        pass  # The data is not bytes, or the key is too long. The slow path decides.
    try:
        content = stored[: -_CRC.size]
        checksum = crc32c(content, crc32c(key + binding, seed)) ^ len(key)
        matches = _CRC.unpack_from(stored, len(content))[0] == checksum
    except TypeError, struct.error:
        raise _corrupt_row(table, key, "is malformed") from None
    if not matches or not isinstance(key, bytes):
        raise _corrupt_row(table, key, "has a checksum mismatch")
    return content


def _corrupt_row(table: Table, key: object, detail: str) -> CorruptRowError:
    known = key if isinstance(key, bytes) else b""
    return CorruptRowError(table.name, known, f"the row with key {key!r} {detail}")
