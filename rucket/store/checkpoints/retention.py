"""Checkpoint retention. A node keeps two checkpoints, plus all WAL records after the older one.

The index can therefore be rebuilt even if the newer checkpoint turns out to be damaged. A node with
fewer than two checkpoints keeps its entire WAL. `rucket.store.checkpoints.metadata_space` decides
when the disk cannot afford this fallback.
"""

from __future__ import annotations

import contextlib
import logging
import posixpath
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.state.rows import applied_position
from rucket.store.checkpoints.files import (
    checkpoint_path,
    list_checkpoints,
    no_pace,
    publish,
    verify_checkpoint,
    write_unfinished,
)
from rucket.store.checkpoints.snapshot_space import guard_space
from rucket.store.space_budget import Purpose, SpaceBudget, reserved_space_error

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.disk import Disk
    from rucket.ports.index import IndexReader
    from rucket.store.checkpoints.files import CheckpointFile, Pace
    from rucket.store.checkpoints.metadata_space import MetadataSpace

RETAINED_COUNT: Final = 2
DAMAGED_SUFFIX: Final = ".damaged"

_TRIMMING: Final = (
    "Rucket is removing old log records, so the index cannot be rebuilt until the next checkpoint. "
    "Delete objects or add disk space"
)
_NOT_TRIMMING: Final = (
    "Deletes will soon fail, because the log is needed to rebuild the index. Free up or add disk "
    "space. Otherwise, create a backup, and restart with storage.wal.trim_without_checkpoint"
)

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


class BudgetedLogRetention:
    """Like `CheckpointLogRetention`, but retains only what the disk can afford.

    Args:
        synced: Returns the newest record that is durable in the WAL.
        is_reserve_used_up: Returns whether deletes are about to fail. This call blocks.
        may_trim: Whether the index may become this node's only copy of the metadata.
    """

    def __init__(
        self,
        space: MetadataSpace,
        synced: Callable[[], int],
        is_reserve_used_up: Callable[[], bool],
        *,
        may_trim: bool = False,
    ) -> None:
        self._may_trim = may_trim
        self._space = space
        self._synced = synced
        self._is_reserve_used_up = is_reserve_used_up
        self._with_fallback = CheckpointLogRetention(space.disk, space.checkpoints)
        self._has_warned = False

    def first_needed(self) -> int | None:
        """Returns the first record that a rebuild needs, or None if deletes need the space."""
        usage = self._space.measure()
        if usage.missing_bytes and self._is_reserve_used_up():
            if not self._has_warned:
                _logger.error(
                    "the disk that holds %s has no space for a checkpoint or for further deletes. "
                    "%s",
                    self._space.root,
                    _TRIMMING if self._may_trim else _NOT_TRIMMING,
                )
            self._has_warned = True
            if self._may_trim:
                return None
        self._has_warned = self._has_warned and bool(usage.missing_bytes)
        # An older checkpoint keeps its log until the checkpoint job has removed it.
        if len(usage.checkpoints) == 1 and not self._space.keeps_fallback(usage):
            position = usage.checkpoints[0].position
            if position <= self._synced():
                return position + 1
        return self._with_fallback.first_needed()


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

    def take(self) -> CheckpointFile:
        """Creates a durable checkpoint, then removes the checkpoints that are no longer needed.

        Raises:
            CorruptionError: An index row is corrupt.
            StorageFullError, DeviceError: The checkpoint cannot be written. Earlier checkpoints are
                kept.
        """
        self._disk.make_directory(self._directory)
        self._remove_unfinished()
        pace = guard_space(
            self._disk, self._index, self._directory, self._check_space_and_pace, Purpose.FREEING
        )
        with self._index.snapshot() as snapshot:
            path = checkpoint_path(self._directory, applied_position(snapshot)[0])
            written = write_unfinished(self._disk, path, snapshot, pace)
        # The node may trim its log as soon as the file has its final name.
        checkpoint = publish(
            self._disk, written, lambda it: verify_checkpoint(self._disk, it, self._pace)
        )
        self._prune(RETAINED_COUNT, verified=path)
        return checkpoint

    def _check_space_and_pace(self, size_bytes: int) -> None:
        if not SpaceBudget.measure(self._disk, self._directory).allows(Purpose.FREEING):
            raise reserved_space_error(self._directory)
        self._pace(size_bytes)

    def remove_fallback(self) -> None:
        """Removes all checkpoints before the newest intact checkpoint.

        The WAL must be durable up to the newest checkpoint.
        """
        self._prune(1)

    def remove_unusable(self, log_start: int) -> None:
        """Removes unfinished checkpoints, and the checkpoints that the WAL no longer continues."""
        self._disk.make_directory(self._directory)
        self._remove_unfinished()
        for checkpoint in list_checkpoints(self._disk, self._directory):
            if checkpoint.position + 1 < log_start:
                self._disk.remove(checkpoint.path)

    def _prune(self, count: int, verified: str = "") -> None:
        """Removes old checkpoints once `count` newer checkpoints have been fully verified."""
        intact_count = 0
        for checkpoint in reversed(list_checkpoints(self._disk, self._directory)):
            path = checkpoint.path
            if intact_count == count:
                self._disk.remove(path)
            elif path == verified or verify_or_quarantine(self._disk, path, self._pace):
                intact_count += 1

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
