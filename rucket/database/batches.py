"""The encoding of a batch's log entries and of its changes to the small tables. No I/O.

::

    format_version (u8), MessagePack, CRC32C (u32) of the preceding bytes
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeVar

import msgspec

from rucket.model.crc32c import crc32c
from rucket.model.errors import CorruptionError
from rucket.model.formats import unknown_format
from rucket.model.records import UNDECODABLE
from rucket.ports.database import DATABASE_FORMAT_VERSION, Batch, StoredRow
from rucket.ports.index import SMALL_TABLES
from rucket.ports.log import LogEntry

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

T = TypeVar("T")

Changes = dict[bytes, StoredRow | None]
"""Changed rows by stored key. None stands for a deletion."""

_ENTRIES: Final = msgspec.msgpack.Decoder(tuple[int, list[tuple[int, bytes]]])
_CHANGES: Final = msgspec.msgpack.Decoder(tuple[int, Changes])


def encode_batch(entries: Sequence[LogEntry], rows: Mapping[bytes, StoredRow | None]) -> Batch:
    """Encodes consecutive entries, and the changed rows that belong to small tables."""
    first, last = entries[0].sequence_number, entries[-1].sequence_number
    logged = [(entry.hlc, entry.payload) for entry in entries]
    copied = {key: row for key, row in rows.items() if key[0] in SMALL_TABLES}
    return Batch(first, last, _encode(first, logged), _encode(first, copied))


def decode_entries(batch: Batch) -> list[LogEntry]:
    """Returns the entries of a batch.

    Raises:
        CorruptionError, UnknownFormatError: The batch is corrupt or has an unknown format.
    """
    logged = _decode(batch.first, batch.entries, _ENTRIES)
    return [LogEntry(number, *entry) for number, entry in enumerate(logged, batch.first)]


def decode_changes(batch: Batch) -> Changes:
    """Returns a batch's changes to the small tables. Raises like `decode_entries`."""
    return _decode(batch.first, batch.changes, _CHANGES)


def _encode(first: int, content: object) -> bytes:
    data = DATABASE_FORMAT_VERSION.to_bytes() + msgspec.msgpack.encode((first, content))
    return data + crc32c(data).to_bytes(4)


def _decode(first: int, stored: bytes, decoder: msgspec.msgpack.Decoder[tuple[int, T]]) -> T:
    subject, data = f"log record {first} in the metadata database", stored[:-4]
    if not data or crc32c(data) != int.from_bytes(stored[-4:]):
        raise CorruptionError(subject, "checksum mismatch")
    if data[0] != DATABASE_FORMAT_VERSION:
        raise unknown_format(subject, data[0], [DATABASE_FORMAT_VERSION])
    try:
        number, content = decoder.decode(data[1:])
    except UNDECODABLE as error:
        raise CorruptionError(subject, str(error)) from error
    if number != first:
        raise CorruptionError(subject, f"the content belongs to record {number}")
    return content
