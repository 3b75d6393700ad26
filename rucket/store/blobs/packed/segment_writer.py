"""Writes records to segments. Each process has an open segment and a spare on each device.

`reserve` allocates space in the open segment, or in the next segment, under a lock. The caller then
writes, syncs and releases the `Reservation`. Writers run concurrently and share syncs.

Before a segment receives records, it is locked (flock), preallocated and linked, and its directory
is synced. The lock is released when the process closes the segment or dies, which signals to the
compactor that the segment has no writer. A segment is retired when it is full or a sync fails, and
is never appended to again.
"""

from __future__ import annotations

import logging
import posixpath
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.store.blobs.blob_ids import (
    RECORD_ALIGNMENT_BYTES,
    SEGMENT_ID_SIZE_BYTES,
    generate_token,
)
from rucket.store.blobs.packed.group_sync import GroupSync
from rucket.store.blobs.packed.segment_format import (
    SEGMENT_HEADER_SIZE_BYTES,
    SegmentHeader,
    encode_segment_header,
)
from rucket.store.space_budget import SpaceBudget

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.disk import Buffer, Disk, File
    from rucket.ports.random import Random
    from rucket.ports.threads import Threads
    from rucket.store.blobs.packed.directory import PackedDirectory

SEGMENT_SIZE_BYTES_DEFAULT: Final = 64 * 1024 * 1024

_FREE_SPACE_DIVISOR: Final = 16
"""A segment uses at most 1/16 of the free space, which matters on small or nearly full devices."""

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class WriterPorts:
    """The dependencies of a segment writer.

    Attributes:
        is_placed_locally: Returns whether the blobs in a segment with the given ID would be placed
            on this node. See `generate_token`.
    """

    disk: Disk
    random: Random
    threads: Threads
    is_placed_locally: Callable[[bytes], bool] | None = None


