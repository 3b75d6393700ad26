"""Turns a node into a standalone server after its cluster has permanently lost its majority.

A cluster node's WAL and index have the same format as a standalone server's, up to the last command
known to be committed. Later acknowledged writes may exist only in the Raft log, so the whole Raft
log is applied. Its last entries may never have been acknowledged, but that can no longer be
determined.
"""

from __future__ import annotations

import asyncio
import posixpath
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.cluster.consensus.journal import Journal
from rucket.cluster.log.committed_commands import CommittedCommands
from rucket.cluster.log.consensus_state import forget_cluster
from rucket.cluster.placement import has_only_share
from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import NodeState
from rucket.ports.log import LogEntry
from rucket.recovery.exclusive_access import offline
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.commands import ForgetCluster, encode_command
from rucket.state.rows import agreed_placement, applied_position, cluster_nodes
from rucket.store.index.sqlite_index import SqliteIndex
from rucket.store.wal.repair import begin_log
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
    """

    members: tuple[str, ...]
    command_count: int
    added_count: int
    journal: str
    has_only_share: bool


def leave_cluster(data_dir: Path, *, is_confirmed: bool) -> LeaveResult:
    """Determines how much of the cluster's data a node has. If `is_confirmed` is true, also
    converts the node to a standalone server.

    After a crash, calling this again completes the operation.

    Raises:
        ConfigurationError: the path is not a cluster node's data directory, or it is in use.
        CorruptionError: the Raft log or the WAL cannot be read.
    """
    with offline(data_dir, "this command requires a stopped server"):
        return asyncio.run(_leave(data_dir, is_confirmed=is_confirmed))


async def _leave(data_dir: Path, *, is_confirmed: bool) -> LeaveResult:
    disk, clock, random = OsDisk(), SystemClock(), SystemRandom()
    directory = DataDirectory(str(data_dir), disk)
    if not segment_names(disk, directory.journal):
        raise ConfigurationError(f"{data_dir} is not the data directory of a cluster node")
    tasks = AsyncioTasks(1)
    storage = Wal(disk, directory.journal, tasks, clock, random)
    commands = CommittedCommands(Wal(disk, directory.log, tasks, clock, random))
    index = SqliteIndex(directory.index, disk)
    try:
        storage.open()
        journal = Journal()
        records = storage.replay(storage.first_sequence_number() - 1)
        journal.load(record for batch in records for record in batch)
        with index.snapshot() as snapshot:
            position = applied_position(snapshot)
            nodes = [each for each in cluster_nodes(snapshot) if each.state is not NodeState.GONE]
            is_share = has_only_share(len(nodes), agreed_placement(snapshot).choice)
        commands.open(*position)
        before = max(position[0], commands.last)
        # Entries recently fetched from peers supersede the node's uncommitted entries.
        end = journal.commit_index if journal.is_overtaken else journal.last_index
        last = max(before, journal.sequence_number_at(end))
        members = sorted(name.partition("/")[0] for name in journal.members_at(journal.last_index))
        kept = f"{directory.journal}-left-{random.token_bytes(4).hex()}"
        leaving = LeaveResult(tuple(members), last, last - before, kept, is_share)
        if not is_confirmed:
            return leaving
        commands.catch_up(journal, end)
        forget = encode_command(ForgetCluster(random.token_bytes(ID_SIZE_BYTES)))
        entry = LogEntry(commands.last + 1, commands.last_hlc + 1, forget)
        commands.log.take_over_at_once([entry])
    finally:
        tasks.close()
        storage.close()
        commands.log.close()
        index.close()
    forget_cluster(disk, directory.journal)
    disk.rename(directory.journal, kept)
    disk.sync_directory(posixpath.dirname(kept))
    return leaving


def keep_blobs_alone(data_dir: Path, *, is_confirmed: bool) -> str:
    """Sets aside everything except the blobs of a surviving node, so that it can join a cluster
    that was recovered from another node. After a crash, calling this again completes the operation.

    Returns:
        The directory to which the metadata is moved.

    Raises:
        ConfigurationError: the path is not a cluster node's data directory, or it is in use.
    """
    disk, random = OsDisk(), SystemRandom()
    directory = DataDirectory(str(data_dir), disk)
    with offline(data_dir, "this command requires a stopped server"):
        if not segment_names(disk, directory.journal):
            raise ConfigurationError(f"{data_dir} is not the data directory of a cluster node")
        kept = posixpath.join(directory.root, f"forgotten-{random.token_bytes(4).hex()}")
        if not is_confirmed:
            return kept
        disk.make_directory(kept)
        index = posixpath.dirname(directory.index)
        for path in (index, directory.checkpoints, directory.seed, directory.log):
            with suppress(FileNotFoundError):
                disk.rename(path, posixpath.join(kept, posixpath.basename(path)))
        begin_log(disk, directory.log, 1, 1, random)
        forget_cluster(disk, directory.journal)
        # Move the Raft log last, because its presence shows that the operation is incomplete.
        disk.rename(directory.journal, posixpath.join(kept, posixpath.basename(directory.journal)))
        disk.sync_directory(kept)
        disk.sync_directory(directory.root)
    return kept
