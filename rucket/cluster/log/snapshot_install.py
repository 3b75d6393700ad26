"""Installs another node's checkpoint if this node is too far behind to catch up from a WAL.

1. The running node fetches the checkpoint in chunks, verifies it, renames the finished file, and
  exits.
2. On the next start, the node finds that file and replaces all index rows with the rows in it. The
  node then starts a new WAL after the checkpoint's position, and keeps the file as its only
  checkpoint. The checkpoint and the WAL together cover the whole history.

A new node loads the rows in many transactions. A returning node needs a single transaction, because
its other processes keep running and may be about to act on a read barrier or a commit. They must
never see an index that lacks rows. A new node (at position 0) is not at risk, because it has not
yet completed a barrier or a commit.

If the process is killed at any point, the next start repeats the work. A checkpoint that does not
fit on the disk is discarded, so that the node starts and fetches the cluster's newest checkpoint.
"""

from __future__ import annotations

import logging
import posixpath
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.messages import CheckpointPiece, FetchCheckpoint
from rucket.cluster.log.consensus_state import RestartRequiredError
from rucket.model.errors import DeviceError, OperatingError, StorageFullError
from rucket.state.rows import applied_position
from rucket.store.checkpoints.files import (
    checkpoint_path,
    describe_checkpoint,
    list_checkpoints,
    read_checkpoint,
    verify_checkpoint,
)
from rucket.store.rebuilding import clear_partial_load, clear_rows, load_checkpoint, put_rows
from rucket.store.wal.repair import create_empty_log
from rucket.store.wal.segment_files import segment_names, segment_number_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.disk import Disk, File
    from rucket.ports.index import Index
    from rucket.ports.random import Random

_CHUNK_SIZE_BYTES: Final = 2 * 1024 * 1024
_NAME: Final = "checkpoint"
_PARTIAL_NAME: Final = "checkpoint.new"

_logger = logging.getLogger(__name__)


class SnapshotFetchedError(RestartRequiredError):
    """This node has fetched a checkpoint and must restart to install it."""


@dataclass(frozen=True, slots=True)
class SnapshotPaths:
    """The directories for the fetched checkpoint, the local checkpoints and the WAL."""

    snapshot: str
    checkpoints: str
    log: str


def newest_checkpoint(disk: Disk, directory: str) -> int:
    """Returns the position of the newest checkpoint, or 0 if there is none. This call blocks."""
    checkpoints = list_checkpoints(disk, directory)
    return checkpoints[-1].position if checkpoints else 0


def pending_snapshot_position(disk: Disk, paths: SnapshotPaths) -> int:
    """Returns the position of the checkpoint that awaits installation, or 0. This call blocks."""
    try:
        return describe_checkpoint(disk, posixpath.join(paths.snapshot, _NAME)).position
    except FileNotFoundError:
        return 0


def read_checkpoint_chunk(disk: Disk, directory: str, request: FetchCheckpoint) -> CheckpointPiece:
    """Reads a chunk of a checkpoint for another node. This call blocks."""
    for checkpoint in list_checkpoints(disk, directory):
        if checkpoint.position == request.position:
            with suppress(FileNotFoundError), closing(disk.open(checkpoint.path)) as file:
                chunk_bytes = min(request.size_bytes_max or _CHUNK_SIZE_BYTES, _CHUNK_SIZE_BYTES)
                data = file.read_at(request.offset, chunk_bytes)
                size_bytes = checkpoint.size_bytes
                return CheckpointPiece(request.position, request.offset, size_bytes, data)
    return CheckpointPiece(request.position, request.offset, 0, b"")