class OpenSegment:
    """A segment open for writing in this process.

    The lock of `SegmentWriter` protects the counters.

    Attributes:
        end: Offset of the next record.
        writer_count: Number of unreleased reservations.
        is_retired: Whether the segment is retired and accepts no more records.
    """

    __slots__ = ("end", "file", "group", "is_retired", "segment_id", "size_bytes", "writer_count")

    def __init__(self, file: File, segment_id: bytes, size_bytes: int, group: GroupSync) -> None:
        self.file = file
        self.segment_id = segment_id
        self.size_bytes = size_bytes
        self.group = group
        self.end = SEGMENT_HEADER_SIZE_BYTES
        self.writer_count = 0
        self.is_retired = False

    def has_free_space(self, size_bytes: int) -> bool:
        """Returns whether the segment can take a record of the given size."""
        return not self.group.has_failed and self.end + size_bytes <= self.size_bytes

    def reserve(self, size_bytes: int) -> int:
        """Reserves the space of a record for a new writer, and returns the record's offset."""
        offset_bytes = self.end
        self.end += -(-size_bytes // RECORD_ALIGNMENT_BYTES) * RECORD_ALIGNMENT_BYTES
        self.writer_count += 1
        return offset_bytes

    def close_if_unused(self) -> None:
        """Closes the segment if it is retired and has no writers. Closing releases its lock."""
        if self.is_retired and not self.writer_count:
            self.file.close()


class Reservation:
    """Space reserved for a record, valid until `release`. All calls block.

    Attributes:
        is_released: Whether the reservation has been released.
    """

    __slots__ = ("_segment", "_writer", "is_released", "offset_bytes")

    def __init__(self, writer: SegmentWriter, segment: OpenSegment, offset_bytes: int) -> None:
        self._writer = writer
        self._segment = segment
        self.is_released = False
        self.offset_bytes = offset_bytes

    @property
    def segment_id(self) -> bytes:
        """The ID of the segment that contains the reservation."""
        return self._segment.segment_id

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> None:
        """Writes at `offset`, relative to the start of the record."""
        self._segment.file.write_at(self.offset_bytes + offset, buffers)

    def sync(self) -> None:
        """Makes the written records durable.

        Raises:
            DeviceError: The sync failed, so the records may not be durable.
        """
        self._segment.group.sync()

    def release(self) -> None:
        """Releases the reservation. Idempotent."""
        if not self.is_released:
            self.is_released = True
            self._writer.release_reservation(self._segment)


class SegmentWriter:
    """Allocates space for records. All calls block.

    Args:
        segment_size_bytes: Size of new segments, if the device has enough free space.
    """

    def __init__(
        self,
        ports: WriterPorts,
        directory: PackedDirectory,
        device_number: int,
        segment_size_bytes: int = SEGMENT_SIZE_BYTES_DEFAULT,
    ) -> None:
        self._ports = ports
        self._directory = directory
        self._device_number = device_number
        self._segment_size_bytes = segment_size_bytes
        self._lock = ports.threads.lock()
        self._open: OpenSegment | None = None
        self._spare: OpenSegment | None = None
        self._is_creating_spare = False
        self._is_closed = False
        self._retirement_count = 0
        self._idle_position: tuple[bytes, int] | None = None

    def reserve(self, size_bytes: int) -> Reservation:
        """Reserves space for a record of `size_bytes`.

        Raises:
            StorageFullError: There is not enough free space for a new segment.
            DeviceError: A new segment cannot be created.
        """
        with self._lock:
            segment = self._open
            if segment is None or not segment.has_free_space(size_bytes):
                segment = self._rotate(size_bytes)
            offset_bytes = segment.reserve(size_bytes)
            needs_spare = (
                self._spare is None
                and not self._is_creating_spare
                and segment.end * 2 > segment.size_bytes
            )
            if needs_spare:
                self._is_creating_spare = True
        if needs_spare:
            self._ports.threads.start(self._create_spare, "packed-spare")
        return Reservation(self, segment, offset_bytes)

    def reserve_segment(self, sizes_bytes: Sequence[int]) -> list[Reservation]:
        """Reserves space for records of the given aligned sizes in a segment that they fill.

        Raises:
            StorageFullError, DeviceError: See `reserve`.
        """
        segment = self._create_segment(sum(sizes_bytes), is_exact=True)
        reservations = [Reservation(self, segment, segment.reserve(each)) for each in sizes_bytes]
        self._retire(segment)
        return reservations

    def release_reservation(self, segment: OpenSegment) -> None:
        """Records that a reservation in `segment` has been released."""
        with self._lock:
            segment.writer_count -= 1
            segment.close_if_unused()

    def close(self) -> None:
        """Retires the open segment and the spare."""
        with self._lock:
            self._is_closed = True
        self.retire_all()

    def retire_all(self) -> None:
        """Retires the open segment and the spare, so that the next record starts a new segment."""
        with self._lock:
            self._retirement_count += 1
            self._retire(self._open)
            self._retire(self._spare)
            self._open = self._spare = None

    def retire_idle(self) -> None:
        """Retires the segments of a tight disk if nothing was reserved since the last call.

        Compaction can then reclaim their unused and deleted space.
        """
        with self._lock:
            segment = self._open
            position = None if segment is None else (segment.segment_id, segment.end)
            is_idle, self._idle_position = position == self._idle_position, position
        if segment is None or not is_idle:
            return
        with suppress(OperatingError, FileNotFoundError):
            directory = posixpath.dirname(self._directory.segment_path(segment.segment_id))
            if SpaceBudget.measure(self._ports.disk, directory).is_tight:
                with self._lock:
                    self._retire(self._open)
                    self._retire(self._spare)
                    self._open = self._spare = None

    def _affordable_bytes(self, budget: SpaceBudget) -> int:
        available_bytes = min(budget.free_bytes // _FREE_SPACE_DIVISOR, budget.working_bytes)
        return min(self._segment_size_bytes, available_bytes)

    def _rotate(self, size_bytes: int) -> OpenSegment:
        self._retire(self._open)
        self._open = None
        spare, self._spare = self._spare, None
        if spare is not None and not spare.has_free_space(size_bytes):
            self._retire(spare)
            spare = None
        self._open = spare or self._create_segment(size_bytes)
        return self._open

    def _retire(self, segment: OpenSegment | None) -> None:
        if segment is not None:
            segment.is_retired = True
            segment.close_if_unused()

    def _create_spare(self) -> None:
        spare: OpenSegment | None = None
        retirement_count = self._retirement_count
        try:
            spare = self._create_segment(0)
        except (OperatingError, FileNotFoundError) as error:  # Not found: the device is gone.
            # The next writer will report the error.
            _logger.debug("cannot preallocate a spare segment file: %s", error)
        with self._lock:
            self._is_creating_spare = False
            if self._is_closed or retirement_count != self._retirement_count:
                self._retire(spare)
            else:
                self._spare = spare

    def _create_segment(self, size_bytes: int, *, is_exact: bool = False) -> OpenSegment:
        """Creates a segment that is large enough for a record of `size_bytes`.

        The directory entry is durable on return. The header is synced with the first record.
        """
        ports = self._ports
        segment_id = generate_token(ports.random, SEGMENT_ID_SIZE_BYTES, ports.is_placed_locally)
        path = self._directory.segment_path(segment_id)
        directory = posixpath.dirname(path)
        size_bytes += SEGMENT_HEADER_SIZE_BYTES
        if not is_exact:
            budget = SpaceBudget.measure(ports.disk, directory)
            size_bytes = max(size_bytes, self._affordable_bytes(budget))
        file = self._ports.disk.create_unnamed(directory)
        try:
            is_locked = file.try_lock()
            assert is_locked, "a newly created segment file cannot already be locked"
            file.allocate(size_bytes)
            file.write_at(
                0, [encode_segment_header(SegmentHeader(self._device_number, segment_id))]
            )
            file.link(path)
            self._ports.disk.sync_directory(directory)
        except BaseException:
            file.close()
            raise
        group = GroupSync(file, path, self._ports.threads)
        return OpenSegment(file, segment_id, size_bytes, group)
