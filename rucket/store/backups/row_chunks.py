"""Content-defined chunking of index rows for backups.

Chunk boundaries depend on the row keys, and chunks are named by their content. A changed row
therefore changes only its own chunk, and the next backup reuses the neighbouring chunks.

::

    rows/SHA256     an unchained, zlib-compressed frame of rows, named by the SHA-256 of the frame
                    (see `rucket.store.checkpoints.checkpoint_format`)
"""

from __future__ import annotations

import hashlib
import zlib
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError
from rucket.ports.index import Table
from rucket.state.access.authorization_epoch import PENDING_GRANT_PREFIX
from rucket.state.regions.restore_notes import REJOIN_STREAM
from rucket.state.rows import JOINED_REGION_NAME, ordered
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

_EXCLUDED_TABLES: Final = frozenset(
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
"""Tables excluded from backups, because they hold store-specific state or work in progress."""

_SIZE_BYTES_MIN: Final = 1024 * 1024
_SIZE_BYTES_MAX: Final = 4 * 1024 * 1024
_FRAME_SIZE_BYTES_MAX: Final = 256 * 1024 * 1024
_BOUNDARY_MODULUS: Final = 64


def split_into_chunks(batches: Iterable[list[TableRow]]) -> Iterator[list[TableRow]]:
    """Yields the rows to back up, in chunks that never span tables."""
    rows: list[TableRow] = []
    size_bytes = 0
    for batch in batches:
        for row in batch:
            if row[0] in _EXCLUDED_TABLES and not _is_needed_by_restore(row):
                continue
            if rows and (
                row[0] is not rows[0][0]
                or size_bytes >= _SIZE_BYTES_MAX
                or (size_bytes >= _SIZE_BYTES_MIN and crc32c(row[1]) % _BOUNDARY_MODULUS == 0)
            ):
                yield rows
                rows, size_bytes = [], 0
            rows.append(row)
            size_bytes += len(row[1]) + len(row[2]) + len(row[3])
    if rows:
        yield rows


def _is_needed_by_restore(row: TableRow) -> bool:
    """Returns whether a row shows that the backed-up store has had peers, or a pending grant."""
    if row[0] is Table.STREAMS:
        return row[1].startswith(ordered(REJOIN_STREAM))
    return row[0] is Table.META and (
        row[1] == JOINED_REGION_NAME or row[1].startswith(PENDING_GRANT_PREFIX)
    )


def describe_chunk(rows: list[TableRow]) -> RowChunk:
    """Returns the manifest entry for a chunk."""
    frame, _ = encode_frame(rows, 0)
    return RowChunk(int(rows[0][0]), hashlib.sha256(frame).hexdigest(), len(rows))


def encode_chunk(rows: list[TableRow]) -> bytes:
    """Encodes the contents of a chunk file."""
    frame, _ = encode_frame(rows, 0)
    return zlib.compress(frame, 1)


def read_chunk(target: BackupTarget, chunk: RowChunk) -> list[TableRow]:
    """Reads the rows of a chunk.

    Raises:
        CorruptionError: The chunk is corrupt or missing.
        UnknownFormatError: The chunk was written by a newer version of Rucket.
    """
    name = f"{ROWS}/{chunk.digest}"
    frame = read_frame(target, chunk)
    header = decode_frame_header(frame[:FRAME_HEADER_SIZE_BYTES], name)
    if header is None:
        raise CorruptionError(name, "the backup chunk contains no index rows")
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
        raise CorruptionError(name, "the file is missing") from error
    decompressor = zlib.decompressobj()
    try:
        frame = decompressor.decompress(data, _FRAME_SIZE_BYTES_MAX)
    except zlib.error as error:
        raise CorruptionError(name, str(error)) from error
    if hashlib.sha256(frame).hexdigest() != chunk.digest:
        raise CorruptionError(name, "the content does not match the hash in the file name")
    return frame