class IncomingSnapshot:
    """A checkpoint that is being fetched."""

    def __init__(self, disk: Disk, paths: SnapshotPaths, position: int) -> None:
        self._disk, self._paths = disk, paths
        self.position = position
        self.offset = 0
        self._file: File | None = None

    def close(self) -> None:
        """Closes the partially fetched file, if it is open."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def discard(self) -> None:
        """Removes the partially fetched file. This call blocks."""
        self.close()
        with suppress(FileNotFoundError, StorageFullError):
            self._disk.remove(posixpath.join(self._paths.snapshot, _PARTIAL_NAME))

    def write_chunk(self, chunk: CheckpointPiece) -> bool:
        """Stores a chunk, and returns whether the checkpoint is complete. This call blocks.

        Raises:
            CorruptionError: The received checkpoint is invalid and has been removed.
            StorageFullError: The disk is full.
            DeviceError: The chunk cannot be written.
        """
        path = posixpath.join(self._paths.snapshot, _PARTIAL_NAME)
        if self._file is None:
            self._disk.make_directory(self._paths.snapshot)
            with suppress(FileNotFoundError):
                self._disk.remove(path)
            self._file = self._disk.create(path)
        self._file.write_at(chunk.offset, [chunk.data])
        self.offset = chunk.offset + len(chunk.data)
        if self.offset < chunk.size_bytes:
            return False
        self._file.sync_data()
        self.close()
        try:
            verify_checkpoint(self._disk, path)
        except OperatingError:
            self._disk.remove(path)
            raise
        self._disk.rename(path, posixpath.join(self._paths.snapshot, _NAME))
        self._disk.sync_directory(self._paths.snapshot)
        return True


def install_snapshot(disk: Disk, paths: SnapshotPaths, index: Index, random: Random) -> int:
    """Replaces the index contents with the checkpoint downloaded from another node, if any.

    This function blocks and must be called before anything else is opened.

    Returns:
        The new position of the index, or 0 if there was no fetched checkpoint.

    Raises:
        CorruptionError: The checkpoint is corrupt.
        StorageFullError: The rows do not fit. The checkpoint remains pending.
    """
    path = posixpath.join(paths.snapshot, _NAME)
    is_new = index.read(applied_position)[0] == 0
    if is_new:
        clear_partial_load(index)
    try:
        snapshot = describe_checkpoint(disk, path)
    except FileNotFoundError:
        return 0
    if is_new:
        load_checkpoint(index, disk, snapshot, lambda *_: None)
    else:
        if index.read(applied_position) != (snapshot.position, snapshot.hlc):
            # SQLite's WAL grows to the size of the index, and needs the old checkpoints' space.
            verify_checkpoint(disk, path)
            _remove_checkpoints(disk, paths)
            with index.transaction() as transaction:
                clear_rows(transaction)
                for rows in read_checkpoint(disk, path):
                    put_rows(transaction, rows)
        index.sync()
    _restart_wal(disk, paths, snapshot.position, random)
    disk.make_directory(paths.checkpoints)
    try:
        disk.rename(path, checkpoint_path(paths.checkpoints, snapshot.position))
    except DeviceError as error:  # The directory may be on another file system.
        _logger.warning("cannot keep the installed checkpoint: %s. A new one will follow", error)
        disk.remove(path)
    disk.sync_directory(paths.checkpoints)
    disk.sync_directory(paths.snapshot)
    return snapshot.position


def install_or_discard_snapshot(
    disk: Disk,
    paths: SnapshotPaths,
    index: Index,
    random: Random,
    release_reserve: Callable[[], bool],
) -> None:
    """Calls `install_snapshot`, and discards the checkpoint if the disk is too full for it.

    Otherwise every start would fail on the same checkpoint, even after clients have deleted their
    objects. This function blocks.

    Args:
        release_reserve: Frees the space that is kept for deletes, and returns whether it did.
    """
    try:
        try:
            install_snapshot(disk, paths, index, random)
        except StorageFullError:
            if not release_reserve():
                raise
            install_snapshot(disk, paths, index, random)
    except StorageFullError as error:
        position, applied = pending_snapshot_position(disk, paths), index.read(applied_position)[0]
        if not position:
            raise
        if applied == position:  # The rows are committed, so the old WAL no longer matches them.
            _restart_wal(disk, paths, position, random)
        disk.remove(posixpath.join(paths.snapshot, _NAME))
        disk.sync_directory(paths.snapshot)
        if applied == position:
            index.sync()
            _logger.warning(
                "cannot keep the installed checkpoint: %s. A new one will follow", error
            )
            return
        _logger.error(  # noqa: TRY400
            "cannot install the checkpoint from the cluster: %s. This node will download the "
            "newest checkpoint and try again. Deleting objects makes that checkpoint smaller",
            error,
        )
        if not applied:
            clear_partial_load(index)


def _remove_checkpoints(disk: Disk, paths: SnapshotPaths) -> None:
    checkpoints = list_checkpoints(disk, paths.checkpoints)
    for checkpoint in checkpoints:
        with suppress(FileNotFoundError):  # The checkpoint job may have removed the file.
            disk.remove(checkpoint.path)
    if checkpoints:
        disk.sync_directory(paths.checkpoints)  # Some file systems free the blocks only now.


def _restart_wal(disk: Disk, paths: SnapshotPaths, position: int, random: Random) -> None:
    """Replaces the checkpoints and the WAL with an empty WAL that continues after `position`."""
    _remove_checkpoints(disk, paths)
    names = segment_names(disk, paths.log)
    for name in names:
        disk.remove(posixpath.join(paths.log, name))
    disk.make_directory(paths.log)
    disk.sync_directory(paths.log)
    number = max(map(segment_number_of, names), default=0) + 1
    create_empty_log(disk, paths.log, position + 1, number, random)
