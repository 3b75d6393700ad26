"""Reserves disk space so that data can still be deleted when the disk is full.

A delete needs some space, for a WAL record and index pages, before it frees any. Commands that
store data are therefore refused early, as `rucket.store.space_budget` describes.

The reserve file protects against another program filling the disk. While the file is absent, only
deletes are accepted. The file is recreated as soon as the free space reaches twice its size, and a
checkpoint fits beside the file.
Commands that revoke access are treated like deletes (`rucket.state.space_use`).

Compaction never releases the file, because the other program may still be writing and would take
the space. A restart releases it, after the operator has stopped that program.
"""

from __future__ import annotations

import logging
import posixpath
from contextlib import closing, suppress
from functools import partial
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import DeviceError, OperatingError, StorageFullError
from rucket.ports.tasks import next_change_poll
from rucket.store.space_budget import Purpose, SpaceBudget

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.disk import Disk
    from rucket.ports.tasks import Tasks

RESERVE_NAME: Final = "reserve"
CHECK_INTERVAL_S: Final = 0.25

_logger = logging.getLogger(__name__)


def has_free_space(measure: Callable[[], SpaceBudget], directory: str) -> bool:
    """Returns whether the disk of a data directory has space for commands that store data.

    Raises:
        DeviceError: The free space cannot be determined.
    """
    try:
        return measure().allows(Purpose.METADATA)
    except FileNotFoundError as error:
        raise DeviceError(f"{directory} is missing: is its disk mounted?") from error


class Reserve:
    """The reserve on the disk that holds the WAL and the index. Its methods may block briefly.

    Args:
        measure: Returns the budget of the disk. By default, no space is held for a checkpoint.

    Attributes:
        has_free_space: Whether commands that store data are accepted, as of the last call to
            `check`.
    """

    def __init__(
        self, disk: Disk, directory: str, measure: Callable[[], SpaceBudget] | None = None
    ) -> None:
        self._disk = disk
        self._measure = measure or partial(SpaceBudget.measure, disk, directory)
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
        except OperatingError, FileNotFoundError:
            self.has_free_space = True  # The next write will hit the error and report it.
        if had_free_space and not self.has_free_space:
            _logger.error(
                "the disk that holds %s is full. Writes fail with 503 until space is freed. "
                "Clients can still read objects, delete objects and abort uploads. Lifecycle "
                "rules also keep working. Any free space that remains is kept for deletes and for "
                "a checkpoint of the index",
                self._directory,
            )
        elif not had_free_space and self.has_free_space:
            _logger.warning("the disk that holds %s has free space again", self._directory)

    def _poll(self) -> bool:
        budget = self._measure()
        size_bytes = budget.reserve_bytes
        if not self._file_exists():
            if not (
                budget.allows(Purpose.RECOVERY, 2 * size_bytes)
                and budget.allows(Purpose.FREEING, budget.held_bytes + size_bytes)
            ):
                return False
            self._create_file(size_bytes)
            self._is_allocated = True
            return budget.allows(Purpose.METADATA, size_bytes)
        if not self._is_allocated and budget.allows(Purpose.RECOVERY, size_bytes):
            self._allocate_existing_file(size_bytes)
            self._is_allocated = True
            budget = self._measure()
        return budget.allows(Purpose.METADATA)

    def _allocate_existing_file(self, size_bytes: int) -> None:
        """Fills any holes, which tools such as `rsync --sparse` leave in a copy of the file.

        A file that was created for a much larger reserve is replaced.
        """
        try:
            with closing(self._disk.open(self._path, writable=True)) as file:
                is_oversized = file.size_bytes() > size_bytes + size_bytes // 4
                if not is_oversized:
                    file.occupy(size_bytes)
        except DeviceError:
            self._disk.remove(self._path)  # The next check creates a new file.
            return
        if is_oversized:
            self._disk.remove(self._path)
            self._create_file(size_bytes)

    def is_used_up(self) -> bool:
        """Returns whether deletes have used the reserve file and half of the space that it held."""
        budget = SpaceBudget.measure(self._disk, self._directory)
        return budget.is_reserve_low and not self._file_exists()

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
        except OperatingError, FileNotFoundError:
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
            if not SpaceBudget.measure(self._disk, self._directory).allows(Purpose.METADATA):
                self.release()


async def watch_reserve(
    reserve: Reserve, tasks: Tasks, report: Callable[[bool], None] = lambda _: None
) -> NoReturn:
    """Runs forever, checking the reserve periodically and reporting whether the disk is full."""
    while True:
        await tasks.run_blocking(reserve.check)
        report(not reserve.has_free_space)
        if not reserve.has_free_space:
            tasks.note_activity()  # Writes must resume as soon as space is freed.
        await next_change_poll(tasks, CHECK_INTERVAL_S)
