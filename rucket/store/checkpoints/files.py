"""Writes, reads and lists checkpoint files.

A checkpoint is written to a temporary file (``*.new``), synced and renamed, and then the directory
is synced. A file with a checkpoint name is therefore complete, unless the device has since
corrupted it.
"""

from __future__ import annotations

import posixpath
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.model.errors import CorruptionError, OperatingError, UnknownFormatError
from rucket.ports.index import Table
from rucket.state.rows import applied_position
from rucket.store.checkpoints.checkpoint_format import (
    FRAME_HEADER_SIZE_BYTES,
    HEADER_SIZE_BYTES,
    TRAILER_SIZE_BYTES,
    CheckpointHeader,
    Trailer,
    decode_frame_header,
    decode_header,
    decode_rows,
    decode_trailer,
    encode_frame,
    header_chain,
)
from rucket.store.small_documents import list_directory_or_empty

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.ports.disk import Disk, File
    from rucket.ports.index import Snapshot
    from rucket.store.checkpoints.checkpoint_format import TableRow

    Pace = Callable[[int], None]

SUFFIX: Final = ".ckpt"
TEMPORARY_SUFFIX: Final = ".new"
_FRAME_SIZE_BYTES: Final = 1024 * 1024
_ROWS_PER_SCAN: Final = 500


@dataclass(frozen=True, slots=True)
class CheckpointFile:
    """A completed checkpoint file.

    Attributes:
        position: Sequence number of the newest WAL record that the checkpoint includes.
        row_count: Number of rows, according to the trailer.
    """

    path: str
    position: int
    hlc: int
    row_count: int
    size_bytes: int


def no_pace(size_bytes: int) -> None:
    """A pacing callback that does nothing, for callers that need no rate limit."""


def checkpoint_path(directory: str, position: int) -> str:
    """Returns the path of the checkpoint whose newest WAL record is `position`."""
    return posixpath.join(directory, f"{position:020}{SUFFIX}")


def write_checkpoint(
    disk: Disk, directory: str, snapshot: Snapshot, pace: Pace = no_pace
) -> CheckpointFile:
    """Writes all rows of `snapshot` as a checkpoint. May block for a long time. Durable on return.

    Args:
        directory: The checkpoint directory, created if necessary.
        snapshot: The index snapshot, which is read in full.
        pace: Called with the number of bytes written since the last call. May sleep, or raise to
            abort.

    Raises:
        CorruptionError: An index row is corrupt.
        StorageFullError, DeviceError: The checkpoint cannot be written. No files are left behind.
    """
    position, _ = applied_position(snapshot)
    disk.make_directory(directory)
    return write_dump(disk, checkpoint_path(directory, position), snapshot, pace)


def write_dump(disk: Disk, path: str, snapshot: Snapshot, pace: Pace = no_pace) -> CheckpointFile:
    """Like `write_checkpoint`, but writes to the given `path`."""
    return publish(disk, write_unfinished(disk, path, snapshot, pace))


def write_unfinished(disk: Disk, path: str, snapshot: Snapshot, pace: Pace) -> CheckpointFile:
    """Writes and syncs the temporary file of the checkpoint at `path`. Call `publish` next."""
    position, hlc = applied_position(snapshot)
    temporary_path = path + TEMPORARY_SUFFIX
    with suppress(FileNotFoundError):
        disk.remove(temporary_path)
    file = disk.create(temporary_path)
    with _removing_on_error(disk, temporary_path), closing(file):
        row_count, size_bytes = _write(file, CheckpointHeader(position, hlc), _rows(snapshot), pace)
        file.sync_data()
    return CheckpointFile(path, position, hlc, row_count, size_bytes)


def publish(
    disk: Disk, checkpoint: CheckpointFile, check: Callable[[str], None] = lambda _: None
) -> CheckpointFile:
    """Durably gives a checkpoint its final name, unless `check` raises for the temporary file."""
    temporary_path = checkpoint.path + TEMPORARY_SUFFIX
    with _removing_on_error(disk, temporary_path):
        check(temporary_path)
        disk.rename(temporary_path, checkpoint.path)
    disk.sync_directory(posixpath.dirname(checkpoint.path))
    return checkpoint


@contextmanager
def _removing_on_error(disk: Disk, path: str) -> Iterator[None]:
    try:
        yield
    except BaseException:
        with suppress(FileNotFoundError, OperatingError):
            disk.remove(path)
        raise


def _rows(snapshot: Snapshot) -> Iterator[list[TableRow]]:
    for table in Table:
        start = b""
        while found := snapshot.scan_with_attachments(table, start, _ROWS_PER_SCAN):
            yield [(table, *row) for row in found]
            start = found[-1][0] + b"\0"


