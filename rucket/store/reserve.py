"""Reserves disk space so that data can still be deleted when the disk is full.

A delete needs some space, for a WAL record and index pages, before it frees any. Writes that grow
the store are therefore refused early::

    free space     permitted writes
    ≥ 2 reserves   new blobs, full-size WAL segments, checkpoints
    ≥ 1 reserve    commands that store data
    less           deletes, while any space remains
    none           deletes, after the reserve file has been released

The reserve file protects against another program filling the disk. While the file is absent, only
deletes are accepted. The file is recreated as soon as the free space reaches twice its size.
Commands that revoke access are treated like deletes (`rucket.state.space_use`).
"""

from __future__ import annotations

import logging
import posixpath
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import DeviceError, OperatingError, StorageFullError

if TYPE_CHECKING:
    from rucket.ports.disk import Disk
    from rucket.ports.tasks import Tasks

RESERVE_NAME: Final = "reserve"
RESERVE_BYTES_MAX: Final = 64 * 1024 * 1024
CHECK_INTERVAL_S: Final = 0.25

_CAPACITY_DIVISOR: Final = 16
"""On a small disk, the reserve is 1/16 of the capacity."""

_logger = logging.getLogger(__name__)


def reserve_bytes(capacity_bytes: int) -> int:
    """Returns the size of the reserve for a disk of the given capacity."""
    return min(RESERVE_BYTES_MAX, capacity_bytes // _CAPACITY_DIVISOR)


def free_beyond_reserve(disk: Disk, path: str) -> int:
    """Returns the space available for growing the store. Negative if only deletes are allowed.

    Raises:
        FileNotFoundError: The directory does not exist.
        DeviceError: The free space cannot be determined.
    """
    return disk.free_bytes(path) - 2 * reserve_bytes(disk.capacity_bytes(path))


def has_free_space(disk: Disk, directory: str) -> bool:
    """Returns whether the disk of a data directory has space for commands that store data.

    Raises:
        DeviceError: The free space cannot be determined.
    """
    try:
        return disk.free_bytes(directory) >= reserve_bytes(disk.capacity_bytes(directory))
    except FileNotFoundError as error:
        raise DeviceError(f"{directory} is missing: is its disk mounted?") from error


class Reserve:
    """The reserve on the disk that holds the WAL and the index. Its methods may block briefly.

    Attributes:
        has_free_space: Whether commands that store data are accepted, as of the last call to
            `check`.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        self._path = posixpath.join(directory, RESERVE_NAME)
        self._is_allocated = False
        self.has_free_space = True

    def check(self) -> None:
        """Checks the free space, and recreates a missing reserve file if there is enough space."""
        had_free_space = self.has_free_space
        try:
            self.has_free_space = self._poll()
        except StorageFullError:
            self.has_free_space = False
        except (DeviceError, FileNotFoundError):
            self.has_free_space = True  # The next write will hit the error and report it.
        if had_free_space and not self.has_free_space:
            _logger.error(
                "the disk that holds %s is full. Writes fail with 503 until space is freed. "
                "Clients can still read objects, delete objects and abort uploads. Lifecycle "
                "rules also keep working",
                self._directory,
            )
        elif not had_free_space and self.has_free_space:
            _logger.warning("the disk that holds %s has free space again", self._directory)

    def _poll(self) -> bool:
        free_bytes = self._disk.free_bytes(self._directory)
        size_bytes = reserve_bytes(self._disk.capacity_bytes(self._directory))
        if not self._file_exists():
            if free_bytes < 2 * size_bytes:
                return False
            self._create_file(size_bytes)
            self._is_allocated = True
            free_bytes -= size_bytes
        elif not self._is_allocated and free_bytes >= size_bytes:
            self._allocate_existing_file(size_bytes)
            self._is_allocated = True
            free_bytes = self._disk.free_bytes(self._directory)
        return free_bytes >= size_bytes

    def _allocate_existing_file(self, size_bytes: int) -> None:
        """Fills any holes, which tools such as `rsync --sparse` leave in a copy of the file."""
        try:
            with closing(self._disk.open(self._path, writable=True)) as file:
                file.occupy(size_bytes)
        except DeviceError:
            self._disk.remove(self._path)  # The next check creates a new file.

    def _file_exists(self) -> bool:
        try:
            self._disk.modified_ms(self._path)
        except FileNotFoundError:
            return False
        return True

    def _create_file(self, size_bytes: int) -> None:
        with closing(self._disk.create_unnamed(self._directory)) as file:
            file.occupy(size_bytes)
            with suppress(FileExistsError):
                file.link(self._path)

    def release(self) -> bool:
        """Deletes the reserve file to free space for a delete. Returns whether space was freed."""
        try:
            self._disk.remove(self._path)
            # Some file systems free the blocks only now.
            self._disk.sync_directory(self._directory)
        except (OperatingError, FileNotFoundError):
            return False
        self.has_free_space = False
        _logger.error(
            "the disk that holds %s has no space left for new data. Rucket is now using an "
            "emergency reserve that allows only deletions. Free up or add disk space",
            self._directory,
        )
        return True

    def release_for_start(self) -> None:
        """Releases the reserve if the disk is nearly full, so that startup can create its files."""
        with suppress(OperatingError, FileNotFoundError):
            capacity_bytes = self._disk.capacity_bytes(self._directory)
            if self._disk.free_bytes(self._directory) < reserve_bytes(capacity_bytes):
                self.release()


async def watch_reserve(reserve: Reserve, tasks: Tasks) -> NoReturn:
    """Runs forever, checking the reserve periodically."""
    while True:
        await tasks.run_blocking(reserve.check)
        await tasks.sleep(CHECK_INTERVAL_S)
