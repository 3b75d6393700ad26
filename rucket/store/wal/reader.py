"""Read-only access to the WAL of another process or a stopped server.

Verification, backups and index rebuilds use this module. `read_segments` and `check_log` report
damage and also work on a running server. The newest segment may grow while it is read, so an
invalid frame there is reread before it counts as damage. `log_extent` and `read_entries` raise on
damage, because an index needs every record.
"""

from __future__ import annotations

import posixpath
from contextlib import closing, suppress
from dataclasses import dataclass, field
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.state.commands import MalformedCommandError, decode_command
from rucket.store.wal.frame import BLOCK_SIZE_BYTES, SegmentHeader, decode_segment_header
from rucket.store.wal.recovery import check_frames, check_segment_sequence, read_frames
from rucket.store.wal.segment_files import read_segment_bytes, segment_names

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.ports.disk import Disk
    from rucket.ports.log import LogEntry
    from rucket.store.wal.frame import Frame
    from rucket.store.wal.recovery import SegmentEnd

_READS_MAX: Final = 3


@dataclass(frozen=True, slots=True)
class SegmentScan:
    """The readable contents of a segment.

    Attributes:
        header: The segment header, or None if it is unreadable.
        frames: Each frame with its offset.
        end: The position after the last frame, or None if there is no header.
        tail_size_bytes: Distance from `end` to the last non-zero byte. In the newest segment, these
            bytes are a batch that was torn by a crash and never acknowledged.
        damage: The error that stopped the read early, if any.
    """

    name: str
    header: SegmentHeader | None
    frames: list[tuple[int, Frame]]
    end: SegmentEnd | None
    tail_size_bytes: int
    damage: CorruptionError | UnknownFormatError | None


def read_segments(disk: Disk, directory: str) -> Iterator[SegmentScan]:
    """Yields the segments of a WAL, holding a single segment in memory at a time."""
    names = segment_names(disk, directory)
    for position, name in enumerate(names):
        successor = names[position + 1] if position + 1 < len(names) else None
        try:
            yield read_segment(disk, directory, name, successor)
        except FileNotFoundError:
            continue  # A running server has just removed the segment.


def read_segment(disk: Disk, directory: str, name: str, successor: str | None) -> SegmentScan:
    """Reads a segment. `successor` is the name of the next segment, if any.

    Raises:
        FileNotFoundError: The segment does not exist.
        DeviceError: The segment cannot be read.
    """
    path = posixpath.join(directory, name)
    next_header: SegmentHeader | None = None
    if successor is not None:
        try:
            block = read_segment_bytes(disk, posixpath.join(directory, successor), BLOCK_SIZE_BYTES)
            next_header = decode_segment_header(block, successor)
        except CorruptionError, UnknownFormatError:
            next_header = None  # The damage is reported when the successor is read.
    scan = _parse_segment(path, name, read_segment_bytes(disk, path), next_header)
    for _ in range(_READS_MAX - 1):
        if scan.damage is None or successor is not None:
            break
        scan = _parse_segment(path, name, read_segment_bytes(disk, path), next_header)
    return scan


def _parse_segment(
    path: str, name: str, data: bytes, next_header: SegmentHeader | None
) -> SegmentScan:
    try:
        header = decode_segment_header(data[:BLOCK_SIZE_BYTES], path)
    except (CorruptionError, UnknownFormatError) as error:
        return SegmentScan(name, None, [], None, 0, error)
    frames: list[tuple[int, Frame]] = []
    end: SegmentEnd | None = None
    damage: CorruptionError | UnknownFormatError | None = None
    try:
        for frame, end in read_frames(path, data, next_header):
            if frame is not None:
                frames.append((end.offset - frame.size_bytes, frame))
    except (CorruptionError, UnknownFormatError) as error:
        damage = error
    stop = BLOCK_SIZE_BYTES if end is None else end.offset
    tail_size_bytes = max(0, len(data.rstrip(b"\0")) - stop)
    return SegmentScan(name, header, frames, end, tail_size_bytes, damage)


@dataclass(slots=True)
class LogCheck:
    """The result of checking a whole WAL.

    Attributes:
        first_sequence_number: The oldest record, or the next record if the WAL is empty.
        last_sequence_number: The newest record.
        tail_size_bytes: Size of a final batch that was torn by a crash.
        problems: Pairs of a segment name and a description of the damage.
    """

    segment_count: int = 0
    record_count: int = 0
    first_sequence_number: int = 1
    last_sequence_number: int = 0
    last_hlc: int = 0
    tail_size_bytes: int = 0
    problems: list[tuple[str, str]] = field(default_factory=list)

    @property
    def is_complete(self) -> bool:
        """Whether the WAL contains every record ever written, as a full index rebuild requires."""
        return self.first_sequence_number == 1 and not self.problems


def check_log(
    disk: Disk, directory: str, progress: Callable[[int, int], None] = lambda _done, _total: None
) -> LogCheck:
    """Verifies the headers, chain, watermarks, sequence numbers, timestamps and commands of a WAL.

    Args:
        progress: Called with the number of checked segments and the total number.
    """
    check = LogCheck()
    names = segment_names(disk, directory)
    headers: list[tuple[str, SegmentHeader]] = []
    for scan in read_segments(disk, directory):
        _check_segment(check, scan)
        if scan.header is not None:
            headers.append((scan.name, scan.header))
        check.segment_count += 1
        progress(check.segment_count, len(names))
    try:
        check_segment_sequence([name for name, _ in headers], [header for _, header in headers])
    except CorruptionError as error:
        check.problems.append((error.subject, error.detail))
    return check


