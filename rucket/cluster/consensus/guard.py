"""Filters and corrects the messages between pysyncobj and the other nodes.

::

|    messages in ─> Guard ─> pysyncobj ─> one tick ─> entries out ─> sync ─> all else out ─> apply

Without the guard, pysyncobj truncates committed entries, counts invalid votes and acknowledgements,
and disrupts the group whenever a node returns. Each rule cites a section of Ongaro & Ousterhout,
"In Search of an Understandable Consensus Algorithm" (extended, 2014), or of Ongaro's thesis (2014).
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, Protocol

from msgspec.structs import replace
from pysyncobj.transport import Transport
from typing_extensions import override

from rucket.cluster.consensus.engine import Peer, is_leader, leader_of
from rucket.cluster.consensus.leases import Leases
from rucket.cluster.consensus.messages import (
    Appended,
    AppendEntries,
    Behind,
    Confirm,
    Confirmed,
    HigherTerm,
    Message,
    PreVote,
    RequestPreVote,
    RequestVote,
    TimeoutNow,
    Vote,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.consensus.engine import Timing
    from rucket.cluster.consensus.journal import Journal

UNACKNOWLEDGED_BYTES_MAX: Final = 32 * 1024 * 1024
"""Replication to a node is paused when more than this many bytes are unacknowledged."""

_RETRY_S: Final = 0.5


class GuardedRaftNode(Protocol):
    """The interface of the local node that the guard needs."""

    name: str
    journal: Journal
    timing: Timing
    engine: Any
    clock_s: Callable[[], float]
    random: Callable[[], float]
    is_reluctant: bool

    @property
    def applied(self) -> int:
        """The index of the last applied entry."""
        ...

    @property
    def may_lead(self) -> bool:
        """Whether the node is a voter."""
        ...


@dataclass(slots=True)
class _Held:
    """The state of a peer to which replication is paused.

    pysyncobj considers the peer disconnected and sends it nothing.

    Attributes:
        greeting: The message that the node receives in place of each heartbeat.
    """

    since_s: float
    greeted_s: float
    greeting: Message
    is_behind: bool


@dataclass(slots=True)
class _Sent:
    """The messages that a peer has not yet acknowledged, each with its last index and size."""

    messages: deque[tuple[int, int]] = field(default_factory=deque)
    size_bytes: int = 0


@dataclass(slots=True)
class _Read:
    """A read that waits for a majority to confirm this node's leadership."""

    round_number: int
    term: int
    index: int
    voices: set[str]
    done: Callable[[int | None], None]


