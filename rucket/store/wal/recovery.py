"""Reads the WAL during recovery and distinguishes a torn tail from corruption.

A power failure may leave any sectors of an unsynced frame unwritten, so the end of the WAL can
contain arbitrary data. However, each frame carries a watermark, which is the last sequence number
that was durable when the frame was written. Recovery applies these rules:

| situation                                                                | result          |
|--------------------------------------------------------------------------|-----------------|
| unreadable frame in the newest segment, covered by no later watermark    | torn tail       |
| unreadable frame in the newest segment, covered by a later watermark     | corruption      |
| unreadable frame in an older segment, at the end given by its successor  | end of segment  |
| unreadable frame in an older segment, before that end                    | corruption      |
| a missing segment number, or an unreadable segment header                | corruption      |
| a segment that does not continue its predecessor (number or chain)       | corruption      |

With the `always` strategy, a torn tail was never acknowledged, because only a single batch is in
flight and its acknowledgement waits for the sync. With other strategies, the watermark lags, and
the tail is data that the strategy is allowed to lose.

Corruption means that the device has lost durable, acknowledged data. Recovery refuses to continue,
because silently dropping that data would break the durability guarantee. `rucket.store.wal.repair`
finds the records that can be salvaged.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from rucket.model.errors import CorruptionError
from rucket.store.wal.frame import (
    BLOCK_SIZE_BYTES,
    check_frame,
    decode_segment_header,
    find_frame,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.store.wal.frame import CheckedFrame, Frame, SegmentHeader

_ADVICE = "run `rucket repair log` to see which records can be kept"


class SegmentEnd(NamedTuple):
    """The end of the valid frames in a segment.

    Attributes:
        offset: Offset of the first byte after the last frame.
        chain: The CRC to which the next frame would be chained.
        last_sequence_number: Sequence number of the last record before this point.
        unsynced_offset: Offset of the first frame that no later watermark covers, or None if the
            segment has no frames.
    """

    offset: int
    chain: int
    last_sequence_number: int
    unsynced_offset: int | None = None


def read_frames(
    name: str, data: bytes, successor: SegmentHeader | None, resume_at: SegmentEnd | None = None
) -> Iterator[tuple[Frame | None, SegmentEnd]]:
    """Yields each frame of a segment together with the position after the frame.

    The last item has None in place of a frame, and gives the end position of the segment.

    Args:
        data: The contents of the whole file.
        successor: The header of the next segment, or None for the newest segment.
        resume_at: A position from an earlier call at which to resume, or None to start at the
            beginning.

    Raises:
        CorruptionError: An acknowledged frame has been lost.
        UnknownFormatError: The segment or a record was written by a newer version of Rucket.
    """
    for checked, end in check_frames(name, data, successor, resume_at):
        yield None if checked is None else checked.decode(), end


def check_frames(
    name: str, data: bytes, successor: SegmentHeader | None, resume_at: SegmentEnd | None = None
) -> Iterator[tuple[CheckedFrame | None, SegmentEnd]]:
    """Like `read_frames`, but several times faster because the records are not decoded."""
    header = decode_segment_header(data[:BLOCK_SIZE_BYTES], name)
    view, salt = memoryview(data), header.salt
    end = resume_at or SegmentEnd(BLOCK_SIZE_BYTES, header.chain, header.first_sequence_number - 1)
    unsynced: deque[tuple[int, int]] = deque()
    while successor is None or end.offset < successor.previous_end:
        frame = check_frame(view, end.offset, salt)
        if (
            frame is None
            or frame.chain != end.chain
            or frame.first_sequence_number != end.last_sequence_number + 1
        ):
            _raise_unless_torn_tail(name, data, end, salt, successor)
            break
        unsynced.append((frame.last_sequence_number, end.offset))
        while unsynced[0][0] <= frame.synced_sequence_number and len(unsynced) > 1:
            unsynced.popleft()
        end = SegmentEnd(
            end.offset + frame.size_bytes, frame.crc, frame.last_sequence_number, unsynced[0][1]
        )
        yield frame, end
    if successor is not None and (successor.previous_end, successor.previous_chain) != (
        end.offset,
        end.chain,
    ):
        raise CorruptionError(
            name,
            "this log segment has the wrong length or checksum. The next segment's header says "
            f"that the length should be {successor.previous_end} bytes; {_ADVICE}",
        )
    yield None, end


def _raise_unless_torn_tail(
    name: str, data: bytes, end: SegmentEnd, salt: int, successor: SegmentHeader | None
) -> None:
    missing = end.last_sequence_number + 1
    problem = f"record {missing} at byte {end.offset} can't be read"
    if successor is not None:
        raise CorruptionError(
            name,
            f"{problem}. The log continues after that record, so acknowledged data has been lost; "
            f"{_ADVICE}",
        )
    view, offset = memoryview(data), end.offset
    while (offset := find_frame(data, offset)) >= 0:
        later = check_frame(view, offset, salt)
        if later is not None and later.synced_sequence_number >= missing:
            raise CorruptionError(
                name,
                f"{problem}, so acknowledged data has been lost. The log had already been synced "
                f"to disk up to record {later.synced_sequence_number} (see the frame at byte "
                f"{offset}), which rules out an interrupted write; {_ADVICE}",
            )
        offset += BLOCK_SIZE_BYTES


def check_segment_sequence(names: Sequence[str], headers: Sequence[SegmentHeader]) -> None:
    """Checks that the segment numbers are consecutive.

    Raises:
        CorruptionError: A segment is missing.
    """
    for name, header, successor in zip(names, headers, headers[1:], strict=False):
        if successor.segment_number != header.segment_number + 1:
            raise CorruptionError(
                name,
                f"the next log segment (number {header.segment_number + 1}) is missing; {_ADVICE}",
            )
