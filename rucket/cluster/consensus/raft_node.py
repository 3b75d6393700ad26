"""The Raft state machine of a single node. Performs no I/O and never awaits.

Each step has three phases:

1. `begin` returns the messages that may be sent immediately.
2. The caller makes the Raft log's records durable.
3. `finish` returns the remaining messages and the entries to apply.

The `RaftNode` must not be used between `begin` and `finish`. If Raft ran another tick before the
log was synced, a leader would count entries as durable before they had reached its own disk.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.cluster.consensus.engine import (
    LEADER,
    Peer,
    Timing,
    create_engine,
    is_leader,
    is_membership_change,
    leader_of,
    match_indexes,
    propose,
)
from rucket.cluster.consensus.entries import encode_change
from rucket.cluster.consensus.guard import Guard

if TYPE_CHECKING:
    from collections.abc import Callable
    from collections.abc import Set as AbstractSet

    from rucket.cluster.consensus.messages import Message
    from rucket.cluster.consensus.raft_log import Entry, RaftLog, SnapshotMetadata


class RaftNode:
    """A node of the Raft group.

    Args:
        name: The voter's name. It must never be reused with a different Raft log.
        raft_log: The persistent state, restored from disk.
        applied: The index of the last applied entry.
        clock_s, random: A monotonic clock, and a source of random numbers from 0 to 1.

    Attributes:
        avoids_leadership: Whether this node should become leader only if no other node can.
    """

    def __init__(
        self,
        name: str,
        raft_log: RaftLog,
        applied: int,
        clock_s: Callable[[], float],
        random: Callable[[], float],
        timing: Timing,
    ) -> None:
        self.name, self.raft_log, self.timing = name, raft_log, timing
        self.clock_s, self.random = clock_s, random
        self.applied = applied
        self.engine: Any = None
        self.avoids_leadership = False
        self._guard = Guard(self)
        raft_log.commit(max(applied, raft_log.commit_index))
        self._create_engine()

    def _create_engine(self) -> None:
        """Creates a new pysyncobj instance that starts at the applied index."""
        # A snapshot may be from a newer term. pysyncobj would adopt that term without storing it,
        # and the leader would then ignore this node's messages until the next election.
        if self.raft_log.last_term > self.raft_log.term:
            self.raft_log.vote(self.raft_log.last_term, "")
        self.engine = create_engine(
            self.name, self.raft_log, self.applied, self.timing, self._guard, self._role_changed
        )
        self._guard.role_changed(is_leading=False)

    def _role_changed(self, old: int, new: int) -> None:
        if LEADER in (old, new):
            self._guard.role_changed(is_leading=new == LEADER)

    @property
    def is_leader(self) -> bool:
        """Whether this node believes itself to be the leader."""
        return is_leader(self.engine)

    @property
    def leader(self) -> str | None:
        """The leader that this node knows of, or None."""
        return self.name if self.is_leader else leader_of(self.engine)

    @property
    def last_leader(self) -> str | None:
        """The last leader that contacted this node. Used by nodes that do not vote."""
        return self._guard.last_leader or None

    @property
    def has_leader(self) -> bool:
        """Whether this node is the leader or is in contact with the leader."""
        return self._guard.has_leader_contact()

    @property
    def has_recent_leader_contact(self) -> bool:
        """See `Guard.has_recent_leader_contact`."""
        return self._guard.has_recent_leader_contact()

    @property
    def has_applied_current_term(self) -> bool:
        """Whether this node has applied an entry from the current term.

        Every entry of an earlier term is then either applied or permanently lost.
        """
        return self.raft_log.term > 0 and self.raft_log.term_at(self.applied) == self.raft_log.term

    @property
    def is_voter(self) -> bool:
        """Whether this node is bootstrapped and is a voter as of the applied index."""
        is_member = self.name in self.raft_log.members_at(self.applied)
        return self.raft_log.is_bootstrapped and is_member

    @property
    def members(self) -> frozenset[str]:
        """The voters as of the applied index."""
        return self.raft_log.members_at(self.applied)

    @property
    def awaits_majority(self) -> bool:
        """Whether this leader is still waiting for a majority to acknowledge its last entry."""
        last = self.raft_log.last_index
        if last <= self.raft_log.commit_index:
            return False
        matched = [last, *match_indexes(self.engine).values()]
        return 2 * sum(index >= last for index in matched) <= len(matched)

    def behind_entries(self) -> dict[str, int]:
        """Returns the number of unacknowledged entries per node. Empty on a follower."""
        if not self.is_leader:
            return {}
        confirmed = match_indexes(self.engine)
        last = self.raft_log.last_index
        return {name.partition("/")[0]: last - index for name, index in confirmed.items()}

    # --- Steps
    def connected(self, name: str) -> None:
        """Records that a node has become reachable."""
        self._guard.connected(name)

    def disconnected(self, name: str) -> None:
        """Records that a node has become unreachable."""
        self._guard.disconnected(name)

    def receive(self, name: str, term: int, message: Message) -> None:
        """Handles a message from another node. `term` is the sender's current term."""
        self._guard.receive(name, term, message)

    def begin(self, command: bytes | None) -> list[tuple[str, Message]]:
        """Runs one Raft tick, and returns the messages that may be sent immediately.

        If a command is given, the leader appends it to the log during the tick.
        """
        guard = self._guard
        guard.start_pre_vote_if_due()
        guard.probe_paused_peers()
        guard.release_delayed_acks()
        if command is not None:
            propose(self.engine, command)
        self.engine.doTick()
        guard.after_tick()
        messages, guard.pre_sync_messages = guard.pre_sync_messages, []
        return messages

    def finish(self) -> tuple[list[tuple[str, Message]], list[Entry]]:
        """Returns the remaining messages and the newly committed entries.

        Call this method once the Raft log's changes are durable. Apply the entries before calling
        `complete_reads`.
        """
        messages, self._guard.post_sync_messages = self._guard.post_sync_messages, []
        entries = self.raft_log.slice(self.applied + 1, self.engine.raftLastApplied)
        return messages, entries

    def step_down_if_removed(self) -> None:
        """Steps down if this leader's own removal has been applied (Ongaro's thesis, §4.2.2).

        The most up-to-date node takes over immediately. pysyncobj alone would keep counting the
        removed leader in every majority.
        """
        if self.is_leader and self.name not in self.members:
            self.transfer_leadership()
            self._create_engine()

    def complete_reads(self) -> None:
        """Completes the reads that were waiting for a majority."""
        self._guard.complete_reads()

    def read(self, done: Callable[[int | None], None], requester: str = "", term: int = 0) -> None:
        """See `Guard.read`."""
        self._guard.read(done, requester, term)

    @property
    def may_request_lease(self) -> bool:
        """Whether this node may request a read lease, which requires contact with the leader."""
        return self.is_voter and self._guard.has_recent_leader_contact()

    def promise_no_vote(self) -> None:
        """See `Leases.promise_no_vote`."""
        self._guard.leases.promise_no_vote()

    def grant_lease(self, name: str) -> bool:
        """Tries to grant a read lease to another node, and returns whether that succeeded."""
        return self.is_leader and self._guard.leases.grant(name, self.raft_log.last_index)

    def responds_immediately(self, requester: str, term: int) -> bool:
        """Returns whether a read can be served without contacting other nodes.

        This method does not change any state, so it may be called between `begin` and `finish`.
        """
        return self._guard.responds_immediately(requester, term)

    def record_leader_contact(self, name: str, term: int) -> None:
        """Records contact with the leader of a term."""
        self._guard.record_leader_contact(name, term)

    def install_snapshot(self, snapshot_metadata: SnapshotMetadata) -> None:
        """Resumes Raft from a position that this node has reached through catch-up.

        Matching entries after that position are retained, because other nodes may rely on them
        (Raft paper, §7).
        """
        if snapshot_metadata.index > self.applied:
            if self.raft_log.term_at(snapshot_metadata.index) == snapshot_metadata.term:
                self.raft_log.commit(max(snapshot_metadata.index, self.raft_log.commit_index))
            else:
                self.raft_log.reset_to(snapshot_metadata)
            self.applied = snapshot_metadata.index
            self._create_engine()
        self._guard.report_caught_up()

    # --- Membership
    def responsive_match_indexes(self) -> dict[str, int]:
        """Returns the match index of each node that has recently responded to this leader."""
        responsive = self._guard.responsive_peers()
        confirmed = match_indexes(self.engine)
        return {name: index for name, index in confirmed.items() if name in responsive}

    def propose_change(self, operation: str, name: str) -> bool:
        """Proposes adding ("add") or removing ("rem") another voter.

        Returns whether the change was proposed.

        Only the leader can propose a change, and only one change may be pending (Ongaro's thesis,
        §4.1).
        """
        if not self.is_leader or name == self.name or not self._can_change():
            return False
        propose(self.engine, encode_change(operation, name))
        return True

    def _can_change(self) -> bool:
        return self.has_applied_current_term and not self.has_pending_change

    @property
    def has_pending_change(self) -> bool:
        """Whether the Raft log contains a membership change that has not been applied yet."""
        unapplied = self.raft_log.slice(self.applied + 1, self.raft_log.last_index)
        return any(is_membership_change(entry.command) for entry in unapplied)

    def transfer_leadership(self, names: AbstractSet[str] | None = None) -> None:
        """Transfers leadership to the most up-to-date voter, chosen from `names` if given.

        Does nothing on a follower.
        """
        if not self.is_leader:
            return
        if names is None:
            self.engine.transferLeadership()
            return
        confirmed = self.responsive_match_indexes()
        successor = max(
            names & confirmed.keys(), key=lambda name: (confirmed[name], name), default=""
        )
        if successor:
            self.engine.transferLeadership(Peer(successor))