def _write(
    file: File, header: CheckpointHeader, batches: Iterator[list[TableRow]], pace: Pace
) -> tuple[int, int]:
    """Writes the checkpoint and returns the number of rows and bytes written."""
    file.write_at(0, [header.encode()])
    offset, chain = HEADER_SIZE_BYTES, header_chain(header)
    frame_count = row_count = 0
    for rows in _frames(batches):
        frame, chain = encode_frame(rows, chain)
        file.write_at(offset, [frame])
        offset += len(frame)
        frame_count += 1
        row_count += len(rows)
        pace(len(frame))
    file.write_at(offset, [Trailer(chain, frame_count, row_count).encode()])
    return row_count, offset + TRAILER_SIZE_BYTES


def _frames(batches: Iterator[list[TableRow]]) -> Iterator[list[TableRow]]:
    """Groups rows into frames of about `_FRAME_SIZE_BYTES`."""
    rows: list[TableRow] = []
    size_bytes = 0
    for batch in batches:
        for row in batch:
            rows.append(row)
            size_bytes += len(row[1]) + len(row[2]) + len(row[3])
            if size_bytes >= _FRAME_SIZE_BYTES:
                yield rows
                rows, size_bytes = [], 0
    if rows:
        yield rows


def read_checkpoint(disk: Disk, path: str, pace: Pace = no_pace) -> Iterator[list[TableRow]]:
    """Yields all rows of a checkpoint in order, verifying every byte.

    If an error is raised, the caller must discard the rows that were already yielded.

    Raises:
        FileNotFoundError: The checkpoint does not exist.
        UnknownFormatError: The checkpoint was written by a newer version of Rucket.
        CorruptionError: The checkpoint is corrupt.
    """
    with closing(disk.open(path)) as file:
        yield from _read(file, path, pace)


def _read(file: File, path: str, pace: Pace) -> Iterator[list[TableRow]]:
    file_size_bytes = file.size_bytes()
    chain = header_chain(decode_header(file.read_at(0, HEADER_SIZE_BYTES), path))
    offset = HEADER_SIZE_BYTES
    frame_count = row_count = 0
    while True:
        header = decode_frame_header(file.read_at(offset, FRAME_HEADER_SIZE_BYTES), path)
        if header is None:
            break
        end = offset + FRAME_HEADER_SIZE_BYTES + header.payload_size_bytes
        if header.chain != chain or end > file_size_bytes:
            raise CorruptionError(path, f"unexpected frame at byte {offset}")
        payload = file.read_at(offset + FRAME_HEADER_SIZE_BYTES, header.payload_size_bytes)
        rows = decode_rows(header, payload, path)
        pace(end - offset)
        offset, chain = end, header.crc
        frame_count += 1
        row_count += len(rows)
        yield rows
    trailer = decode_trailer(file.read_at(offset, file_size_bytes - offset), path)
    if trailer != Trailer(chain, frame_count, row_count):
        raise CorruptionError(path, "the trailer belongs to another checkpoint")


def verify_checkpoint(disk: Disk, path: str, pace: Pace = no_pace) -> None:
    """Reads and verifies a whole checkpoint. Raises the same errors as `read_checkpoint`."""
    for _ in read_checkpoint(disk, path, pace):
        pass


def describe_checkpoint(disk: Disk, path: str) -> CheckpointFile:
    """Reads the metadata of a checkpoint from its header and trailer, without verifying the rows.

    Raises:
        FileNotFoundError, UnknownFormatError, CorruptionError: See `read_checkpoint`.
    """
    with closing(disk.open(path)) as file:
        size_bytes = file.size_bytes()
        header = decode_header(file.read_at(0, HEADER_SIZE_BYTES), path)
        start = max(HEADER_SIZE_BYTES, size_bytes - TRAILER_SIZE_BYTES)
        trailer = decode_trailer(file.read_at(start, TRAILER_SIZE_BYTES), path)
    return CheckpointFile(path, header.position, header.hlc, trailer.row_count, size_bytes)


def list_checkpoints(disk: Disk, directory: str) -> list[CheckpointFile]:
    """Returns the checkpoints that have an intact header and trailer, oldest first."""
    found: list[CheckpointFile] = []
    for name in list_directory_or_empty(disk, directory, layout.CHECKPOINTS):
        with suppress(FileNotFoundError, CorruptionError, UnknownFormatError):
            found.append(describe_checkpoint(disk, posixpath.join(directory, name)))
    return sorted(found, key=lambda checkpoint: checkpoint.position)
