"""Rows of the index in a backup, cut where their keys say, and named by their content.

So a row that changes gives one chunk another name, and its neighbours stay the same, so that the
next backup finds them there.

::

    rows/SHA256     zlib of a frame of rows (`rucket.store.checkpoints.checkpoint_format`), chained
                    to nothing; the name is the SHA-256 of the frame
"""

from __future__ import annotations

import hashlib
import zlib
from typing import TYPE_CHECKING, Final

from rucket.model.crc32c import crc32c
from rucket.model.errors import CorruptionError
from rucket.ports.index import Table
from rucket.store.backups.manifest import RowChunk
from rucket.store.checkpoints.checkpoint_format import (
    FRAME_HEADER_SIZE_BYTES,
    decode_frame_header,
    decode_rows,
    encode_frame,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rucket.ports.backup_target import BackupTarget
    from rucket.store.checkpoints.checkpoint_format import TableRow

ROWS: Final = "rows"

_LEFT_OUT: Final = frozenset(
    {
        Table.META,
        Table.UPLOADS,
        Table.PARTS,
        Table.COMPLETED_UPLOADS,
        Table.GARBAGE,
        Table.OUTCOMES,
        Table.LEFTOVERS,
        Table.REGION_NODES,
        Table.STREAMS,
    }
)
"""Tables that backups leave out: a store's own state, and work under way."""

_SIZE_BYTES_MIN: Final = 1024 * 1024
_SIZE_BYTES_MAX: Final = 4 * 1024 * 1024
_FRAME_SIZE_BYTES_MAX: Final = 256 * 1024 * 1024
_CUT_ONE_IN: Final = 64


def cut_rows(batches: Iterable[list[TableRow]]) -> Iterator[list[TableRow]]:
    """Rows that belong into a backup, in chunks of one table each."""
    rows: list[TableRow] = []
    size_bytes = 0
    for batch in batches:
        for row in batch:
            if row[0] in _LEFT_OUT:
                continue
            if rows and (
                row[0] is not rows[0][0]
                or size_bytes >= _SIZE_BYTES_MAX
                or (size_bytes >= _SIZE_BYTES_MIN and crc32c(row[1]) % _CUT_ONE_IN == 0)
            ):
                yield rows
                rows, size_bytes = [], 0
            rows.append(row)
            size_bytes += len(row[1]) + len(row[2]) + len(row[3])
    if rows:
        yield rows


def describe_chunk(rows: list[TableRow]) -> RowChunk:
    """The entry of a chunk in the manifest."""
    frame, _ = encode_frame(rows, 0)
    return RowChunk(int(rows[0][0]), hashlib.sha256(frame).hexdigest(), len(rows))


def encode_chunk(rows: list[TableRow]) -> bytes:
    """The content of a chunk's file."""
    frame, _ = encode_frame(rows, 0)
    return zlib.compress(frame, 1)


def read_chunk(target: BackupTarget, chunk: RowChunk) -> list[TableRow]:
    """The rows of a chunk.

    Raises:
        CorruptionError: they aren't what was written, or are missing.
        UnknownFormatError: a newer Rucket wrote them.
    """
    name = f"{ROWS}/{chunk.digest}"
    frame = read_frame(target, chunk)
    header = decode_frame_header(frame[:FRAME_HEADER_SIZE_BYTES], name)
    if header is None:
        raise CorruptionError(name, "it holds no rows")
    return decode_rows(header, frame[FRAME_HEADER_SIZE_BYTES:], name)


def read_frame(target: BackupTarget, chunk: RowChunk) -> bytes:
    """Reads a chunk and verifies its digest, without decoding its rows.

    Raises:
        CorruptionError: the chunk is damaged or missing.
    """
    name = f"{ROWS}/{chunk.digest}"
    try:
        data = target.read(name)
    except FileNotFoundError as error:
        raise CorruptionError(name, "it is missing") from error
    unpacker = zlib.decompressobj()
    try:
        frame = unpacker.decompress(data, _FRAME_SIZE_BYTES_MAX)
    except zlib.error as error:
        raise CorruptionError(name, str(error)) from error
    if hashlib.sha256(frame).hexdigest() != chunk.digest:
        raise CorruptionError(name, "its content doesn't fit its name")
    return frame
