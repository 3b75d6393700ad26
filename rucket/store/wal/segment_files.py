"""The files of the log: their names, and how they are made. `frame` has their contents."""

from __future__ import annotations

import posixpath
from contextlib import closing
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.model.errors import OperatingError, StorageFullError
from rucket.store.reserve import free_beyond_reserve
from rucket.store.small_documents import names_in
from rucket.store.wal.frame import BLOCK_SIZE_BYTES, SegmentHeader, blocks, decode_segment_header

if TYPE_CHECKING:
    from rucket.ports.disk import Disk, File
    from rucket.store.wal.recovery import SegmentEnd

SUFFIX = ".wal"
_UNFINISHED_SUFFIX = ".new"
_ZEROS = bytes(1024 * 1024)
_HASTY_SIZE_BYTES = 4 * 1024 * 1024
_CAPACITY_SHARE = 32
"""A spare takes at most this fraction of its disk, so the spares of two logs fit in one reserve."""


@dataclass(frozen=True, slots=True)
class Spare:
    """A file full of durable zeros that will be the next segment."""

    file: File
    path: str
    size_bytes: int


def segment_name(segment_number: int) -> str:
    """The name of a segment; names are ordered as numbers are."""
    return f"{segment_number:010}{SUFFIX}"


def segment_number_of(name: str) -> int:
    """The number in the name of a segment; 0 for another name."""
    digits = name.partition(".")[0]
    number = int(digits) if digits.isdecimal() else 0
    return number if name == segment_name(number) else 0


def segment_names(disk: Disk, directory: str) -> list[str]:
    """The names of the segments of a log, in order; none where there is no such directory."""
    return [name for name in names_in(disk, directory) if name.endswith(SUFFIX)]


def read_segment_bytes(disk: Disk, path: str, size_bytes: int | None = None) -> bytes:
    """The beginning of a segment; all of it where no size is given.

    Raises:
        FileNotFoundError: it isn't there.
        DeviceError: it can't be read.
    """
    with closing(disk.open(path)) as file:
        return file.read_at(0, file.size_bytes() if size_bytes is None else size_bytes)


class SegmentFiles:
    """The segments in `directory`. All calls block.

    Args:
        segment_size_bytes: the size of new segments; larger batches get larger ones.
    """

    def __init__(self, disk: Disk, directory: str, segment_size_bytes: int) -> None:
        self._disk = disk
        self._directory = directory
        self._segment_size_bytes = blocks(segment_size_bytes)
        self._spare_count = 0

    def prepare(self) -> list[str]:
        """Makes the directory where it is missing, removes a segment that a crash left unfinished,
        and returns the names of all segments, in order.
        """
        self._disk.make_directory(self._directory)
        names = self._disk.list_directory(self._directory)
        for name in names:
            if name.endswith(_UNFINISHED_SUFFIX):
                self._disk.remove(self.path(name))
        return [name for name in names if name.endswith(SUFFIX)]

    def path(self, name: str) -> str:
        """The path of a file."""
        return posixpath.join(self._directory, name)

    def read_header(self, name: str) -> SegmentHeader:
        """The header of a segment.

        Raises:
            CorruptionError, UnknownFormatError: see `decode_segment_header`.
        """
        return decode_segment_header(self.read(name, BLOCK_SIZE_BYTES), self.path(name))

    def size_bytes(self, name: str) -> int:
        """How large a segment is."""
        with closing(self._disk.open(self.path(name))) as file:
            return file.size_bytes()

    def read(self, name: str, size_bytes: int | None = None) -> bytes:
        """The beginning of a segment; all of it where no size is given."""
        return read_segment_bytes(self._disk, self.path(name), size_bytes)

    def make_durable(self, name: str, end: SegmentEnd) -> None:
        """Writes once more, and syncs, the frames that no later frame knows durable.

        After a crash of the process they may be in the page cache only, and after a failed sync the
        kernel takes them for clean though they never reached the device. They are about to be read,
        so they have to be durable.
        """
        if end.unsynced_offset is None:
            return
        with closing(self._disk.open(self.path(name), writable=True)) as file:
            offset = end.unsynced_offset
            file.write_at(offset, [file.read_at(offset, end.offset - offset)])
            file.sync_data()

    def resume(self, name: str) -> File:
        """A segment to go on in."""
        # Killed before it had synced it, the node that made the segment left a name that only the
        # page cache knows. Frames are about to be acknowledged under it.
        self._disk.sync_directory(self._directory)
        return self._disk.open(self.path(name), writable=True)

    def make_spare_at_once(self, room_bytes: int) -> Spare:
        """As `make_spare`, for a waiting writer: a small one."""
        return self._make_spare(
            max(min(self._segment_size_bytes, _HASTY_SIZE_BYTES), BLOCK_SIZE_BYTES + room_bytes)
        )

    def make_spare_in_advance(self) -> Spare:
        """As `make_spare`, before a writer needs it, and smaller on a small disk.

        A node of a cluster has two logs, which create their spares at the same time when the node
        catches up. Full-size spares could take all the space that deletions have just freed.

        Raises:
            StorageFullError: too little would be left for removals.
        """
        share_bytes = blocks(self._disk.capacity_bytes(self._directory) // _CAPACITY_SHARE)
        size_bytes = min(self._segment_size_bytes, max(share_bytes, _HASTY_SIZE_BYTES))
        if free_beyond_reserve(self._disk, self._directory) < size_bytes:
            raise StorageFullError(
                f"{self._directory}: the remaining room is reserved for removals"
            )
        return self._make_spare(size_bytes)

    def make_spare(self, room_bytes: int = 0) -> Spare:
        """A file for a segment with room for a frame of `room_bytes`, full of zeros that are really
        written: a sync of blocks that are only reserved has to write the file system's metadata
        too, and takes several times as long.
        """
        return self._make_spare(max(self._segment_size_bytes, BLOCK_SIZE_BYTES + room_bytes))

    def _make_spare(self, size_bytes: int) -> Spare:
        self._spare_count += 1
        path = self.path(f"spare-{self._spare_count}{_UNFINISHED_SUFFIX}")
        file = self._disk.create(path)
        try:
            for offset in range(0, size_bytes, len(_ZEROS)):
                file.write_at(offset, [_ZEROS[: size_bytes - offset]])
            file.sync_data()
        except OperatingError:
            file.close()
            self._disk.remove(path)
            raise
        return Spare(file, path, size_bytes)

    def make_segment(self, spare: Spare, header: SegmentHeader) -> None:
        """Makes a spare a segment. Its name appears when all of it is durable, so a segment that
        can be seen is whole; on return the name is durable as well.
        """
        spare.file.write_at(0, [header.encode()])
        spare.file.sync_data()
        self._disk.rename(spare.path, self.path(segment_name(header.segment_number)))
        self._disk.sync_directory(self._directory)

    def remove(self, header: SegmentHeader) -> None:
        """Removes a segment, durably, so that those of a log always follow on one another."""
        self._disk.remove(self.path(segment_name(header.segment_number)))
        self._disk.sync_directory(self._directory)
