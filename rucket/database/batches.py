"""The encoding of a batch's log entries and of its changes to the small tables. No I/O.

::

    document        01, MessagePack, CRC32C (u32) of the preceding bytes
    changes         a document
    entries         a document, or:
                    02, size of the outline (u32), outline (a document), other payloads (a document)

Every node follows the log to learn which blobs have been added or collected. The *outline* has all
entries, but only the payloads of such commands, so that inline bodies are not sent to every node.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.encoding.crc32c import crc32c
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import CorruptionError
from rucket.model.formats import unknown_format
from rucket.model.records import UNDECODABLE
from rucket.ports.database import Batch, StoredRow
from rucket.ports.index import SMALL_TABLES
from rucket.ports.log import LogEntry
from rucket.state.commands import ForgetGarbage, MoveExtent, decode_command
from rucket.state.rules.abandoned_blobs import COMMANDS_WITH_NEW_BLOBS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


Changes = dict[bytes, StoredRow | None]
"""Changed rows by stored key. None stands for a deletion."""

_DOCUMENT_FORMAT_VERSION: Final = 1
_OUTLINED: Final = b"\2"
_OUTLINE_START: Final = 5

_PAYLOADS: Final = msgpack_decoder(tuple[int, list[bytes]])
_ENTRIES: Final = msgpack_decoder(tuple[int, list[tuple[int, bytes]]])
_CHANGES: Final = msgpack_decoder(tuple[int, Changes])


def encode_batch(
    entries: Sequence[LogEntry],
    rows: Mapping[bytes, StoredRow | None],
    *,
    with_outline: bool = False,
) -> Batch:
    """Encodes consecutive entries, and the changed rows that belong to small tables."""
    first, last = entries[0].sequence_number, entries[-1].sequence_number
    copied = {key: row for key, row in rows.items() if key[0] in SMALL_TABLES}
    logged = [(entry.hlc, entry.payload) for entry in entries]
    if not with_outline:
        return Batch(first, last, _encode(first, logged), _encode(first, copied))
    listed = [(hlc, payload if _concerns_blobs(payload) else b"") for hlc, payload in logged]
    others = [entry.payload for entry, (_, kept) in zip(entries, listed, strict=True) if not kept]
    outline = _encode(first, listed)
    stored = b"".join((_OUTLINED, len(outline).to_bytes(4), outline, _encode(first, others)))
    return Batch(first, last, stored, _encode(first, copied))


def _concerns_blobs(payload: bytes) -> bool:
    command = decode_command(payload)
    if isinstance(command, ForgetGarbage | MoveExtent):
        return True
    return isinstance(command, COMMANDS_WITH_NEW_BLOBS) and bool(command.content.extents)


def outline_of(entries: bytes) -> bytes:
    """Returns the part of `Batch.entries` that `decode_outline` needs."""
    if not entries.startswith(_OUTLINED):
        return entries
    return entries[: _OUTLINE_START + int.from_bytes(entries[1:_OUTLINE_START])]


def decode_outline(batch: Batch) -> list[LogEntry]:
    """Returns the entries of a batch. An entry that adds or collects no blob may lack its payload.

    Raises:
        CorruptionError, UnknownFormatError: The batch is corrupt or has an unknown format.
    """
    start = _OUTLINE_START if batch.entries.startswith(_OUTLINED) else 0
    logged = _decode(batch.first, outline_of(batch.entries)[start:], _ENTRIES)
    return [LogEntry(number, *entry) for number, entry in enumerate(logged, batch.first)]


def decode_entries(batch: Batch) -> list[LogEntry]:
    """Returns the complete entries of a batch. Raises like `decode_outline`."""
    entries = decode_outline(batch)
    if not batch.entries.startswith(_OUTLINED):
        return entries
    others = _decode(batch.first, batch.entries[len(outline_of(batch.entries)) :], _PAYLOADS)
    if len(others) != sum(not entry.payload for entry in entries):
        subject = f"log record {batch.first} in the metadata database"
        raise CorruptionError(subject, "the commands do not match their outline")
    payloads = iter(others)
    return [LogEntry(it.sequence_number, it.hlc, it.payload or next(payloads)) for it in entries]


def decode_changes(batch: Batch) -> Changes:
    """Returns a batch's changes to the small tables. Raises like `decode_entries`."""
    return _decode(batch.first, batch.changes, _CHANGES)


def _encode(first: int, content: object) -> bytes:
    data = _DOCUMENT_FORMAT_VERSION.to_bytes() + msgspec.msgpack.encode((first, content))
    return data + crc32c(data).to_bytes(4)


def _decode[T](first: int, stored: bytes, decoder: msgspec.msgpack.Decoder[tuple[int, T]]) -> T:
    subject, data = f"log record {first} in the metadata database", stored[:-4]
    if not data or crc32c(data) != int.from_bytes(stored[-4:]):
        raise CorruptionError(subject, "checksum mismatch")
    if data[0] != _DOCUMENT_FORMAT_VERSION:
        raise unknown_format(subject, data[0], [_DOCUMENT_FORMAT_VERSION])
    try:
        number, content = decoder.decode(data[1:])
    except UNDECODABLE as error:
        raise CorruptionError(subject, str(error)) from error
    if number != first:
        raise CorruptionError(subject, f"the content belongs to record {number}")
    return content
