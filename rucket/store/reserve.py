"""Room that is kept so that a full disk can be emptied.

Every removal takes some room before it gives any back: a record of the log, pages of the index. So
writes that make a store larger stop early::

    free bytes   ≥ 2 reserves   new blobs, whole segments of the log, checkpoints
                 ≥ 1 reserve    commands that store something
                 less           removals, as long as there is any room
    none left                   the reserve itself, a file of that size, is given back

The file is for the case that another program has filled the disk. While it isn't there, only
removals are taken; it is made again as soon as there is room for two.
"""

from __future__ import annotations

import logging
import posixpath
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import DeviceError, OperatingError, StorageFullError
from rucket.state.commands import (
    ChangeObject,
    CompleteMultipartUpload,
    ConvertUsers,
    CreateBucket,
    CreateMultipartUpload,
    MergeAccessKey,
    MergeBucket,
    MergeEntities,
    MergeUser,
    MergeVersion,
    PutAccessKey,
    PutBucketConfiguration,
    PutEntities,
    PutObject,
    PutPart,
    PutUser,
    RenameObject,
)

if TYPE_CHECKING:
    from rucket.model.records import Record
    from rucket.ports.disk import Disk
    from rucket.ports.tasks import Tasks

RESERVE_NAME: Final = "reserve"
RESERVE_BYTES_MAX: Final = 64 * 1024 * 1024
LOOK_INTERVAL_S: Final = 0.25

_RESERVE_SHARE: Final = 16
"""On a small disk the reserve is this part of it."""

_STORING: Final = (
    CompleteMultipartUpload,
    ConvertUsers,
    CreateBucket,
    CreateMultipartUpload,
    MergeAccessKey,
    MergeBucket,
    MergeEntities,
    MergeUser,
    MergeVersion,
    PutAccessKey,
    PutEntities,
    PutObject,
    PutPart,
    PutUser,
    RenameObject,
)
_LIFECYCLE: Final = "lifecycle"

_logger = logging.getLogger(__name__)


def reserve_bytes(capacity_bytes: int) -> int:
    """How large the reserve of a disk is."""
    return min(RESERVE_BYTES_MAX, capacity_bytes // _RESERVE_SHARE)


def free_beyond_reserve(disk: Disk, path: str) -> int:
    """The room of a disk for writes that make a store larger; less than 0 where only removals may
    go on.

    Raises:
        FileNotFoundError: there is no such directory.
        DeviceError: the room isn't known.
    """
    return disk.free_bytes(path) - 2 * reserve_bytes(disk.capacity_bytes(path))


def stores(command: Record) -> bool:
    """Whether a command is refused when the room that is left is for removals. All others give back
    room, sooner or later, are needed for that, or keep a cluster going.
    """
    if isinstance(command, PutBucketConfiguration):
        return command.configuration != _LIFECYCLE and command.document is not None
    if isinstance(command, ChangeObject):  # a lock may be in the way of removals
        return command.changes.tags is not None or command.changes.acl is not None
    return isinstance(command, _STORING)


class Reserve:
    """The reserve of the disk that log and index are on. Calls block for a moment.

    Attributes:
        has_room: whether commands that store something are taken, as `look` has found last.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        self._path = posixpath.join(directory, RESERVE_NAME)
        self.has_room = True

    def look(self) -> None:
        """Looks how much room there is, and makes the file where it is missing and fits."""
        had_room = self.has_room
        try:
            self.has_room = self._look()
        except StorageFullError:
            self.has_room = False
        except (DeviceError, FileNotFoundError):
            self.has_room = True  # the next write meets the error, and reports it
        if had_room and not self.has_room:
            _logger.error(
                "the disk of %s is full: writes are answered 503 until it has room again. Reads, "
                "deletions, aborted uploads and lifecycle rules go on",
                self._directory,
            )
        elif not had_room and self.has_room:
            _logger.warning("the disk of %s has room again", self._directory)

    def _look(self) -> bool:
        free_bytes = self._disk.free_bytes(self._directory)
        size_bytes = reserve_bytes(self._disk.capacity_bytes(self._directory))
        if not self._is_there():
            if free_bytes < 2 * size_bytes:
                return False
            self._make(size_bytes)
            free_bytes -= size_bytes
        return free_bytes >= size_bytes

    def _is_there(self) -> bool:
        try:
            self._disk.modified_ms(self._path)
        except FileNotFoundError:
            return False
        return True

    def _make(self, size_bytes: int) -> None:
        with closing(self._disk.create_unnamed(self._directory)) as file:
            file.allocate(size_bytes)
            with suppress(FileExistsError):
                file.link(self._path)

    def release(self) -> bool:
        """Gives the room of the file back, for a removal that found none. Returns whether there was
        any to give.
        """
        try:
            self._disk.remove(self._path)
            self._disk.sync_directory(self._directory)  # some give blocks back no earlier
        except (OperatingError, FileNotFoundError):
            return False
        self.has_room = False
        _logger.error(
            "the disk of %s has no room left: its reserve is used, only for removals",
            self._directory,
        )
        return True

    def release_for_start(self) -> None:
        """Gives it back if a start may need it: processes make some small files."""
        with suppress(OperatingError, FileNotFoundError):
            capacity_bytes = self._disk.capacity_bytes(self._directory)
            if self._disk.free_bytes(self._directory) < reserve_bytes(capacity_bytes):
                self.release()


async def watch_reserve(reserve: Reserve, tasks: Tasks) -> NoReturn:
    """Looks again and again, for ever."""
    while True:
        await tasks.run_blocking(reserve.look)
        await tasks.sleep(LOOK_INTERVAL_S)