def _check_segment(check: LogCheck, scan: SegmentScan) -> None:
    if scan.damage is not None:
        check.problems.append((scan.name, str(scan.damage)))
    if scan.header is None:
        return
    first = scan.header.first_sequence_number
    if check.segment_count == 0:
        check.first_sequence_number = first
    elif first != check.last_sequence_number + 1:
        detail = (
            f"the segment starts at record {first}, but the previous record is "
            f"{check.last_sequence_number}"
        )
        check.problems.append((scan.name, detail))
    check.last_sequence_number = first - 1
    for _, frame in scan.frames:
        for entry in frame.entries:
            if entry.hlc <= check.last_hlc:
                detail = (
                    f"the timestamp of record {entry.sequence_number} is not later than that of "
                    "the previous record"
                )
                check.problems.append((scan.name, detail))
            try:
                decode_command(entry.payload)
            except (MalformedCommandError, UnknownFormatError) as error:
                detail = f"record {entry.sequence_number} is not a valid command: {error}"
                check.problems.append((scan.name, detail))
            check.last_hlc = entry.hlc
            check.last_sequence_number = entry.sequence_number
            check.record_count += 1
    check.tail_size_bytes = scan.tail_size_bytes


@dataclass(frozen=True, slots=True)
class LogExtent:
    """The range of records in a WAL.

    Attributes:
        first_sequence_number: The oldest record, or the next record if the WAL is empty.
        last_sequence_number: The newest readable record, or `first_sequence_number - 1` if the WAL
            is empty.
    """

    first_sequence_number: int
    last_sequence_number: int


def log_extent(disk: Disk, directory: str) -> LogExtent | None:
    """Returns the range of records in the WAL, or None if there are no segments.

    Raises:
        CorruptionError: A segment is missing, or the newest segment has lost acknowledged records.
        UnknownFormatError: The WAL was written by a newer version of Rucket.
    """
    headers = _headers(disk, directory)
    if not headers:
        return None
    name, newest = headers[-1]
    last = newest.first_sequence_number - 1
    for _, end in check_frames(name, read_segment_bytes(disk, name), None):
        last = end.last_sequence_number
    return LogExtent(headers[0][1].first_sequence_number, last)


def read_entries(disk: Disk, directory: str, after: int) -> Iterator[Sequence[LogEntry]]:
    """Yields the records after sequence number `after`, frame by frame.

    A single segment is held in memory at a time.

    Raises:
        CorruptionError: Some records are missing.
        UnknownFormatError: The records were written by a newer version of Rucket.
    """
    headers = _headers(disk, directory)
    first = 0
    for position, (_, header) in enumerate(headers):
        if header.first_sequence_number <= after + 1:
            first = position
    if headers and headers[first][1].first_sequence_number > after + 1:
        first_available = headers[first][1].first_sequence_number
        raise CorruptionError(
            directory, f"the log starts at record {first_available} instead of {after + 1}"
        )
    for position in range(first, len(headers)):
        name, _ = headers[position]
        successor = headers[position + 1][1] if position + 1 < len(headers) else None
        for frame, _ in read_frames(name, read_segment_bytes(disk, name), successor):
            entries = frame.entries if frame is not None else ()
            wanted = [entry for entry in entries if entry.sequence_number > after]
            if wanted:
                yield wanted


def log_start(disk: Disk, directory: str) -> int:
    """Returns the sequence number at which the WAL starts, or 1 if there are no segments.

    This function is safe to call while the WAL is being written.
    """
    for name in segment_names(disk, directory):
        with suppress(FileNotFoundError):  # The node has just removed the segment.
            return _header(disk, posixpath.join(directory, name))[1].first_sequence_number
    return 1


def log_bytes_after(disk: Disk, directory: str, sequence_number: int) -> int:
    """Returns the total size of the segments that contain records after `sequence_number`.

    The newest segment is not counted. This function is safe to call while the WAL is being written.
    """
    headers: list[tuple[str, SegmentHeader]] = []
    for name in segment_names(disk, directory):
        try:
            headers.append(_header(disk, posixpath.join(directory, name)))
        except FileNotFoundError:
            continue  # The node has just removed the segment.
    size_bytes = 0
    for (path, _), (_, successor) in pairwise(headers):
        if successor.first_sequence_number > sequence_number + 1:
            with suppress(FileNotFoundError), closing(disk.open(path)) as file:
                size_bytes += file.size_bytes()
    return size_bytes


def _headers(disk: Disk, directory: str) -> list[tuple[str, SegmentHeader]]:
    names = segment_names(disk, directory)
    headers = [_header(disk, posixpath.join(directory, name)) for name in names]
    check_segment_sequence(names, [header for _, header in headers])
    return headers


def _header(disk: Disk, path: str) -> tuple[str, SegmentHeader]:
    return path, decode_segment_header(read_segment_bytes(disk, path, BLOCK_SIZE_BYTES), path)
