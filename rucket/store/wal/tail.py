"""Tails the WAL while another process writes it.

A tail reads only up to the index's applied position, because later records are not committed. All
records up to that position are complete, so an unreadable record must have been damaged or removed.
The tail keeps its file position, so each record is read only once.
"""

from __future__ import annotations

import posixpath
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, LogPositionLostError
from rucket.store.wal.frame import (
    BLOCK_SIZE_BYTES,
    FRAME_HEADER_SIZE_BYTES,
    decode_frame,
    decode_segment_header,
    frame_size_at,
)
from rucket.store.wal.segment_files import segment_name, segment_names

if TYPE_CHECKING:
    from rucket.ports.disk import Disk, File
    from rucket.ports.log import LogEntry
    from rucket.store.wal.frame import Frame, SegmentHeader

_READ_SIZE_BYTES: Final = 64 * 1024


@dataclass(slots=True)
class _OpenSegment:
    """An open segment and the position of its next frame.

    Attributes:
        last_sequence_number: The last record before that position.
        next_header: The header of the next segment, once that segment exists.
    """

    file: File
    name: str
    header: SegmentHeader
    offset: int
    chain: int
    last_sequence_number: int
    next_header: SegmentHeader | None = None


class LogTail:
    """Reads the records of the WAL in `directory`. All calls block.

    Use a separate instance for each consumer, and call `close` when finished.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        self._segment: _OpenSegment | None = None

    def read(self, after: int, last: int, size_bytes_max: int) -> list[LogEntry]:
        """Reads the records that follow the sequence number `after`.

        Reading never continues past `last`, which must be a record that the index has applied.

        Returns at least one record, and stops once the total size reaches `size_bytes_max`.

        Raises:
            LogPositionLostError: The requested records have been truncated from the WAL.
            CorruptionError: A record is unreadable.
            UnknownFormatError: The WAL was written by a newer version of Rucket.
            DeviceError: The device cannot be read.
        """
        assert after < last, "the requested range of log records must not be empty"
        segment = self._segment
        if segment is None or segment.last_sequence_number != after:
            self.close()
            segment = self._segment = self._seek(after)
        found: list[LogEntry] = []
        size_bytes = 0
        while segment.last_sequence_number < last and size_bytes < size_bytes_max:
            try:
                frame = self._next_frame(segment)
                if frame is None:
                    segment = self._segment = self._open_next(segment)
                    continue
            except LogPositionLostError:
                if not found:
                    raise
                break  # The next call raises the error.
            wanted = [each for each in frame.entries if after < each.sequence_number <= last]
            found += wanted
            after = wanted[-1].sequence_number if wanted else after  # A new WAL may repeat records.
            size_bytes += sum(len(each.payload) for each in wanted)
        if found and found[-1].sequence_number < segment.last_sequence_number:
            self.close()  # The rest of the frame has not been returned yet.
        return found

    def close(self) -> None:
        """Closes the current segment file."""
        if self._segment is not None:
            self._segment.file.close()
            self._segment = None

    def _seek(self, after: int) -> _OpenSegment:
        """Opens the segment that contains the record following `after`."""
        names = segment_names(self._disk, self._directory)
        if not names:
            raise CorruptionError(
                self._directory, "the directory contains no write-ahead log segments"
            )
        first = 0
        for name in reversed(names):
            try:
                segment = self._open(name)
            except FileNotFoundError:
                break  # This segment and all earlier segments have just been removed.
            if segment.header.first_sequence_number <= after + 1:
                return segment
            segment.file.close()
            first = segment.header.first_sequence_number
        raise LogPositionLostError(after, first)

    def _open(self, name: str) -> _OpenSegment:
        path = posixpath.join(self._directory, name)
        file = self._disk.open(path)
        try:
            header = decode_segment_header(file.read_at(0, BLOCK_SIZE_BYTES), path)
        except BaseException:
            file.close()
            raise
        before = header.first_sequence_number - 1
        return _OpenSegment(file, name, header, BLOCK_SIZE_BYTES, header.chain, before)

    def _next_header(self, segment: _OpenSegment) -> SegmentHeader | None:
        """Returns the header of the segment after `segment`, if it exists."""
        if segment.next_header is None:
            name = segment_name(segment.header.segment_number + 1)
            try:
                following = self._open(name)
            except FileNotFoundError:
                return None
            following.file.close()
            segment.next_header = following.header
        return segment.next_header

    def _next_frame(self, segment: _OpenSegment) -> Frame | None:
        """Reads the next frame of `segment`. Returns None at the end of the segment."""
        following = self._next_header(segment)
        if following is not None and segment.offset >= following.previous_end:
            return None
        data = memoryview(segment.file.read_at(segment.offset, _READ_SIZE_BYTES))
        size_bytes = frame_size_at(data) if len(data) >= FRAME_HEADER_SIZE_BYTES else 0
        if size_bytes > len(data):
            data = memoryview(segment.file.read_at(segment.offset, size_bytes))
        frame = decode_frame(data, 0, segment.header.salt)
        if (
            frame is None
            or frame.chain != segment.chain
            or frame.first_sequence_number != segment.last_sequence_number + 1
        ):
            if following is None and self._has_moved(segment):
                # The writer has just rolled over, or a snapshot install has replaced the WAL.
                return None if self._next_header(segment) is None else self._next_frame(segment)
            raise CorruptionError(
                segment.name,
                f"the committed record {segment.last_sequence_number + 1} at byte "
                f"{segment.offset} is unreadable",
            )
        segment.offset += frame.size_bytes
        segment.chain = frame.crc
        segment.last_sequence_number = frame.last_sequence_number
        return frame

    def _has_moved(self, segment: _OpenSegment) -> bool:
        """Returns whether the next record is now in a different segment.

        Raises:
            LogPositionLostError: The segment with the next record has been removed.
        """
        current = self._seek(segment.last_sequence_number)
        current.file.close()
        return current.name != segment.name

    def _open_next(self, segment: _OpenSegment) -> _OpenSegment:
        """Opens the next segment, after checking that it continues the current segment."""
        if segment.next_header is None:  # The WAL has been replaced.
            successor = self._seek(segment.last_sequence_number)
            segment.file.close()
            return successor
        ends = segment.next_header.previous_end, segment.next_header.previous_chain
        # After a snapshot install, the node has a different WAL.
        if ends != (segment.offset, segment.chain) and not self._has_moved(segment):
            raise CorruptionError(
                segment.name,
                "this log segment's length or checksum does not match the value recorded in the "
                f"next segment's header (expected length: {ends[0]} bytes)",
            )
        try:
            successor = self._open(segment_name(segment.next_header.segment_number))
        except FileNotFoundError:
            successor = self._seek(segment.last_sequence_number)  # Raises the appropriate error.
        segment.file.close()
        return successor
