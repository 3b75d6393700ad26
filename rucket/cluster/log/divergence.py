"""Detects nodes whose committed history differs from this node's history.

Raft assumes that a voter never loses its durable state. If a voter is restored from a snapshot
while every node that could notice is down, the cluster can commit a second history. Equal terms and
indexes then no longer imply equal entries, so nodes compare content in every handshake.

::

    handshake ─> the node that is ahead or level finds the other's position in its own log
                   ├─ match ────> they exchange Raft messages
                   └─ conflict ─> they exchange only handshakes
                                    └─> a majority confirms the leader ─> the leader rejects the
                                        node that conflicts with it ─> that node stops

A conflict alone never stops a node, because it does not show which side the majority is on. Only
committed entries are compared, so Raft's normal operation cannot cause a conflict. A position that
is older than the logs is compared with the landmarks (`rucket.cluster.log.landmarks`).
"""

from __future__ import annotations

import logging
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.messages import LogComparison, Tip
from rucket.cluster.log.committed_commands import tip_of
from rucket.cluster.log.links import node_of
from rucket.model.errors import DataDirectoryError, OperatingError
from rucket.store.wal.tail import LogTail

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.consensus.messages import Handshake
    from rucket.cluster.consensus.raft_log import RaftLog
    from rucket.cluster.consensus.raft_node import RaftNode
    from rucket.cluster.log.committed_commands import CommittedCommands
    from rucket.ports.disk import Disk
    from rucket.ports.log import LogEntry
    from rucket.ports.tasks import Tasks

_SEE_MANUAL: Final = "See “A node with a different history” in disaster-recovery.md"

_logger = logging.getLogger(__name__)


class DivergedLogError(DataDirectoryError):
    """This node has committed commands that the majority of its cluster does not have."""


@dataclass(frozen=True, slots=True)
class DivergencePorts:
    """The dependencies of the history comparison.

    Attributes:
        log_directory: The directory of the write-ahead log.
        raft_log: Returns the current Raft log.
        recent: Returns the command with a given sequence number, if the command is still cached.
        notify: Sends a new handshake to the named node.
        landmarks_around: See `Landmarks.around`.
    """

    commands: CommittedCommands
    disk: Disk
    log_directory: str
    tasks: Tasks
    raft_log: Callable[[], RaftLog]
    recent: Callable[[int], LogEntry | None]
    notify: Callable[[str], None]
    landmarks_around: Callable[[int], tuple[Tip, ...]] = lambda _: ()


@dataclass(slots=True)
class _Peer:
    """The state of the history comparison with a peer. The state is reset when the peer restarts.

    Attributes:
        history: The history from the peer's latest handshake.
        is_checked: Whether this node has completed all the comparisons that it can make.
        is_matched: Whether the comparison found no conflict, so the lookup does not have to be
            repeated while this connection lasts.
        differs: Whether this node has found a conflict.
        is_rejected: Whether a majority confirmed this node's leadership after the conflict.
        reported_record: A record number that the peer has seen from this node, if that record is
            missing from the local Raft log. Otherwise 0.
    """

    name: str
    history: LogComparison
    is_voter: bool = False
    is_checked: bool = False
    is_matched: bool = False
    differs: bool = False
    is_confirming: bool = False
    is_rejected: bool = False
    rejects_this_node: bool = False
    reported_record: int = 0


def tips_conflict(first: Tip, second: Tip) -> bool:
    """Returns whether two commands conflict, which means that their histories have diverged."""
    if not (first.hlc and second.hlc):
        return False
    if first.sequence_number != second.sequence_number:
        earlier, later = sorted((first, second), key=lambda tip: tip.sequence_number)
        return earlier.hlc > later.hlc
    has_checksums = bool(first.checksum and second.checksum)
    return first.hlc != second.hlc or (has_checksums and first.checksum != second.checksum)


def read_tip(disk: Disk, log_directory: str, number: int) -> Tip | None:
    """Reads a command from the write-ahead log.

    Returns None if it is unavailable. This call blocks.
    """
    try:
        with closing(LogTail(disk, log_directory)) as tail:
            return tip_of(tail.read(number - 1, number, 1)[0])
    except OperatingError:
        return None


def raft_log_conflicts(raft_log: RaftLog, other: LogComparison) -> bool:
    """Returns whether another node's last committed entry conflicts with the local Raft log."""
    committed = raft_log.commit_index
    if not (other.index and committed >= raft_log.first_index > 0):
        return False
    nearest = min(max(other.index, raft_log.first_index), committed)
    term, count = raft_log.term_at(nearest) or 0, raft_log.sequence_number_at(nearest)
    if other.index < nearest:
        return other.term > term or other.command_count > count
    if other.index > nearest:
        return other.term < term or other.command_count < count
    is_same_position = (other.term, other.command_count) == (term, count)
    return not is_same_position or raft_log.contradicts(nearest, other.fingerprint)


