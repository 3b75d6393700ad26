"""Names and creates the segment files of the WAL. The `frame` module defines their contents."""

from __future__ import annotations

import posixpath
from contextlib import closing
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.model import layout
from rucket.model.errors import OperatingError
from rucket.store.small_documents import list_directory_or_empty
from rucket.store.space_budget import Purpose, SpaceBudget, reserved_space_error
from rucket.store.wal.frame import (
    BLOCK_SIZE_BYTES,
    SegmentHeader,
    decode_segment_header,
    round_up_to_block,
)

if TYPE_CHECKING:
    from rucket.ports.disk import Disk, File
    from rucket.store.wal.recovery import SegmentEnd

SUFFIX = ".wal"
_TEMPORARY_SUFFIX = ".new"
_ZEROS = bytes(1024 * 1024)
_ON_DEMAND_SIZE_BYTES = 4 * 1024 * 1024
_UNSYNCED_BYTES_MAX = 4 * 1024 * 1024
"""A commit's sync waits on the device behind the zeros, so they are written in small steps."""

_KEPT_FREE_BYTES = 512 * 1024
"""The space that a reduced segment leaves for the index, which must still apply the records."""


@dataclass(frozen=True, slots=True)
class SpareSegment:
    """A synced, zero-filled file that will become the next segment."""

    file: File
    path: str
    size_bytes: int


def segment_name(segment_number: int) -> str:
    """Returns the file name of a segment. Names sort in numeric order."""
    return f"{segment_number:010}{SUFFIX}"


def segment_number_of(name: str) -> int:
    """Parses the number from a segment's file name. Returns 0 for any other name."""
    digits = name.partition(".")[0]
    number = int(digits) if digits.isdecimal() else 0
    return number if name == segment_name(number) else 0


def segment_names(disk: Disk, directory: str) -> list[str]:
    """Returns the segment names in order, or an empty list if the directory is missing."""
    return list_directory_or_empty(disk, directory, layout.LOG_SEGMENTS)


def read_segment_bytes(disk: Disk, path: str, size_bytes: int | None = None) -> bytes:
    """Reads the first `size_bytes` bytes of a segment, or the whole segment by default.

    Raises:
        FileNotFoundError: The segment does not exist.
        DeviceError: The segment cannot be read.
    """
    with closing(disk.open(path)) as file:
        return file.read_at(0, file.size_bytes() if size_bytes is None else size_bytes)


