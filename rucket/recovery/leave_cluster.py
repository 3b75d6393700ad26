"""Turns a node into a standalone server after its cluster has permanently lost its majority.

A cluster node's WAL and index have the same format as a standalone server's, but they end at the
last command known to be committed. Later acknowledged writes may exist only in the Raft log, so the
whole Raft log is applied. Its last entries may never have been acknowledged, but that can no longer
be determined.
"""

from __future__ import annotations

import asyncio
import os
import posixpath
import shutil
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.cluster.consensus.raft_log import RaftLog
from rucket.cluster.log.committed_commands import CommittedCommands
from rucket.cluster.log.consensus_state import forget_cluster, has_consensus_state
from rucket.cluster.log.snapshot_install import (
    SnapshotPaths,
    install_snapshot,
    pending_snapshot_position,
)
from rucket.cluster.stored_share import holds_only_share
from rucket.datadir.cluster_membership import ARCHIVE_PREFIX
from rucket.datadir.data_directory import DataDirectory
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError, CorruptionError
from rucket.model.names import ID_SIZE_BYTES
from rucket.ports.log import LogEntry
from rucket.recovery.exclusive_access import offline
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.commands import ForgetCluster, encode_command
from rucket.state.rows import applied_position
from rucket.store.index.sqlite_index import SqliteIndex
from rucket.store.wal.repair import create_empty_log
from rucket.store.wal.segment_files import segment_names
from rucket.store.wal.wal import Wal

if TYPE_CHECKING:
    from pathlib import Path


@dataclass(frozen=True, slots=True)
class LeaveResult:
    """The result of leaving a cluster.

    Attributes:
        members: the cluster's nodes, as last known to this node.
        added_count: the number of applied commands that were not known to be committed.
        journal: the path to which the Raft log is moved.
        has_only_share: whether some referenced blobs exist only on other nodes.
        last_term: the term of the last entry in the Raft log.
    """

    members: tuple[str, ...]
    command_count: int
    added_count: int
    journal: str
    has_only_share: bool
    last_term: int = 0


def leave_cluster(data_dir: Path, *, is_confirmed: bool) -> LeaveResult:
    """Determines how much of the cluster's data a node has. If `is_confirmed` is true, also
    converts the node to a standalone server.

    After a crash, calling this again completes the operation.

    Raises:
        ConfigurationError: the path is not a cluster node's data directory, or it is in use.
        CorruptionError: the Raft log or the WAL cannot be read.
    """
    with offline(data_dir):
        return asyncio.run(_leave(data_dir, is_confirmed=is_confirmed))


async def _leave(data_dir: Path, *, is_confirmed: bool) -> LeaveResult:
    disk, clock, random = OsDisk(), SystemClock(), SystemRandom()
    directory = DataDirectory(str(data_dir), disk)
    if not (
        segment_names(disk, directory.raft_log) or has_consensus_state(disk, directory.raft_log)
    ):
        raise ConfigurationError(f"{data_dir} is not the data directory of a cluster node")
    tasks = AsyncioTasks(1)
    storage = Wal(disk, directory.raft_log, tasks, clock, random)
    commands = CommittedCommands(Wal(disk, directory.log, tasks, clock, random))
    index = SqliteIndex(directory.index, disk)
    try:
        journal = _load_raft_log(storage, directory.raft_log)
        paths = SnapshotPaths(directory.incoming_snapshot, directory.checkpoints, directory.log)
        snapshot_position = pending_snapshot_position(disk, paths)
        if is_confirmed and snapshot_position:
            # Otherwise the checkpoint would replace all newer writes when a cluster is next formed.
            install_snapshot(disk, paths, index, random)
        with index.snapshot() as snapshot:
            position = applied_position(snapshot)
            is_partial = holds_only_share(snapshot)
        commands.open(*position)
        last_committed = max(position[0], commands.last, snapshot_position)
        # Entries recently fetched from peers supersede the node's uncommitted entries.
        end = journal.commit_index if journal.is_behind_wal else journal.last_index
        last = max(last_committed, journal.sequence_number_at(end))
        members = sorted(name.partition("/")[0] for name in journal.members_at(journal.last_index))
        destination = f"{directory.raft_log}-left-{random.token_bytes(4).hex()}"
        result = LeaveResult(
            tuple(members), last, last - last_committed, destination, is_partial, journal.last_term
        )
        if not is_confirmed:
            return result
        commands.catch_up(journal, end)
        forget = encode_command(ForgetCluster(random.token_bytes(ID_SIZE_BYTES)))
        entry = LogEntry(commands.last + 1, commands.last_hlc + 1, forget)
        commands.log.append_entries_blocking([entry])
    finally:
        tasks.close()
        storage.close()
        commands.log.close()
        index.close()
    forget_cluster(disk, directory.raft_log)
    disk.rename(directory.raft_log, destination)
    disk.sync_directory(posixpath.dirname(destination))
    return result


