"""Rebuilds the index of a stopped server from the checkpoints and the log.

The old index is replaced only after the new index is known to be complete.
"""

from __future__ import annotations

import asyncio
import posixpath
from contextlib import closing
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.datadir.cluster_membership import is_cluster_node
from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import (
    ConfigurationError,
    CorruptionError,
    DataDirectoryError,
    DeviceError,
    OutdatedFormatError,
    UnknownFormatError,
)
from rucket.recovery.exclusive_access import offline
from rucket.recovery.lost_records import filler_batches
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.rows import applied_position, put_applied_position
from rucket.store.checkpoints.files import describe_checkpoint, list_checkpoints, verify_checkpoint
from rucket.store.checkpoints.held_space import release_placeholders
from rucket.store.checkpoints.retention import remove_checkpoints_after
from rucket.store.index.replacement import (
    discard_staged_index,
    finish_replacement,
    replace_index,
    staging_path,
)
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader
from rucket.store.rebuilding import is_replayable_from, load_checkpoint, replay_entries
from rucket.store.wal.reader import LogExtent, log_extent, read_entries
from rucket.store.wal.repair import highest_readable_position
from rucket.store.wal.wal import Wal

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.recovery.report import Progress
    from rucket.store.checkpoints.files import CheckpointFile


@dataclass(frozen=True, slots=True)
class RebuildOptions:
    """The operator's options for a rebuild.

    Attributes:
        checkpoint: the checkpoint to start from, instead of choosing automatically.
        accept_loss: proceed even if the new index lacks acknowledged writes.
    """

    checkpoint: Path | None = None
    from_log_only: bool = False
    accept_loss: bool = False


@dataclass(frozen=True, slots=True)
class RebuildResult:
    """The result of a rebuild.

    Attributes:
        position: the newest record in the new index.
        checkpoint_position: the position of the starting checkpoint, or 0 if none was used.
        old_position: the newest record in the old index, or None if that index is unreadable.
    """

    position: int
    checkpoint_position: int
    old_position: int | None


def rebuild_index(data_dir: Path, choice: RebuildOptions, progress: Progress) -> RebuildResult:
    """Builds a new index next to the old index and then swaps it in. A crash at any point leaves
    either the old or the new index.

    Raises:
        ConfigurationError: the path is not a data directory, a server is using it, or the requested
            checkpoint does not match the log.
        CorruptionError: the log and checkpoints are unreadable, incomplete, or lack acknowledged
            writes. Nothing was changed.
        StorageFullError, DeviceError: a disk operation failed. Nothing was changed.
    """
    with offline(data_dir):
        return rebuild_locked_index(DataDirectory(str(data_dir), OsDisk()), choice, progress)


def rebuild_locked_index(
    directory: DataDirectory, choice: RebuildOptions, progress: Progress
) -> RebuildResult:
    """Like `rebuild_index`, for a caller that already holds the lock on the data directory."""
    disk = OsDisk()
    disk.make_directory(posixpath.dirname(directory.index))
    finish_replacement(disk, directory.index)
    log = log_extent(disk, directory.log)
    checkpoint = _choose_checkpoint(disk, directory, log, choice)
    position = _position_after(log, checkpoint)
    old = _applied_position_of(directory.index)
    old_position = None if old is None else old[0]
    if not choice.accept_loss:
        _refuse_loss(disk, directory, position, old_position)
    start = 0 if checkpoint is None else checkpoint.position
    release_placeholders(disk, directory.checkpoints)
    newest, hlc = _newest_used_position(disk, directory, old) if choice.accept_loss else (0, 0)
    log_last = -1 if log is None else log.last_sequence_number
    try:
        _build(disk, directory, checkpoint, position, progress)
        if log_last < position < newest:  # `accept-index` will start a log after this position.
            with closing(SqliteIndex(staging_path(directory.index), disk)) as new:
                with new.transaction() as transaction:
                    put_applied_position(transaction, newest, hlc)
                new.sync()
    except BaseException:
        discard_staged_index(disk, directory.index)
        raise
    replace_index(disk, directory.index)
    remove_checkpoints_after(disk, directory.checkpoints, position)
    if log_last == position < newest:
        asyncio.run(_extend_log(disk, directory, newest, hlc))
    return RebuildResult(position, start, old_position)


def _newest_used_position(
    disk: OsDisk, directory: DataDirectory, old: tuple[int, int] | None
) -> tuple[int, int]:
    """Returns the highest sequence number and timestamp that new records must not reuse."""
    if is_cluster_node(directory, disk):  # The other nodes supply the lost records.
        return 0, 0
    found = [(each.position, each.hlc) for each in list_checkpoints(disk, directory.checkpoints)]
    found += [old or (0, 0), highest_readable_position(disk, directory.log)]
    return max(number for number, _ in found), max(hlc for _, hlc in found)


