"""Repairs a damaged WAL by writing a new WAL from the readable records.

Startup reads frames sequentially and refuses a WAL in which an acknowledged frame is damaged.
Repair also searches for frames after the damage. This is reliable because each frame has its own
CRC, salted so that payload data cannot imitate a frame. The new WAL is a contiguous run of records:

- If a run includes or directly follows the index's position, that run becomes the WAL. Records that
  the index lacks are replayed.
- If there is no such run, the new WAL is empty and starts after the index's position.
- If the index is unreadable, the first run becomes the WAL and the index is rebuilt.

Records after the chosen run are discarded even if they are readable, because they depend on missing
records. The damaged WAL is not modified.
"""

from __future__ import annotations

import posixpath
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.model.errors import CorruptionError
from rucket.store.small_documents import replace_small_file
from rucket.store.wal.frame import (
    BLOCK_SIZE_BYTES,
    SegmentHeader,
    decode_frame,
    decode_segment_header,
    encode_frame,
    frame_size_bytes,
)
from rucket.store.wal.segment_files import (
    SegmentFiles,
    read_segment_bytes,
    segment_name,
    segment_names,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from rucket.ports.disk import Disk
    from rucket.ports.log import LogEntry
    from rucket.ports.random import Random
    from rucket.store.wal.frame import Frame


@dataclass(frozen=True, slots=True)
class FoundFrame:
    """The location and record range of a readable frame."""

    segment: str
    offset: int
    first_sequence_number: int
    last_sequence_number: int


@dataclass(frozen=True, slots=True)
class SalvagePlan:
    """The plan for a repair: which records are kept, discarded or unreadable.

    Attributes:
        kept: The contiguous frames that form the new WAL.
        first_sequence_number: The first record of the new WAL.
        discarded: Readable frames that follow a gap and have not been applied to the index.
        lost: Inclusive ranges of unreadable records that the index has not applied.
    """

    kept: tuple[FoundFrame, ...]
    first_sequence_number: int
    discarded: tuple[FoundFrame, ...]
    lost: tuple[tuple[int, int], ...]

    @property
    def last_sequence_number(self) -> int:
        """The sequence number of the last record that is kept.

        If no records are kept, this is `first_sequence_number - 1`.
        """
        return self.kept[-1].last_sequence_number if self.kept else self.first_sequence_number - 1


def find_frames(disk: Disk, directory: str) -> list[FoundFrame]:
    """Returns every readable frame of a WAL, ordered by sequence number.

    Raises:
        UnknownFormatError: Part of the WAL was written by a newer version of Rucket. This is not
            treated as damage.
    """
    names = segment_names(disk, directory)
    found: dict[int, FoundFrame] = {}
    for position, name in enumerate(names):
        data = read_segment_bytes(disk, posixpath.join(directory, name))
        successor = None
        if position + 1 < len(names):
            path = posixpath.join(directory, names[position + 1])
            successor = _header(read_segment_bytes(disk, path, BLOCK_SIZE_BYTES))
        is_newest = position + 1 == len(names)
        for offset, frame in _frames(data, successor, is_newest=is_newest):
            # A torn batch shares its sequence numbers with a batch in a later segment, which wins.
            found[frame.first_sequence_number] = FoundFrame(
                name, offset, frame.first_sequence_number, frame.last_sequence_number
            )
    return [found[number] for number in sorted(found)]


def _header(block: bytes) -> SegmentHeader | None:
    try:
        return decode_segment_header(block[:BLOCK_SIZE_BYTES], "a segment of the log")
    except CorruptionError:
        return None


def _frames(
    data: bytes, successor: SegmentHeader | None, *, is_newest: bool
) -> Iterator[tuple[int, Frame]]:
    header = _header(data)
    if header is None:
        return  # Frames cannot be verified without the segment's salt.
    view = memoryview(data)
    stop = len(data) if successor is None else successor.previous_end
    offset, chain = BLOCK_SIZE_BYTES, header.chain
    while offset < stop:
        frame = decode_frame(view, offset, header.salt)
        if frame is None or frame.chain != chain:
            if successor is None and not is_newest:
                return  # The segment's end is unknown, so later frames may be a discarded tail.
            if frame is None:
                offset += BLOCK_SIZE_BYTES
                continue
        yield offset, frame
        offset, chain = offset + frame.size_bytes, frame.crc


def plan_salvage(frames: Sequence[FoundFrame], applied: int | None) -> SalvagePlan:
    """Plans the repair of a WAL from its readable frames.

    Args:
        frames: The result of `find_frames`.
        applied: The last record applied to the index, or None if the index is unreadable.
    """
    runs = _runs(frames)
    if applied is None:
        chosen = runs[0] if runs else []
        applied = chosen[0].first_sequence_number - 1 if chosen else 0
    else:
        chosen = next((run for run in runs if _continues_from(run, applied)), [])
    first = chosen[0].first_sequence_number if chosen else applied + 1
    kept_last = chosen[-1].last_sequence_number if chosen else applied
    discarded = tuple(frame for frame in frames if frame.first_sequence_number > kept_last)
    lost: list[tuple[int, int]] = []
    expected = kept_last + 1
    for frame in discarded:
        if frame.first_sequence_number > expected:
            lost.append((expected, frame.first_sequence_number - 1))
        expected = frame.last_sequence_number + 1
    return SalvagePlan(tuple(chosen), first, discarded, tuple(lost))


def _runs(frames: Sequence[FoundFrame]) -> list[list[FoundFrame]]:
    runs: list[list[FoundFrame]] = []
    for frame in frames:
        if runs and runs[-1][-1].last_sequence_number + 1 == frame.first_sequence_number:
            runs[-1].append(frame)
        else:
            runs.append([frame])
    return runs


def _continues_from(run: list[FoundFrame], applied: int) -> bool:
    return run[0].first_sequence_number <= applied + 1 <= run[-1].last_sequence_number + 1


def reread_frames(disk: Disk, directory: str, frames: Iterable[FoundFrame]) -> Iterator[Frame]:
    """Rereads the given frames, holding a single segment in memory at a time.

    Raises:
        CorruptionError: A frame is no longer readable.
    """
    name, view, salt = "", memoryview(b""), 0
    for found in frames:
        if found.segment != name:
            name = found.segment
            data = read_segment_bytes(disk, posixpath.join(directory, name))
            view, salt = memoryview(data), decode_segment_header(data[:BLOCK_SIZE_BYTES], name).salt
        frame = decode_frame(view, found.offset, salt)
        if frame is None or frame.first_sequence_number != found.first_sequence_number:
            raise CorruptionError(
                name, f"the frame at byte {found.offset} became unreadable during the repair"
            )
        yield frame


def write_log(
    disk: Disk,
    directory: str,
    batches: Iterable[Sequence[LogEntry]],
    first: SegmentHeader,
    random: Random,
    segment_size_bytes: int,
) -> None:
    """Writes a new WAL, preserving the sequence numbers and timestamps of the records.

    The WAL is durable on return, but the parent of `directory` is not synced.

    Args:
        directory: Must be empty or contain only an interrupted earlier attempt.
        batches: Consecutive records. Each batch becomes a frame.
        first: The header of the first segment.
        segment_size_bytes: The segment size. A segment is enlarged if a batch does not fit.
    """
    files = SegmentFiles(disk, directory, segment_size_bytes)
    for name in files.prepare():
        disk.remove(files.path(name))
    header, frames, size_bytes, chain = first, list[bytes](), BLOCK_SIZE_BYTES, first.chain
    synced = last = first.first_sequence_number - 1
    for entries in batches:
        needed_bytes = frame_size_bytes([entry.payload for entry in entries])
        if frames and size_bytes + needed_bytes > segment_size_bytes:
            _write_segment(files, header, frames, size_bytes)
            header = SegmentHeader(
                header.segment_number + 1, last + 1, _salt(random), size_bytes, chain
            )
            frames, size_bytes, chain, synced = [], BLOCK_SIZE_BYTES, header.chain, last
        frame, chain = encode_frame(entries, chain, synced, header.salt)
        frames.append(frame)
        size_bytes += len(frame)
        last = entries[-1].sequence_number
    _write_segment(files, header, frames, size_bytes)


def first_header(salvage: SalvagePlan, segment_number: int, random: Random) -> SegmentHeader:
    """Returns the header for the first segment of a WAL that has no predecessor."""
    return SegmentHeader(segment_number, salvage.first_sequence_number, _salt(random), 0, 0)


def _salt(random: Random) -> int:
    return int.from_bytes(random.token_bytes(8), "little")


def _write_segment(
    files: SegmentFiles, header: SegmentHeader, frames: list[bytes], size_bytes: int
) -> None:
    spare = files.create_spare(size_bytes - BLOCK_SIZE_BYTES)
    try:
        if frames:
            spare.file.write_at(BLOCK_SIZE_BYTES, frames)
        files.activate_spare(spare, header)
    finally:
        spare.file.close()


def create_empty_log(
    disk: Disk, directory: str, first_sequence_number: int, segment_number: int, random: Random
) -> None:
    """Durably creates an empty WAL whose first record will be `first_sequence_number`.

    The WAL's only segment has a header but no space for frames, so the first write starts a new
    segment.

    Raises:
        StorageFullError, DeviceError: The segment cannot be written.
    """
    disk.make_directory(directory)
    header = SegmentHeader(
        segment_number=segment_number,
        first_sequence_number=first_sequence_number,
        salt=_salt(random),
        previous_end=0,
        previous_chain=0,
    )
    path = posixpath.join(directory, segment_name(segment_number))
    replace_small_file(disk, path, header.encode())


def highest_readable_position(disk: Disk, directory: str) -> tuple[int, int]:
    """Returns the highest sequence number and HLC timestamp among all readable records.

    Records after any damage are included. Both values are 0 if there are no records.

    Raises:
        UnknownFormatError: Part of the WAL was written by a newer version of Rucket. This is not
            treated as damage.
    """
    sequence_number = hlc = 0
    for name in segment_names(disk, directory):
        data = read_segment_bytes(disk, posixpath.join(directory, name))
        header = _header(data)
        if header is None:
            continue
        sequence_number = max(sequence_number, header.first_sequence_number - 1)
        view = memoryview(data)
        for offset in range(BLOCK_SIZE_BYTES, len(data), BLOCK_SIZE_BYTES):
            frame = decode_frame(view, offset, header.salt)
            if frame is not None:
                sequence_number = max(sequence_number, frame.last_sequence_number)
                hlc = max(hlc, frame.entries[-1].hlc)
    return sequence_number, hlc
