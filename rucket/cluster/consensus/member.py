"""The Raft state machine of a single node. Performs no I/O and never awaits.

Each step has three phases:

1. `begin` returns the messages that may be sent immediately.
2. The caller makes the Raft log's records durable.
3. `finish` returns the remaining messages and the entries to apply.

The member must not be used between `begin` and `finish`. With more than one tick per sync, a leader
would count entries as durable that are not yet on its own disk.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.cluster.consensus.engine import (
    LEADER,
    Peer,
    Timing,
    confirmed_indexes,
    is_change,
    is_leader,
    leader_of,
    make_engine,
    propose,
)
from rucket.cluster.consensus.entries import encode_change
from rucket.cluster.consensus.guard import Guard

if TYPE_CHECKING:
    from collections.abc import Callable
    from collections.abc import Set as AbstractSet

    from rucket.cluster.consensus.journal import Entry, Journal, SnapshotMetadata
    from rucket.cluster.consensus.messages import Message


class RaftNode:
    """A node of the Raft group.

    Args:
        name: The name of the voter, which must be unique to this Raft log.
        journal: The persistent state, restored from disk.
        applied: The index of the last applied entry.
        clock_s, random: A monotonic clock, and a source of random numbers from 0 to 1.

    Attributes:
        is_reluctant: Whether this node should become leader only if no other node can.
    """

    def __init__(
        self,
        name: str,
        journal: Journal,
        applied: int,
        clock_s: Callable[[], float],
        random: Callable[[], float],
        timing: Timing,
    ) -> None:
        self.name, self.journal, self.timing = name, journal, timing
        self.clock_s, self.random = clock_s, random
        self.applied = applied
        self.engine: Any = None
        self.is_reluctant = False
        self._guard = Guard(self)
        journal.commit(max(applied, journal.commit_index))
        self._build()

    def _build(self) -> None:
        """Creates a new pysyncobj instance that starts at the applied index."""
        # A snapshot may be from a newer term. pysyncobj would adopt that term without storing it,
        # and the leader would then ignore this node's messages until the next election.
        if self.journal.last_term > self.journal.term:
            self.journal.vote(self.journal.last_term, "")
        self.engine = make_engine(
            self.name, self.journal, self.applied, self.timing, self._guard, self._role_changed
        )
        self._guard.role_changed(leads=False)

    def _role_changed(self, old: int, new: int) -> None:
        if LEADER in (old, new):
            self._guard.role_changed(leads=new == LEADER)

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
    def is_settled(self) -> bool:
        """Whether this node has applied an entry from the current term.

        Every entry of an earlier term is then either applied or permanently lost.
        """
        return self.journal.term > 0 and self.journal.term_at(self.applied) == self.journal.term

    @property
    def may_lead(self) -> bool:
        """Whether this node is bootstrapped and is a voter as of the applied index."""
        is_member = self.name in self.journal.members_at(self.applied)
        return self.journal.is_bootstrapped and is_member

    @property
    def members(self) -> frozenset[str]:
        """The voters as of the applied index."""
        return self.journal.members_at(self.applied)

    @property
    def awaits_majority(self) -> bool:
        """Whether this leader is still waiting for a majority to acknowledge its last entry."""
        last = self.journal.last_index
        if last <= self.journal.commit_index:
            return False
        matched = [last, *confirmed_indexes(self.engine).values()]
        return 2 * sum(index >= last for index in matched) <= len(matched)

    def behind_entries(self) -> dict[str, int]:
        """Returns the number of unacknowledged entries per node. Empty on a follower."""
        if not self.is_leader:
            return {}
        confirmed = confirmed_indexes(self.engine)
        last = self.journal.last_index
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
        guard.campaign_in_time()
        guard.send_held_heartbeats()
        guard.count_confirmed()
        if command is not None:
            propose(self.engine, command)
        self.engine.doTick()
        guard.ticked()
        messages, guard.early = guard.early, []
        return messages

    def finish(self) -> tuple[list[tuple[str, Message]], list[Entry]]:
        """Returns the remaining messages and the newly committed entries.

        Call this method once the Raft log's changes are durable. Apply the entries before calling
        `complete_reads`.
        """
        messages, self._guard.late = self._guard.late, []
        entries = self.journal.slice(self.applied + 1, self.engine.raftLastApplied)
        return messages, entries

    def step_down_if_removed(self) -> None:
        """Steps down if this leader's own removal has been applied (thesis §4.2.2).

        The most up-to-date node takes over immediately. pysyncobj alone would keep counting the
        removed leader in every majority.
        """
        if self.is_leader and self.name not in self.members:
            self.transfer()
            self._build()

    def complete_reads(self) -> None:
        """Completes the reads that were waiting for a majority."""
        self._guard.complete_reads()

    def read(self, done: Callable[[int | None], None], asked_by: str = "", term: int = 0) -> None:
        """See `Guard.read`."""
        self._guard.read(done, asked_by, term)

    @property
    def may_have_lease(self) -> bool:
        """Whether this node may request a read lease, which requires contact with the leader."""
        return self.may_lead and self._guard.has_recent_leader_contact()

    def promise_no_vote(self) -> None:
        """See `Leases.promise`."""
        self._guard.leases.promise()

    def grant_lease(self, name: str) -> bool:
        """Tries to grant a read lease to another node, and returns whether that succeeded."""
        return self.is_leader and self._guard.leases.grant(name, self.journal.last_index)

    def responds_immediately(self, asked_by: str, term: int) -> bool:
        """Returns whether a read can be served without contacting other nodes.

        This method changes no state, so it may be called between `begin` and `finish`.
        """
        return self._guard.responds_immediately(asked_by, term)

    def record_leader_contact(self, name: str, term: int) -> None:
        """Records contact with the leader of a term."""
        self._guard.record_leader_contact(name, term)

    def install(self, anchor: SnapshotMetadata) -> None:
        """Resumes Raft from a position that this node has reached through catch-up.

        Matching entries after that position are retained, because other nodes may rely on them
        (§7).
        """
        if anchor.index > self.applied:
            if self.journal.term_at(anchor.index) == anchor.term:
                self.journal.commit(max(anchor.index, self.journal.commit_index))
            else:
                self.journal.restart_behind(anchor)
            self.applied = anchor.index
            self._build()
        self._guard.caught_up()

    # --- Membership
    def confirmed_indexes(self) -> dict[str, int]:
        """Returns the match index of each node that has recently responded to this leader."""
        answering = self._guard.answering()
        confirmed = confirmed_indexes(self.engine)
        return {name: index for name, index in confirmed.items() if name in answering}

    def change(self, what: str, name: str) -> bool:
        """Proposes adding ("add") or removing ("rem") another voter.

        Returns whether the change was proposed.

        Only the leader can propose a change, and only one change may be pending (thesis §4.1).
        """
        if not self.is_leader or name == self.name or not self._can_change():
            return False
        propose(self.engine, encode_change(what, name))
        return True

    def _can_change(self) -> bool:
        return self.is_settled and not self.has_pending_change

    @property
    def has_pending_change(self) -> bool:
        """Whether the Raft log contains a membership change that is not applied yet."""
        unapplied = self.journal.slice(self.applied + 1, self.journal.last_index)
        return any(is_change(entry.command) for entry in unapplied)

    def transfer(self, names: AbstractSet[str] | None = None) -> None:
        """Transfers leadership to the most up-to-date voter, chosen from `names` if given.

        Does nothing on a follower.
        """
        if not self.is_leader:
            return
        if names is None:
            self.engine.transferLeadership()
            return
        confirmed = self.confirmed_indexes()
        furthest = max(
            names & confirmed.keys(), key=lambda name: (confirmed[name], name), default=""
        )
        if furthest:
            self.engine.transferLeadership(Peer(furthest))