def _load_raft_log(storage: Wal, path: str) -> RaftLog:
    raft_log = RaftLog()
    try:
        storage.open()
        records = storage.replay(storage.first_sequence_number() - 1)
        raft_log.load(record for batch in records for record in batch)
    except CorruptionError as error:
        raise CorruptionError(
            error.subject,
            f"{error.detail}. Recover from another node if you can. Otherwise, move {path} "
            "elsewhere and repeat this command, which may lose the most recent writes",
        ) from error
    return raft_log


def keep_only_blobs(data_dir: Path, *, is_confirmed: bool, accepts_standalone: bool = False) -> str:
    """Prepares a surviving node to join a cluster that was recovered from another node.

    Everything except the node's blobs is moved aside. After a crash, calling this again completes
    the operation.

    Args:
        accepts_standalone: whether the node may already have left its cluster.

    Returns:
        The directory to which the metadata is moved.

    Raises:
        ConfigurationError: the path is not a cluster node's data directory, or it is in use.
    """
    disk, random = OsDisk(), SystemRandom()
    directory = DataDirectory(str(data_dir), disk)
    with offline(data_dir):
        if not (accepts_standalone or segment_names(disk, directory.raft_log)):
            raise ConfigurationError(f"{data_dir} is not the data directory of a cluster node")
        destination = posixpath.join(
            directory.root, f"{ARCHIVE_PREFIX}{random.token_bytes(4).hex()}"
        )
        if not is_confirmed:
            return destination
        disk.make_directory(destination)
        for path in _metadata_paths(directory):
            with suppress(FileNotFoundError):
                disk.rename(path, posixpath.join(destination, posixpath.basename(path)))
        create_empty_log(disk, directory.log, 1, 1, random)
        forget_cluster(disk, directory.raft_log)
        # Move the Raft log last, because its presence shows that the operation is incomplete.
        with suppress(FileNotFoundError):
            name = posixpath.basename(directory.raft_log)
            disk.rename(directory.raft_log, posixpath.join(destination, name))
        disk.sync_directory(destination)
        disk.sync_directory(directory.root)
    return destination


def restore_archive(data_dir: Path, archive: Path) -> None:
    """Undoes `keep_only_blobs`, because the node that was recovered has been lost too.

    The node's present metadata is archived. After a crash, calling this again completes the
    operation.

    Raises:
        ConfigurationError: the data directory is in use.
    """
    disk, directory = OsDisk(), DataDirectory(str(data_dir), OsDisk())
    unused = posixpath.join(
        directory.root, f"{ARCHIVE_PREFIX}{SystemRandom().token_bytes(4).hex()}"
    )
    with offline(data_dir):
        disk.make_directory(unused)
        for path in (directory.raft_log, *_metadata_paths(directory)):
            with suppress(FileNotFoundError):
                disk.rename(path, posixpath.join(unused, posixpath.basename(path)))
        forget_cluster(disk, directory.raft_log)
        # The archive stays whole, and the node has no Raft log until everything else is in place.
        for path in (*_metadata_paths(directory), directory.raft_log):
            if file_status.exists(source := archive / posixpath.basename(path)):
                shutil.copytree(source, f"{unused}/copy")
                os.sync()
                disk.rename(f"{unused}/copy", path)
        disk.sync_directory(directory.root)


def _metadata_paths(directory: DataDirectory) -> tuple[str, ...]:
    index = posixpath.dirname(directory.index)
    return index, directory.checkpoints, directory.incoming_snapshot, directory.log