async def _extend_log(disk: OsDisk, directory: DataDirectory, last: int, hlc: int) -> None:
    random = SystemRandom()
    with (
        closing(AsyncioTasks(1)) as tasks,
        closing(Wal(disk, directory.log, tasks, SystemClock(), random)) as log,
    ):
        log.open()
        for batch in filler_batches(log.last_sequence_number(), last, hlc, random):
            log.append_entries_blocking(list(batch))


def _build(
    disk: OsDisk,
    directory: DataDirectory,
    checkpoint: CheckpointFile | None,
    position: int,
    progress: Progress,
) -> None:
    """Builds and closes a new index next to the old index."""
    start = 0
    with closing(SqliteIndex(staging_path(directory.index), disk)) as new:
        if checkpoint is not None:
            load_checkpoint(new, disk, checkpoint, progress)
            start = checkpoint.position
        if position > start:
            replay_entries(new, read_entries(disk, directory.log, start), position, progress)
        with new.snapshot() as snapshot:
            applied, _ = applied_position(snapshot)
    if applied != position:
        raise CorruptionError(
            directory.log,
            f"log replay ended at record {applied}, but should have reached record {position}",
        )


def _choose_checkpoint(
    disk: OsDisk, directory: DataDirectory, log: LogExtent | None, choice: RebuildOptions
) -> CheckpointFile | None:
    """Returns the checkpoint to start from, or None to rebuild from the log alone."""
    if choice.checkpoint is not None:
        try:
            chosen = describe_checkpoint(disk, str(choice.checkpoint))
        except FileNotFoundError as error:
            raise ConfigurationError(f"there is no checkpoint {choice.checkpoint}") from error
        if log is not None and not is_replayable_from(chosen, log) and not choice.accept_loss:
            raise ConfigurationError(
                f"cannot rebuild from {choice.checkpoint}: the checkpoint and the log do not line "
                f"up. The checkpoint is at record {chosen.position}, but the log contains records "
                f"{log.first_sequence_number} to {log.last_sequence_number}. Specify another "
                "checkpoint"
            )
        verify_checkpoint(disk, chosen.path)
        return chosen
    if not choice.from_log_only:
        for checkpoint in reversed(list_checkpoints(disk, directory.checkpoints)):
            is_lost = log is None or checkpoint.position > log.last_sequence_number
            if (log is not None and is_replayable_from(checkpoint, log)) or (
                is_lost and choice.accept_loss
            ):
                try:
                    verify_checkpoint(disk, checkpoint.path)
                except CorruptionError:
                    continue  # an older checkpoint may be intact
                return checkpoint
    if log is None or log.first_sequence_number > 1:
        reason = (
            "there is no log"
            if log is None
            else f"the log begins with record {log.first_sequence_number}"
        )
        raise CorruptionError(
            directory.log,
            f"{reason}, and no checkpoint covers the earlier records: restore the data directory "
            "from a backup",
        )
    return None


def _position_after(log: LogExtent | None, checkpoint: CheckpointFile | None) -> int:
    if checkpoint is not None and (log is None or not is_replayable_from(checkpoint, log)):
        return checkpoint.position
    return 0 if log is None else log.last_sequence_number


def _refuse_loss(
    disk: OsDisk, directory: DataDirectory, position: int, old_position: int | None
) -> None:
    known = max(
        (each.position for each in list_checkpoints(disk, directory.checkpoints)), default=0
    )
    if max(known, old_position or 0) > position:
        evidence = (
            f"the index has applied record {old_position}"
            if (old_position or 0) >= known
            else (f"a checkpoint is at record {known}")
        )
        raise CorruptionError(
            "the write-ahead log",
            f"the log is readable only up to record {position}, but {evidence}. A rebuild would "
            "lose acknowledged records. Run `rucket repair accept-index` to keep the current "
            "index, or pass --accept-loss to rebuild without the unreadable records",
        )


def _applied_position_of(index_path: str) -> tuple[int, int] | None:
    """Returns an index's newest record and its timestamp, or None if the index is unreadable."""
    try:
        reader = SqliteIndexReader(index_path, is_read_only=True)
    except (
        CorruptionError,
        DataDirectoryError,
        DeviceError,
        OutdatedFormatError,
        UnknownFormatError,
    ):
        return None
    try:
        with reader.snapshot() as snapshot:
            return applied_position(snapshot)
    except CorruptionError, DeviceError:
        return None
    finally:
        reader.close()
