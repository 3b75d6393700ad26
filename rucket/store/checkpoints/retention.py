"""Checkpoint retention. A node keeps two checkpoints, plus all WAL records after the older one.

The index can therefore be rebuilt even if the newer checkpoint turns out to be damaged. A node with
fewer than two checkpoints keeps its entire WAL.
"""

from __future__ import annotations

import contextlib
import logging
import posixpath
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.model.errors import CorruptionError, StorageFullError, UnknownFormatError
from rucket.store.checkpoints.files import (
    list_checkpoints,
    no_pace,
    verify_checkpoint,
    write_checkpoint,
)
from rucket.store.checkpoints.snapshot_space import guard_space
from rucket.store.reserve import free_beyond_reserve

if TYPE_CHECKING:
    from rucket.ports.disk import Disk
    from rucket.ports.index import IndexReader
    from rucket.store.checkpoints.files import CheckpointFile, Pace

RETAINED_COUNT: Final = 2
DAMAGED_SUFFIX: Final = ".damaged"

_logger = logging.getLogger(__name__)


class CheckpointLogRetention:
    """Reports to `Store` which part of the WAL must be retained for the checkpoints."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory

    def first_needed(self) -> int:
        """Returns the sequence number of the first record after the second-newest checkpoint.

        Returns 1 if there are fewer than two checkpoints.
        """
        checkpoints = list_checkpoints(self._disk, self._directory)
        if len(checkpoints) < RETAINED_COUNT:
            return 1
        return checkpoints[-RETAINED_COUNT].position + 1


def remove_checkpoints_after(disk: Disk, directory: str, position: int) -> None:
    """Durably removes the checkpoints that are newer than `position`.

    Such checkpoints include lost or discarded records whose sequence numbers will be reused.
    """
    lost = [each for each in list_checkpoints(disk, directory) if each.position > position]
    for checkpoint in lost:
        _logger.warning(
            "removing checkpoint %s, because it includes records that are missing from the log",
            checkpoint.path,
        )
        disk.remove(checkpoint.path)
    if lost:
        disk.sync_directory(directory)


class CheckpointManager:
    """Creates checkpoints and removes old checkpoints. All calls block.

    Args:
        directory: The checkpoint directory, created on demand.
        index: A dedicated reader, because a checkpoint is a single long transaction.
        pace: See `write_checkpoint`.
    """

    def __init__(
        self, disk: Disk, directory: str, index: IndexReader, pace: Pace = no_pace
    ) -> None:
        self._disk = disk
        self._directory = directory
        self._index = index
        self._pace = pace

    def newest_position(self) -> int:
        """Returns the position of the newest checkpoint, or 0 if there is none."""
        checkpoints = list_checkpoints(self._disk, self._directory)
        return checkpoints[-1].position if checkpoints else 0

    def take(self) -> CheckpointFile:
        """Creates a durable checkpoint, then removes the checkpoints that are no longer needed.

        Raises:
            CorruptionError: An index row is corrupt.
            StorageFullError, DeviceError: The checkpoint cannot be written. Earlier checkpoints are
                kept.
        """
        self._disk.make_directory(self._directory)
        self._remove_unfinished()
        pace = guard_space(self._disk, self._index, self._directory, self._check_space_and_pace)
        with self._index.snapshot() as snapshot:
            checkpoint = write_checkpoint(self._disk, self._directory, snapshot, pace)
        self._prune()
        return checkpoint

    def _check_space_and_pace(self, size_bytes: int) -> None:
        if free_beyond_reserve(self._disk, self._directory) < 0:
            raise StorageFullError(
                f"{self._directory}: the disk is almost full, and the remaining space is "
                "reserved for deletions"
            )
        self._pace(size_bytes)

    def _prune(self) -> None:
        """Removes old checkpoints once two newer checkpoints have been fully verified."""
        intact: list[CheckpointFile] = []
        for checkpoint in reversed(list_checkpoints(self._disk, self._directory)):
            if len(intact) == RETAINED_COUNT:
                self._disk.remove(checkpoint.path)
            elif verify_or_quarantine(self._disk, checkpoint.path, self._pace):
                intact.append(checkpoint)

    def _remove_unfinished(self) -> None:
        for name in self._disk.list_directory(self._directory, layout.UNFINISHED_CHECKPOINTS):
            with contextlib.suppress(FileNotFoundError):
                self._disk.remove(posixpath.join(self._directory, name))


def verify_or_quarantine(disk: Disk, path: str, pace: Pace = no_pace) -> bool:
    """Returns whether a checkpoint is intact. A damaged checkpoint is durably set aside."""
    try:
        verify_checkpoint(disk, path, pace)
    except (CorruptionError, UnknownFormatError) as error:
        _logger.error("a checkpoint is unusable: %s. The file is kept as *.damaged", error)  # noqa: TRY400 -- the message says it all
        disk.rename(path, path + DAMAGED_SUFFIX)
        disk.sync_directory(posixpath.dirname(path))
        return False
    return True