class SegmentFiles:
    """The segment files in `directory`. All calls block.

    Args:
        segment_size_bytes: Size of new segments. A segment is enlarged if a batch does not fit.
    """

    def __init__(self, disk: Disk, directory: str, segment_size_bytes: int) -> None:
        self._disk = disk
        self._directory = directory
        self._segment_size_bytes = round_up_to_block(segment_size_bytes)
        self._on_demand_bytes = min(self._segment_size_bytes, _ON_DEMAND_SIZE_BYTES)
        self._spare_count = 0

    def prepare(self) -> list[str]:
        """Creates the directory if necessary and removes unfinished segments left by a crash.

        Returns the names of all segments, in order.
        """
        self._disk.make_directory(self._directory)
        names = self._disk.list_directory(self._directory, layout.LOG)
        for name in names:
            if layout.SPARE_SEGMENTS.has_file(name):
                self._disk.remove(self.path(name))
        return [name for name in names if layout.LOG_SEGMENTS.has_file(name)]

    def path(self, name: str) -> str:
        """Returns the path of a file in the WAL directory."""
        return posixpath.join(self._directory, name)

    def read_header(self, name: str) -> SegmentHeader:
        """Reads the header of a segment.

        Raises:
            CorruptionError, UnknownFormatError: See `decode_segment_header`.
        """
        return decode_segment_header(self.read(name, BLOCK_SIZE_BYTES), self.path(name))

    def size_bytes(self, name: str) -> int:
        """Returns the file size of a segment."""
        with closing(self._disk.open(self.path(name))) as file:
            return file.size_bytes()

    def read(self, name: str, size_bytes: int | None = None) -> bytes:
        """Reads the first `size_bytes` bytes of a segment, or the whole segment by default."""
        return read_segment_bytes(self._disk, self.path(name), size_bytes)

    def make_durable(self, name: str, end: SegmentEnd) -> None:
        """Rewrites and syncs a segment's trailing frames, which may not be durable yet.

        After a process crash, these frames may exist only in the page cache. After a failed sync,
        the kernel treats them as clean although they never reached the device. They must be durable
        before they are replayed.
        """
        if end.unsynced_offset is None:
            return
        with closing(self._disk.open(self.path(name), writable=True)) as file:
            offset = end.unsynced_offset
            file.write_at(offset, [file.read_at(offset, end.offset - offset)])
            file.sync_data()

    def resume(self, name: str) -> File:
        """Opens an existing segment for appending."""
        # If the previous process was killed before syncing the directory, the segment's name exists
        # only in the page cache. The name must be durable before new frames are acknowledged.
        self._disk.sync_directory(self._directory)
        return self._disk.open(self.path(name), writable=True)

    def create_spare_on_demand(self, needed_bytes: int) -> SpareSegment:
        """Creates a small spare segment quickly, because a writer is waiting for it."""
        return self._create_spare(max(self._on_demand_bytes, BLOCK_SIZE_BYTES + needed_bytes))

    def create_reduced_spare(self, needed_bytes: int, *, is_trimmed: bool) -> SpareSegment | None:
        """Creates a spare segment from half of the free space, after the usual size did not fit.

        Args:
            is_trimmed: Whether only one segment remains. That segment cannot be removed before it
                has a successor, so the spare may use the last free blocks.

        Returns:
            None if no smaller segment fits.
        """
        free_bytes = SpaceBudget.measure(self._disk, self._directory).free_bytes
        size_bytes = max(round_up_to_block(free_bytes // 2), BLOCK_SIZE_BYTES + needed_bytes)
        usable_bytes = free_bytes if is_trimmed else free_bytes - _KEPT_FREE_BYTES
        if size_bytes > min(usable_bytes, self._on_demand_bytes):
            return None
        return self._create_spare(size_bytes)

    def preallocate_spare(self) -> SpareSegment:
        """Creates a spare segment before it is needed. The segment is smaller on a small disk.

        A cluster node has two logs, which create their spares at the same time when the node
        catches up. On a small disk, two full-size spares could take all the space that deletions
        have just freed.

        Raises:
            StorageFullError: Too little space would remain for deletes.
        """
        budget = SpaceBudget.measure(self._disk, self._directory)
        size_bytes = min(self._segment_size_bytes, round_up_to_block(budget.working_bytes))
        if budget.is_tight:  # The log is trimmed in whole segments.
            size_bytes = min(size_bytes, _ON_DEMAND_SIZE_BYTES)
        if not budget.allows(Purpose.DATA, size_bytes):
            raise reserved_space_error(self._directory)
        return self._create_spare(size_bytes)

    def create_spare(self, needed_bytes: int = 0) -> SpareSegment:
        """Creates a zero-filled spare segment that can hold a frame of the given size.

        The zeros are actually written to disk. If the space were only preallocated, later syncs
        would also have to write file system metadata, and would take several times as long.
        """
        return self._create_spare(max(self._segment_size_bytes, BLOCK_SIZE_BYTES + needed_bytes))

    def _create_spare(self, size_bytes: int) -> SpareSegment:
        self._spare_count += 1
        path = self.path(f"spare-{self._spare_count}{_TEMPORARY_SUFFIX}")
        file = self._disk.create(path)
        try:
            for offset in range(0, size_bytes, len(_ZEROS)):
                file.write_at(offset, [_ZEROS[: size_bytes - offset]])
                end = offset + len(_ZEROS)
                if end >= size_bytes or end % _UNSYNCED_BYTES_MAX == 0:
                    file.sync_data()
        except OperatingError:
            file.close()
            self._disk.remove(path)
            raise
        return SpareSegment(file, path, size_bytes)

    def discard_spare(self, spare: SpareSegment) -> None:
        """Frees the space of a spare that will not be used."""
        spare.file.close()
        self._disk.remove(spare.path)

    def activate_spare(self, spare: SpareSegment, header: SegmentHeader) -> None:
        """Durably turns a spare into a segment.

        The file is renamed only after it is synced, so a visible segment is always complete.
        """
        spare.file.write_at(0, [header.encode()])
        spare.file.sync_data()
        self._disk.rename(spare.path, self.path(segment_name(header.segment_number)))
        self._disk.sync_directory(self._directory)

    def remove(self, header: SegmentHeader) -> None:
        """Removes a segment and syncs the directory, so that a crash cannot leave a gap."""
        self._disk.remove(self.path(segment_name(header.segment_number)))
        self._disk.sync_directory(self._directory)
