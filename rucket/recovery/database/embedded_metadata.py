"""Reads everything that a stopped Raft node knows, without changing the node's logs or rows.

The last acknowledged writes may exist only in the Raft log. They are applied in a transaction that
is rolled back, so that the node can still return to its cluster.
"""

from __future__ import annotations

from contextlib import contextmanager, suppress
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from rucket.cluster.consensus.raft_log import RaftLog
from rucket.cluster.log.committed_commands import commands_after
from rucket.cluster.log.links import node_of
from rucket.cluster.log.snapshot_install import SnapshotPaths, pending_snapshot_position
from rucket.model.errors import ConfigurationError
from rucket.model.records import NodeState
from rucket.recovery.database.contents import delivered_position, pages_of
from rucket.state.apply import apply_entries
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, cluster_version
from rucket.state.outcomes import RecentOutcomes
from rucket.state.rows import applied_position, cluster_nodes
from rucket.store.wal.reader import log_extent, read_entries

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.index import Index, Snapshot
    from rucket.ports.log import LogEntry


class NodeReport(NamedTuple):
    """Describes a stopped node's logs. Reports are stored in the database.

    Attributes:
        term, last: The Raft term and the sequence number of the node's last command.
        has_backlog: Whether the node has all log entries that streams have yet to deliver.
        committed: The last command that the node knows to be committed.
    """

    term: int
    last: int
    has_backlog: bool
    committed: int
    members: tuple[str, ...]

    @property
    def rank(self) -> tuple[int, int, bool]:
        """Orders nodes as a Raft election does. The highest node has every committed command."""
        return self.term, self.last, self.has_backlog


class _RollbackError(Exception):
    """Ends a transaction without committing."""


class EmbeddedMetadata:
    """The logs and the index of a stopped node. All methods block.

    Attributes:
        first: The sequence number of the oldest retained command.

    Raises:
        ConfigurationError: The node has not joined a cluster, or has not caught up.
    """

    def __init__(self, directory: DataDirectory, index: Index) -> None:
        self._directory, self._index = directory, index
        disk = directory.disk
        log, journal = log_extent(disk, directory.log), log_extent(disk, directory.raft_log)
        paths = SnapshotPaths(directory.incoming_snapshot, directory.checkpoints, directory.log)
        self._applied, applied_hlc = index.read(applied_position)
        self._raft_log = RaftLog()
        if journal is not None:
            records = read_entries(disk, directory.raft_log, journal.first_sequence_number - 1)
            self._raft_log.load(chain.from_iterable(records))
        if (
            log is None
            or not self._applied
            or log.last_sequence_number < self._applied
            or pending_snapshot_position(disk, paths)
        ):
            raise ConfigurationError(
                f"the metadata in {directory.root} is incomplete. Start the cluster without "
                "database.url, wait until this node has caught up, and stop the cluster again"
            )
        self.first, self._committed = log.first_sequence_number, log.last_sequence_number
        self._tail: list[LogEntry] = []
        self._read_tail(
            max((each.hlc for each in self.entries(self._applied)), default=applied_hlc)
        )

    def _read_tail(self, hlc: int) -> None:
        raft_log, last = self._raft_log, self._committed
        start = raft_log.index_containing(last)
        # Entries recently fetched from peers supersede the node's uncommitted entries.
        end = raft_log.commit_index if raft_log.is_behind_wal else raft_log.last_index
        for entry in () if start is None else raft_log.slice(start + 1, end):
            if commands := commands_after(raft_log, entry, last, hlc):
                self._tail += commands
                last, hlc = commands[-1].sequence_number, commands[-1].hlc

    def entries(self, after: int) -> Iterator[LogEntry]:
        """Yields the commands that follow a position, including the uncommitted commands."""
        frames = read_entries(self._directory.disk, self._directory.log, after)
        commands = chain(chain.from_iterable(frames), self._tail)
        return (each for each in commands if each.sequence_number > after)

    @contextmanager
    def snapshot(self) -> Iterator[Snapshot]:
        """Yields the rows as they are after the node's last command."""
        with suppress(_RollbackError), self._index.transaction() as transaction:
            recent = RecentOutcomes(transaction)
            for entries in pages_of(self.entries(self._applied)):
                apply_entries(entries, transaction, recent)
            yield transaction
            raise _RollbackError

    def report(self) -> NodeReport:
        """Describes the node's logs.

        Raises:
            ConfigurationError: An upgrade has not been finalized.
        """
        raft_log = self._raft_log
        with self.snapshot() as snapshot:
            if cluster_version(snapshot) < NEWEST_CLUSTER_VERSION:
                raise ConfigurationError(
                    "the cluster's upgrade has not been finalized. Start the cluster without "
                    "database.url, and finalize the upgrade first"
                )
            nodes = {node.name for node in cluster_nodes(snapshot) if node.state != NodeState.GONE}
            has_backlog = self.first <= delivered_position(snapshot) + 1
        voters = map(node_of, raft_log.members_at(raft_log.last_index))
        return NodeReport(
            0 if raft_log.is_behind_wal else raft_log.last_term,
            self._committed + len(self._tail),
            has_backlog,
            self._committed,
            tuple(sorted(nodes.union(voters))),
        )