class Guard(Transport):  # type: ignore[misc]  # it has no types
    """The transport for pysyncobj.

    Attributes:
        early: Messages that may be sent before the step's changes are durable.
        late: Messages that must wait until the step's changes are durable.
        leases: The read leases of nodes that read without contacting the leader.
    """

    def __init__(self, member: GuardedRaftNode) -> None:
        super().__init__(None, None, None)
        self.early: list[tuple[str, Message]] = []
        self.late: list[tuple[str, Message]] = []
        self._member, self._journal = member, member.journal
        self._reachable: set[str] = set()
        self._is_open = False  # Whether pysyncobj sees any peer as connected.
        self._contact_s = -1e9
        self._deadline_s = 0.0
        self._pre_votes: set[str] | None = None
        self._voters: tuple[int, set[str]] = (0, set())
        self._is_transfer = False
        self._transfer_term = 0
        self.leases = Leases(member.clock_s)
        self._acknowledged = 0
        self._last_response: tuple[int, tuple[str, Message] | None] = (0, None)
        self.last_leader = ""
        self._attempts: dict[str, int] = {}  # The replication attempt number for each peer.
        self._attempt = 0
        self._held: dict[str, _Held] = {}
        self._sent: dict[str, _Sent] = {}
        self._responded_s: dict[str, float] = {}  # The time of each node's last response.
        self._round_number = 0
        self._reads: list[_Read] = []
        self.postpone()

    @property
    def _is_leader(self) -> bool:
        return self._member.engine is not None and is_leader(self._member.engine)

    def _others(self) -> list[str]:
        return sorted(node.id for node in self._member.engine.otherNodes)

    def _is_member(self, name: str) -> bool:
        return Peer(name) in self._member.engine.otherNodes

    def _is_majority(self, count: int) -> bool:
        return count * 2 > len(self._member.engine.otherNodes) + 1

    # --- Outgoing messages
    @override
    def send(self, node: Peer, message: dict[str, Any]) -> bool:
        """Translates and queues a message from pysyncobj."""
        name = node.id
        match message["type"]:
            case "append_entries" if "serialized" in message:
                self._hold(name, Confirm(0), is_behind=True)
                self.early.append((name, Behind()))
            case "append_entries" if message["prevLogIdx"] is not None:
                # The leader may sync in parallel (thesis §10.2.1). Its own copy of the entry counts
                # toward the majority only in the next tick.
                request = self._append_message(name, message)
                self.early.append((name, request))
                self._watch_unacknowledged(name, request)
            case "next_node_idx":
                self.late.append((name, self._response_message(message)))
            case "request_vote":
                self.postpone()  # pysyncobj resets its timer too.
                index, term = message["last_log_index"], message["last_log_term"]
                if self._is_transfer:
                    self._transfer_term = message["term"]
                vote = RequestVote(message["term"], index, term, self._is_transfer)
                self.late.append((name, vote))
            case "response_vote":
                self.postpone()
                self.late.append((name, Vote(message["term"])))
            case "timeout_now":
                self.late.append((name, TimeoutNow(message["term"])))
            case _:
                pass  # Rucket forwards commands itself.
        return True

    def _append_message(self, name: str, message: dict[str, Any]) -> AppendEntries:
        return AppendEntries(
            message["term"],
            message["commit_index"],
            message["prevLogIdx"],
            message["prevLogTerm"],
            self._attempts.get(name, 0),
            tuple(message["entries"]),
            previous_fingerprint=self._journal.fingerprint_at(message["prevLogIdx"]),
        )

    def _response_message(self, message: dict[str, Any]) -> Appended:
        """Builds the response to AppendEntries. A rejection points to the commit index.

        Committed entries are certain to match. pysyncobj alone would step back one entry per
        rejection and forward again for each message in flight, and would never converge under load.
        """
        matches = message["success"]
        last = self._acknowledged if matches else self._journal.commit_index
        return Appended(last + 1, matches, message["reset"], self._attempt)

    def _watch_unacknowledged(self, name: str, request: AppendEntries) -> None:
        """Pauses replication to a node that has too much unacknowledged data.

        The node's responses may be lost with the connection. A paused node is therefore probed for
        the last entry that was sent.
        """
        if not request.entries:
            return
        _, index, term = request.entries[-1]
        sent = self._sent.setdefault(name, _Sent())
        size_bytes = sum(len(command) for command, _, _ in request.entries)
        sent.messages.append((index, size_bytes))
        sent.size_bytes += size_bytes
        if sent.size_bytes > UNACKNOWLEDGED_BYTES_MAX:
            question = replace(
                request,
                previous_index=index,
                previous_term=term,
                entries=(),
                previous_fingerprint=self._journal.fingerprint_at(index),
            )
            self._hold(name, question, is_behind=False)

    def _acknowledge(self, name: str, message: Appended) -> None:
        sent = self._sent.get(name)
        if sent is None:
            return
        if message.is_reset:
            del self._sent[name]
        else:
            while sent.messages and sent.messages[0][0] < message.next_index:
                sent.size_bytes -= sent.messages.popleft()[1]
        held = self._held.get(name)
        if held is None or held.is_behind:
            return
        if message.is_reset or sent.size_bytes <= UNACKNOWLEDGED_BYTES_MAX // 2:
            self._release(name)

    # --- Incoming messages
    def receive(self, name: str, term: int, message: Message) -> None:
        """Handles a message from another node. `term` is the sender's current term."""
        match message:
            case AppendEntries():
                self._on_append_entries(name, message)
            case Appended():
                self._on_appended(name, message, term)
            case RequestVote():
                self._on_request_vote(name, message)
            case Vote():
                self._on_vote(name, message)
            case TimeoutNow():
                self._on_timeout_now(name, message)
            case RequestPreVote():
                self._on_request_pre_vote(name, message, term)
            case PreVote():
                self._on_pre_vote(name, message)
            case HigherTerm():
                self._adopt(term)
            case Confirm():
                self._on_confirm(name, message, term)
            case Confirmed():
                self._on_confirmed(name, message, term)
            case _:
                pass  # Not a consensus message.

    def record_leader_contact(self, name: str, term: int) -> None:
        """Records contact with the leader of a term."""
        self._adopt(term)
        self.last_leader = name
        self._contact_s = self._member.clock_s()
        self.postpone()

    def _adopt(self, term: int) -> None:
        """Makes pysyncobj adopt a higher term through a vote request that it cannot grant."""
        if term > self._journal.term:
            request = {"type": "request_vote", "term": term, "last_log_index": 0}
            self._onMessageReceived(Peer(""), request | {"last_log_term": -1})

    def _on_append_entries(self, name: str, message: AppendEntries) -> None:
        """Applies rules 2 to 5 for AppendEntries from figure 2 of the Raft paper.

        Only a conflict truncates the log, and only entries that are known to match are committed.
        pysyncobj alone would always truncate, and would commit up to the end of the log.
        """
        if message.term < self._journal.term:
            self.late.append((name, HigherTerm()))
            return
        if self._contradicts_committed(message):
            return  # The sender is deposed, or has diverged, which the handshake detects.
        self._contact_s = self._member.clock_s()
        self.postpone()
        self._attempt, self.last_leader = message.attempt, name
        commit_index, response_count = self._journal.commit_index, len(self.late)
        self._onMessageReceived(Peer(name), self._merged(message))
        if not message.entries and self._journal.commit_index > commit_index:
            self._drop_repeated_response(response_count)
        if len(self.late) > response_count:
            self._last_response = message.term, self.late[-1]

    def _drop_repeated_response(self, position: int) -> None:
        """Drops the response to a commit notification if it is identical to the previous response.

        Sending the response would cost the leader an extra step for every entry. If the previous
        response was lost, the leader receives a response to its next heartbeat.
        """
        term, response = self._last_response
        if term == self._journal.term and self.late[position:] == [response]:
            del self.late[position:]

    def _contradicts_committed(self, message: AppendEntries) -> bool:
        """Return whether the sender's log differs from an entry that is committed here."""
        journal, previous = self._journal, message.previous_index
        if not journal.is_bootstrapped or previous > journal.commit_index:
            return False
        if previous < journal.first_index:
            if message.previous_term > journal.entries[0].term:
                return True
        elif not self._has_previous(message):
            return True
        return any(
            journal.first_index < entry[1] <= journal.commit_index and not self._has_entry(entry)
            for entry in message.entries
        )

    def _has_previous(self, message: AppendEntries) -> bool:
        journal, previous = self._journal, message.previous_index
        is_same_term = journal.term_at(previous) == message.previous_term
        return is_same_term and not journal.contradicts(previous, message.previous_fingerprint)

    def _has_entry(self, entry: tuple[bytes, int, int]) -> bool:
        """Returns whether the local log has an entry with the same index, term and content.

        The content is compared because a term can have two leaders if a voter was restored from a
        snapshot.
        """
        return self._journal.slice(entry[1], entry[1]) == [entry]

    def _merged(self, message: AppendEntries) -> dict[str, Any]:
        journal, entries = self._journal, message.entries
        previous, previous_term = message.previous_index, message.previous_term
        last, commit_index = previous + len(entries), message.commit_index
        is_there = True
        if (
            journal.is_bootstrapped and previous < journal.first_index
        ):  # Applied entries always match.
            entries = entries[journal.first_index - previous :]
            previous = min(last, journal.first_index)
            if previous < journal.first_index:
                previous = last = journal.first_index
        elif not self._has_previous(message):
            is_there, previous_term = False, -1  # Make pysyncobj reject the message.
        if is_there:
            known = 0
            while known < len(entries) and self._has_entry(entries[known]):
                known += 1
            previous, entries = previous + known, entries[known:]
            self._acknowledged = last
            if not entries:
                previous = journal.last_index
            previous_term, commit_index = journal.term_at(previous) or 0, min(commit_index, last)
        return {
            "type": "append_entries",
            "term": message.term,
            "commit_index": commit_index,
            "entries": entries,
            "prevLogIdx": previous,
            "prevLogTerm": previous_term,
        }

    def _on_appended(self, name: str, message: Appended, term: int) -> None:
        """Handles the response to AppendEntries.

        A response is ignored if it belongs to another term, points beyond the end of the log, or
        comes from a node that is not a voter.
        """
        if term > self._journal.term:
            self._adopt(term)
        elif (
            term == self._journal.term
            and self._is_member(name)
            and message.next_index <= self._journal.last_index + 1
            and self._is_new_response(name, message)
        ):
            self._acknowledge(name, message)
            self._report_next_index(name, message)
            if name in self._held and self._held[name].is_behind and message.matches:
                self._release(name)

    def caught_up(self) -> None:
        """Tells the leader that this node has caught up."""
        next_index = self._journal.commit_index + 1
        response = Appended(next_index, matches=True, is_reset=True, attempt=self._attempt)
        self.late.append((self.last_leader, response))

    def answering(self) -> set[str]:
        """Returns the nodes that responded to this leader within the minimum election timeout."""
        since_s = self._member.clock_s() - self._member.timing.election_s
        return {name for name, responded_s in self._responded_s.items() if responded_s >= since_s}

    def _report_next_index(self, name: str, message: Appended) -> None:
        self._responded_s[name] = self._member.clock_s()
        self.leases.follows(name)
        counts = message.matches and self.leases.counts(name, message.next_index - 1)
        self._count(name, message.next_index, is_reset=message.is_reset, counts=counts)

    def _count(self, name: str, next_index: int, *, is_reset: bool, counts: bool) -> None:
        """Reports to pysyncobj that a node is alive.

        If `counts` is true, the node's match index is reported as well.
        """
        message = {"type": "next_node_idx", "next_node_idx": next_index}
        self._onMessageReceived(Peer(name), message | {"success": counts, "reset": is_reset})

    def count_confirmed(self) -> None:
        """Passes delayed acknowledgements to pysyncobj once no read lease blocks them."""
        for name, index in self.leases.countable():
            if self._is_member(name):
                self._count(name, index + 1, is_reset=False, counts=True)

    def _is_new_response(self, name: str, message: Appended) -> bool:
        """Returns whether a response must be processed, which is false for a repeated rejection.

        Only the first rejection of a replication attempt starts a new attempt.
        """
        if message.is_reset and not message.matches:
            if message.attempt < self._attempts.get(name, 0):
                return False
            self._attempts[name] = message.attempt + 1
        return True

    def _on_request_vote(self, name: str, message: RequestVote) -> None:
        """Handles a vote request.

        A voter that is in contact with a leader does not help to replace that leader (thesis
        §4.2.3). A candidate gets no vote if its log lacks an entry that this node has acknowledged
        (§5.4.1). pysyncobj only checks the entries that are still stored.
        """
        if not (self._may_elect() or message.is_transfer):
            return
        if (message.last_term, message.last_index) < self._journal.vote_floor:
            self._adopt(message.term)
        else:
            self._onMessageReceived(
                Peer(name),
                {
                    "type": "request_vote",
                    "term": message.term,
                    "last_log_index": message.last_index,
                    "last_log_term": message.last_term,
                },
            )

    def has_leader_contact(self) -> bool:
        """Returns whether this node is the leader or is in contact with the leader."""
        silence_s = self._member.clock_s() - self._contact_s
        return self._is_leader or silence_s < self._member.timing.election_s

    def has_recent_leader_contact(self) -> bool:
        """Returns whether this node is the leader or has had recent contact with the leader.

        The contact must have occurred within the last two heartbeat intervals.
        """
        silence_s = self._member.clock_s() - self._contact_s
        return self._is_leader or silence_s < 2 * self._member.timing.heartbeat_s

    def _may_elect(self) -> bool:
        return not self.has_leader_contact() and self.leases.may_elect

    def _on_vote(self, name: str, message: Vote) -> None:
        """Counts one vote per voter and term (§5.2). pysyncobj alone would count duplicates."""
        if self._voters[0] != message.term:
            self._voters = (message.term, set())
        if name not in self._voters[1] and self._is_member(name):
            self._voters[1].add(name)
            self._onMessageReceived(Peer(name), {"type": "response_vote", "term": message.term})
        if message.term == self._journal.term:
            for voter in self._voters[1]:
                self.leases.follows(voter)

    def _on_timeout_now(self, name: str, message: TimeoutNow) -> None:
        """Starts an election for a leadership transfer (thesis §3.10)."""
        is_leader = name == leader_of(self._member.engine)
        if message.term == self._journal.term and is_leader and self._has_confirmed_entries:
            self._is_transfer = True
            self._onMessageReceived(Peer(name), {"type": "timeout_now", "term": message.term})
            self._open()

    # --- Elections. pysyncobj campaigns only while it considers some peer connected.
    def _open(self) -> None:
        self._is_open = True
        for name in sorted(self._reachable):
            self._onNodeConnected(Peer(name))

    def _close(self) -> None:
        self._is_open = False
        self._held.clear()
        self._sent.clear()
        for name in sorted(self._reachable):
            self._onNodeDisconnected(Peer(name))

    def role_changed(self, *, leads: bool) -> None:
        """Called when pysyncobj gains or loses leadership."""
        if leads:
            journal = self._journal
            is_transfer = self._transfer_term == journal.term
            # The previous leader may have added a voter that is not yet applied here.
            voters = journal.members_at(journal.last_index).union(self._others())
            others = voters - {self._member.name}
            self.leases.begin_term(journal.commit_index, others, is_transfer=is_transfer)
            self._open()
        else:
            self._close()

    def connected(self, name: str) -> None:
        """Records that a node has become reachable."""
        self._reachable.add(name)
        if self._is_open:
            self._onNodeConnected(Peer(name))

    def disconnected(self, name: str) -> None:
        """Records that a node is unreachable. Messages in flight may be lost."""
        self._reachable.discard(name)
        self._held.pop(name, None)
        self._sent.pop(name, None)
        self._responded_s.pop(name, None)
        self._onNodeDisconnected(Peer(name))

    def postpone(self) -> None:
        """Resets the election timer."""
        reluctance = 2 if self._member.is_reluctant else 1
        wait_timeout_s = self._member.timing.election_s * (reluctance + self._member.random())
        self._deadline_s = self._member.clock_s() + wait_timeout_s

    def campaign_in_time(self) -> None:
        """Starts a pre-vote when the election timer expires (thesis §9.6).

        A new term begins only if a majority would grant its vote.
        """
        member = self._member
        if self._is_leader or member.clock_s() < self._deadline_s:
            return
        if not (member.may_lead and self._has_confirmed_entries and self.leases.may_elect):
            return
        self.postpone()
        self._pre_votes = {member.name}
        journal = self._journal
        request = RequestPreVote(journal.term + 1, journal.last_term, journal.last_index)
        self.late += [(other, request) for other in self._others()]
        self._campaign_if_wanted()

    @property
    def _has_confirmed_entries(self) -> bool:
        """Whether this node's log is as up to date as every entry that it has ever acknowledged.

        A node that has dropped acknowledged entries must not vote for itself (Raft §5.4.1).
        """
        return self._journal.last_position >= self._journal.vote_floor

    def _on_request_pre_vote(self, name: str, message: RequestPreVote, term: int) -> None:
        if not self._may_elect():
            return
        self._adopt(term)
        journal = self._journal
        if message.term <= journal.term:
            self.late.append((name, HigherTerm()))
        elif (message.last_term, message.last_index) >= journal.vote_floor:
            self.late.append((name, PreVote(message.term)))

    def _on_pre_vote(self, name: str, message: PreVote) -> None:
        is_wanted = self._pre_votes is not None and message.term == self._journal.term + 1
        if is_wanted and self._is_member(name):
            assert self._pre_votes is not None, "a pre-vote must be in progress"
            self._pre_votes.add(name)
            self._campaign_if_wanted()

    def _campaign_if_wanted(self) -> None:
        if self._pre_votes is not None and self._is_majority(len(self._pre_votes)):
            self._pre_votes = None
            if self._may_elect():  # The leader may have been in contact since the pre-vote began.
                self._open()

    def ticked(self) -> None:
        """Called after each tick. Ensures that a pre-vote leads to only one campaign."""
        if self._is_open and not self._is_leader:
            self._close()
            self._is_transfer = False

    # --- Paused nodes
    def _hold(self, name: str, handshake: Message, *, is_behind: bool) -> None:
        """Pauses replication to a node by reporting the node to pysyncobj as disconnected.

        Otherwise, a node that needs compacted entries would be sent unusable messages in a busy
        loop, and an overloaded node would be sent ever more data.
        """
        now_s = self._member.clock_s()
        self._held[name] = _Held(now_s, now_s, handshake, is_behind)
        self._onNodeDisconnected(Peer(name))

    def _release(self, name: str) -> None:
        if self._held.pop(name, None) is not None and self._is_open and name in self._reachable:
            self._onNodeConnected(Peer(name))

    def send_held_heartbeats(self) -> None:
        """Sends heartbeats to paused peers, and periodically retries the lagging ones."""
        now_s, timing = self._member.clock_s(), self._member.timing
        for name, held in list(self._held.items()):
            if not self._is_leader or (held.is_behind and now_s - held.since_s > _RETRY_S):
                self._release(name)
            elif now_s - held.greeted_s > timing.heartbeat_s:
                held.greeted_s = now_s
                self.early.append((name, held.greeting))

    # --- Reads (thesis §6.4)
    def read(self, done: Callable[[int | None], None], asked_by: str = "", term: int = 0) -> None:
        """Calls `done` with a read index once a majority has confirmed this node's leadership.

        The read index covers every write that was acknowledged before this call. `done` receives
        None if this node is not the leader.

        A requesting voter counts toward the majority. That voter was in this term when the read
        began, so it had not helped a later leader to commit anything. With three voters, the leader
        and the requester already form a majority.

        Args:
            done: Called exactly once.
            asked_by: The requesting node, or an empty string for this node.
            term: The requesting node's term at the time of the request.
        """
        if not self._knows_committed:
            done(None)
            return
        self._round_number += 1
        voices = {self._member.name}
        if self._is_voice(asked_by, term):
            voices.add(asked_by)
        commit_index = self._journal.commit_index
        if self._is_majority(len(voices)):
            done(commit_index)
            return
        read = _Read(self._round_number, self._journal.term, commit_index, voices, done)
        self._reads.append(read)
        self.early += [(other, Confirm(self._round_number)) for other in self._others()]

    def responds_immediately(self, asked_by: str, term: int) -> bool:
        """Returns whether `read` can serve the requesting node without contacting other nodes."""
        return self._knows_committed and self._is_voice(asked_by, term) and self._is_majority(2)

    @property
    def _knows_committed(self) -> bool:
        """Whether this node is the leader and has committed an entry in its term.

        Until then, a leader does not know the commit index.
        """
        journal = self._journal
        return self._is_leader and journal.term_at(journal.commit_index) == journal.term

    def _is_voice(self, name: str, term: int) -> bool:
        return term == self._journal.term and self._is_member(name)

    def _on_confirm(self, name: str, message: Confirm, term: int) -> None:
        if term == self._journal.term:
            self.record_leader_contact(name, term)
            self.late.append((name, Confirmed(message.round_number)))

    def _on_confirmed(self, name: str, message: Confirmed, term: int) -> None:
        if term != self._journal.term or not self._is_member(name):
            return
        # An empty response tells pysyncobj that the node is alive.
        self._report_next_index(name, Appended(1, matches=False, is_reset=False, attempt=0))
        for read in self._reads:
            if read.round_number <= message.round_number and read.term == term:
                read.voices.add(name)

    def complete_reads(self) -> None:
        """Completes the reads that have reached a majority or lost their leader."""
        waiting: list[_Read] = []
        for read in self._reads:
            if read.term != self._journal.term or not self._is_leader:
                read.done(None)
            elif self._is_majority(len(read.voices)):
                read.done(read.index)
            else:
                waiting.append(read)
        self._reads = waiting
