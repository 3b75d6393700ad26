"""One node of a group that agrees on a log. It does no I/O and awaits nothing.

::

    begin ─> messages that may go at once ─> (the journal's records are made durable)
    finish ─> messages that had to wait for that, and entries to apply

Between the two, nothing else is done with a member: one tick for one sync, or a leader would count
as durable what its own disk hasn't got yet.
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

    from rucket.cluster.consensus.journal import Anchor, Entry, Journal
    from rucket.cluster.consensus.messages import Message


class Member:
    """A node.

    Args:
        name: among the voters; no other journal has ever had it.
        journal: what it remembers, brought back from the disk.
        applied: the entry up to which the commands are applied.
        clock_s, random: time that never goes back, and numbers from 0 to 1.

    Attributes:
        is_reluctant: whether others had better lead; it does where no other can.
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
        """A pysyncobj that has applied what is applied."""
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
        """Whether it leads, as far as it knows."""
        return is_leader(self.engine)

    @property
    def leader(self) -> str | None:
        """The leader, as far as it knows."""
        return self.name if self.is_leader else leader_of(self.engine)

    @property
    def last_leader(self) -> str | None:
        """The last leader that it has heard of, where it doesn't take part in elections."""
        return self._guard.last_leader or None

    @property
    def has_leader(self) -> bool:
        """Whether it leads, or has heard of the leader lately."""
        return self._guard.hears_leader()

    @property
    def is_settled(self) -> bool:
        """Whether an entry of the newest term is applied: then each entry of an earlier term is
        applied, or gone for ever.
        """
        return self.journal.term > 0 and self.journal.term_at(self.applied) == self.journal.term

    @property
    def may_lead(self) -> bool:
        """Whether it belongs to its group by now, and has what the group has agreed on."""
        is_member = self.name in self.journal.members_at(self.applied)
        return self.journal.is_founded and is_member

    @property
    def members(self) -> frozenset[str]:
        """The voters, as far as changes of them are applied here."""
        return self.journal.members_at(self.applied)

    def behind_entries(self) -> dict[str, int]:
        """How many entries each node hasn't confirmed; nothing where this node doesn't lead."""
        if not self.is_leader:
            return {}
        confirmed = confirmed_indexes(self.engine)
        last = self.journal.last_index
        return {name.partition("/")[0]: last - index for name, index in confirmed.items()}

    # --- a step
    def connected(self, name: str) -> None:
        """Another node can be talked to."""
        self._guard.connected(name)

    def disconnected(self, name: str) -> None:
        """It can't any more."""
        self._guard.disconnected(name)

    def receive(self, name: str, term: int, message: Message) -> None:
        """Takes a message of another node, which is in `term`."""
        self._guard.receive(name, term, message)

    def begin(self, command: bytes | None) -> list[tuple[str, Message]]:
        """Does what is due, and puts a command into the log where it leads; what it returns may be
        sent at once.
        """
        guard = self._guard
        guard.campaign_in_time()
        guard.greet_held()
        guard.count_confirmed()
        if command is not None:
            propose(self.engine, command)
        self.engine.doTick()
        guard.ticked()
        messages, guard.early = guard.early, []
        return messages

    def finish(self) -> tuple[list[tuple[str, Message]], list[Entry]]:
        """To be called once the journal's changes are durable: the rest of the messages, and the
        entries that are committed and have to be applied now, before `answer_reads`.
        """
        messages, self._guard.late = self._guard.late, []
        entries = self.journal.slice(self.applied + 1, self.engine.raftLastApplied)
        return messages, entries

    def step_down_if_removed(self) -> None:
        """Has a leader whose own removal is applied lead no more, and the node that is furthest
        take over at once (thesis §4.2.2): pysyncobj would go on counting it in each majority.
        """
        if self.is_leader and self.name not in self.members:
            self.transfer()
            self._build()

    def answer_reads(self) -> None:
        """Tells callers that waited for a majority."""
        self._guard.answer_reads()

    def read(self, done: Callable[[int | None], None], asked_by: str = "", term: int = 0) -> None:
        """See `Guard.read`."""
        self._guard.read(done, asked_by, term)

    @property
    def may_have_lease(self) -> bool:
        """Whether this node can ask for a read lease: it hears from its leader, or leads."""
        return self.may_lead and self._guard.hears_leader_now()

    def promise_no_vote(self) -> None:
        """See `Leases.promise`."""
        self._guard.leases.promise()

    def grant_lease(self, name: str) -> bool:
        """Whether another node has a read lease from now on."""
        return self.is_leader and self._guard.leases.grant(name, self.journal.last_index)

    def answers_at_once(self, asked_by: str, term: int) -> bool:
        """See `Guard.answers_at_once`. That changes nothing, so it may come between `begin` and
        `finish`.
        """
        return self._guard.answers_at_once(asked_by, term)

    def heard_leader(self, name: str, term: int) -> None:
        """Takes note of a sign of life of the leader of a term."""
        self._guard.heard_leader(name, term)

    def install(self, anchor: Anchor) -> None:
        """Goes on behind a place whose commands have been fetched and applied. Entries behind it
        that fit are kept (§7): others may count on them.
        """
        if anchor.index > self.applied:
            if self.journal.term_at(anchor.index) == anchor.term:
                self.journal.commit(max(anchor.index, self.journal.commit_index))
            else:
                self.journal.restart_behind(anchor)
            self.applied = anchor.index
            self._build()
        self._guard.caught_up()

    # --- voters
    def confirmed_indexes(self) -> dict[str, int]:
        """Up to which entry each other node that has answered a leader lately has the log."""
        answering = self._guard.answering()
        confirmed = confirmed_indexes(self.engine)
        return {name: index for name, index in confirmed.items() if name in answering}

    def change(self, what: str, name: str) -> bool:
        """Has a leader add or remove ("rem") another node; whether it could. One at a time
        (thesis §4.1).
        """
        if not self.is_leader or name == self.name or not self._can_change():
            return False
        propose(self.engine, encode_change(what, name))
        return True

    def _can_change(self) -> bool:
        return self.is_settled and not self.has_pending_change

    @property
    def has_pending_change(self) -> bool:
        """Whether the Raft log has a change of the voters that is not applied yet."""
        unapplied = self.journal.slice(self.applied + 1, self.journal.last_index)
        return any(is_change(entry.command) for entry in unapplied)

    def transfer(self, names: AbstractSet[str] | None = None) -> None:
        """Has the node that is furthest lead instead, or that of these, if this one leads."""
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