class DivergenceDetector:
    """Compares this node's history with the histories of its peers.

    Args:
        session: random bytes that identify this process.

    Attributes:
        excluded: the consensus names of the peers that this node must not exchange Raft messages
            with.
    """

    def __init__(self, session: bytes, ports: DivergencePorts) -> None:
        self._session, self._ports = session, ports
        self._peers: dict[str, _Peer] = {}
        self._lookups: dict[str, _Peer] = {}
        self._is_looking_up = False
        self._conflicting: set[str] = set()
        self.excluded: set[str] = set()

    # --- handshakes
    def describe(self, *, is_leader: bool) -> LogComparison:
        """Returns this node's committed position and comparison results for a handshake."""
        raft_log, peers = self._ports.raft_log(), self._peers.values()
        term = raft_log.term_at(raft_log.commit_index) if raft_log.is_bootstrapped else None
        index = 0 if term is None else raft_log.commit_index
        return LogComparison(
            self._session,
            self._ports.commands.tip,
            index,
            term or 0,
            raft_log.sequence_number_at(index) if index else 0,
            raft_log.fingerprint_at(index),
            checked=tuple(peer.history.session for peer in peers if peer.is_checked),
            conflicts=tuple(peer.history.session for peer in peers if peer.differs),
            rejected=tuple(
                peer.history.session for peer in peers if peer.is_rejected and is_leader
            ),
        )

    def observe(self, handshake: Handshake, reported_record: int) -> None:
        """Compares the history in a peer's handshake with the local history.

        A node that has not opened its logs sends no history.

        Args:
            reported_record: The highest record number that the peer has seen from this node, if
                that record is missing from the local Raft log. Otherwise 0.
        """
        node, history = node_of(handshake.name), handshake.history
        peer = self._peers.get(node)
        if peer is not None and (history is None or history.session != peer.history.session):
            self.excluded.discard(peer.name)
            self._conflicting.discard(peer.name)
            del self._peers[node]
        if history is None:
            return
        peer = self._peers.setdefault(node, _Peer(handshake.name, history))
        peer.history, peer.is_voter = history, handshake.name in handshake.members
        peer.rejects_this_node = self._session in history.rejected
        peer.reported_record = max(peer.reported_record, reported_record)
        raft_log = self._ports.raft_log()
        # Before a cluster exists, `choose_bootstrap_node` handles nodes with different data.
        if handshake.members or raft_log.members_at(raft_log.last_index):
            self._compare(peer)
        self._update_exclusion(peer)

    def link_lost(self, name: str) -> None:
        """Discards the result of a successful comparison when the connection to a peer is lost.

        The histories can diverge while the nodes are disconnected.
        """
        if (peer := self._peers.get(node_of(name))) is not None:
            peer.is_checked = peer.is_matched = peer.rejects_this_node = False

    def is_trusted(self, name: str, leader: str | None) -> bool:
        """Returns whether to trust the Raft log record numbers that a peer reports for the voters.

        Suppose that a voter was restored from a snapshot and now belongs to the majority. A peer
        with the old history still reports the records that this voter has lost. If that report were
        trusted, the voter would give up its vote and the cluster would lose its quorum.
        """
        peer = self._peers.get(node_of(name))
        if peer is None:
            return True
        if leader not in (None, name) and self._is_ahead(peer):
            return False  # The leader has yet to send these commands or to reject the peer.
        is_mutual = peer.is_checked and self._session in peer.history.checked
        return is_mutual and name not in self._conflicting

    def reported_record(self, name: str) -> int:
        """Returns the number of the Raft log record that, according to a peer, this node has lost.

        Returns 0 if the peer has not reported a lost record. Otherwise, the peer stays excluded
        from Raft until it is trusted or is found to have a different history.
        """
        peer = self._peers.get(node_of(name))
        return 0 if peer is None else peer.reported_record

    # --- comparing
    def _compare(self, peer: _Peer) -> None:
        raft_log, local_tip, other = self._ports.raft_log(), self._ports.commands.tip, peer.history
        if peer.differs:
            return
        number = other.tip.sequence_number
        known = (local_tip, *self._ports.landmarks_around(number))
        if any(tips_conflict(it, other.tip) for it in known) or raft_log_conflicts(raft_log, other):
            self._record_result(peer, differs=True)
        elif peer.is_matched:
            return
        elif number in (0, local_tip.sequence_number) or self._matches_raft_log(other):
            self._record_result(peer, differs=False)
        elif number > local_tip.sequence_number:
            self._set_checked(peer)
        elif (entry := self._ports.recent(number)) is not None:
            self._record_result(peer, differs=tips_conflict(tip_of(entry), other.tip))
        elif peer.is_voter or raft_log.is_bootstrapped:  # Two learners skip this disk read.
            peer.is_checked = False
            self._lookups[node_of(peer.name)] = peer
            if not self._is_looking_up:
                self._is_looking_up = True
                self._ports.tasks.spawn_essential(self._look_up(), "compare-histories")

    def _matches_raft_log(self, other: LogComparison) -> bool:
        raft_log = self._ports.raft_log()
        return (
            other.index <= raft_log.commit_index
            and other.tip.sequence_number <= other.command_count
            and raft_log.fingerprint_at(other.index) == other.fingerprint != 0
        )

    async def _look_up(self) -> None:
        """Checks the last command of each lagging peer against the local write-ahead log."""
        while self._lookups:
            peer = self._lookups.pop(next(iter(self._lookups)))
            other = peer.history.tip
            is_current = self._peers.get(node_of(peer.name)) is peer
            is_behind = other.sequence_number <= self._ports.commands.tip.sequence_number
            if peer.is_matched or not (is_current and is_behind):
                continue
            local_tip = await self._ports.tasks.run_blocking(
                read_tip, self._ports.disk, self._ports.log_directory, other.sequence_number
            )
            if self._peers.get(node_of(peer.name)) is peer and not peer.differs:
                self._record_result(
                    peer, differs=local_tip is not None and tips_conflict(local_tip, other)
                )
        self._is_looking_up = False

    def _set_checked(self, peer: _Peer) -> None:
        if not peer.is_checked:
            peer.is_checked = True
            self._ports.notify(node_of(peer.name))

    def _record_result(self, peer: _Peer, *, differs: bool) -> None:
        if differs:
            peer.differs, peer.is_checked, peer.is_matched = True, False, False
            self._update_exclusion(peer)
            self._ports.notify(node_of(peer.name))
        else:
            peer.is_matched = True
            self._set_checked(peer)

    def _update_exclusion(self, peer: _Peer) -> None:
        conflicts = peer.differs or self._session in peer.history.conflicts
        if conflicts or peer.reported_record:
            self.excluded.add(peer.name)
        if conflicts and peer.name not in self._conflicting:
            self._conflicting.add(peer.name)
            _logger.error(
                "Node %s has a different history from this node, so replication between them "
                "has stopped. The remote log has %d commands, and the local log has %d. The "
                "node that disagrees with the majority will stop. %s",
                node_of(peer.name),
                peer.history.tip.sequence_number,
                self._ports.commands.tip.sequence_number,
                _SEE_MANUAL,
            )

    def _is_ahead(self, peer: _Peer) -> bool:
        """Returns whether a peer has applied more commands than this node has received."""
        raft_log = self._ports.raft_log()
        received = raft_log.sequence_number_at(raft_log.last_index)
        return peer.history.tip.sequence_number > max(received, self._ports.commands.last)

    # --- the leader
    def may_read(self, name: str) -> bool:
        """Returns whether this leader may give a read index to a peer."""
        peer = self._peers.get(node_of(name))
        if peer is None:
            return True
        if not peer.is_matched:
            self._compare(peer)
        return peer.is_matched and name not in self.excluded

    def reject_diverged(self, leader: RaftNode) -> None:
        """Rejects the peers with a conflicting history, once a majority has confirmed this leader.

        A confirmed leader has every committed command (Raft §5.4), so a peer with more commands
        conflicts as well.
        """
        for peer in self._peers.values():
            if peer.is_matched and peer.name not in self._conflicting:
                continue
            if not (peer.is_rejected or peer.is_confirming) and self._is_suspect(peer):
                peer.is_confirming = True
                leader.read(partial(self._on_leadership_confirmed, peer, peer.history))

    def _is_suspect(self, peer: _Peer) -> bool:
        return peer.name in self._conflicting or self._is_ahead(peer)

    def _on_leadership_confirmed(
        self, peer: _Peer, history: LogComparison, index: int | None
    ) -> None:
        peer.is_confirming = False
        if index is None or self._peers.get(node_of(peer.name)) is not peer:
            return
        # A confirmation says nothing about commands that a peer applied after it was requested.
        is_unchanged = history.tip == peer.history.tip
        if peer.name in self._conflicting or (is_unchanged and self._is_ahead(peer)):
            peer.is_rejected = True
            self._record_result(peer, differs=True)

    # --- a node without a leader
    @property
    def problem(self) -> str:
        """Describes any history conflicts, which may be why there is no leader. Empty if none."""
        if not self._conflicting:
            return ""
        nodes = ", ".join(sorted(map(node_of, self._conflicting)))
        return (
            f"this node has a different history from these nodes: {nodes}. Start all other "
            f"nodes, so that a majority can decide which history continues. {_SEE_MANUAL}"
        )

    def stop_if_rejected(self) -> None:
        """Stops this node if the cluster's leader has rejected its history.

        Call this method only while this node is not following a leader.

        Raises:
            DivergedLogError: the leader of the cluster has rejected this node's history.
        """
        for node, peer in self._peers.items():
            if peer.rejects_this_node:
                raise DivergedLogError(
                    "this node has stopped, because its log has a different history from the "
                    f"majority of its cluster. The local log has {self._ports.commands.last} "
                    f"entries, and the log of the leader ({node}) has "
                    f"{peer.history.tip.sequence_number}. Either a node was restored from a "
                    "snapshot while this node was down, or this data_dir belongs to another "
                    "cluster. Do not delete the data_dir, which may hold acknowledged writes "
                    "that the cluster has lost. To read those writes, run `rucket cluster "
                    "recover` on a copy of the data_dir. To rejoin the cluster, point data_dir "
                    f"at a new, empty directory. {_SEE_MANUAL}"
                )
