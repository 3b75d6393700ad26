"""Filters and corrects the messages between pysyncobj and the other nodes.

::

|    messages in ─> Guard ─> pysyncobj ─> one tick ─> entries out ─> sync ─> all else out ─> apply

Without the guard, pysyncobj would truncate committed entries, count invalid votes and
acknowledgements, and disrupt the group whenever a node reconnects. Each of the guard's rules cites
a section of Ongaro & Ousterhout, "In Search of an Understandable Consensus Algorithm" (extended,
2014), or of Ongaro's thesis (2014).
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, Protocol, override

from msgspec.structs import replace
from pysyncobj.transport import Transport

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
    from rucket.cluster.consensus.raft_log import RaftLog

UNACKNOWLEDGED_BYTES_MAX: Final = 32 * 1024 * 1024
"""Replication to a node is paused when more than this many bytes are unacknowledged."""

_RETRY_S: Final = 0.5


class GuardedRaftNode(Protocol):
    """The guard's view of the local node."""

    name: str
    raft_log: RaftLog
    timing: Timing
    engine: Any
    clock_s: Callable[[], float]
    random: Callable[[], float]
    avoids_leadership: bool

    @property
    def applied(self) -> int:
        """The index of the last applied entry."""
        ...

    @property
    def is_voter(self) -> bool:
        """Whether the node is a voter."""
        ...


@dataclass(slots=True)
class _PausedPeer:
    """The state of a peer to which replication is paused.

    pysyncobj considers the peer disconnected and sends it nothing.

    Attributes:
        probe: The message that the node receives in place of each heartbeat.
    """

    since_s: float
    probed_s: float
    probe: Message
    is_behind: bool


@dataclass(slots=True)
class _Unacknowledged:
    """The messages that a peer has not yet acknowledged, each with its last index and size."""

    messages: deque[tuple[int, int]] = field(default_factory=deque)
    size_bytes: int = 0


@dataclass(slots=True)
class _PendingRead:
    """A read that is waiting for a majority to confirm this node's leadership."""

    round_number: int
    term: int
    index: int
    confirmed_by: set[str]
    done: Callable[[int | None], None]


class Guard(Transport):  # type: ignore[misc]  # it has no types
    """The transport for pysyncobj.

    Attributes:
        pre_sync_messages: Messages that may be sent before the step's changes are durable.
        post_sync_messages: Messages that must wait until the step's changes are durable.
        leases: The read leases of nodes that read without contacting the leader.
    """

    def __init__(self, member: GuardedRaftNode) -> None:
        super().__init__(None, None, None)
        self.pre_sync_messages: list[tuple[str, Message]] = []
        self.post_sync_messages: list[tuple[str, Message]] = []
        self._member, self._raft_log = member, member.raft_log
        self._reachable: set[str] = set()
        self._is_engine_connected = False  # Whether pysyncobj sees any peer as connected.
        self._contact_s = -1e9
        self._deadline_s = 0.0
        self._pre_votes: set[str] | None = None
        self._votes: tuple[int, set[str]] = (0, set())
        self._is_transfer = False
        self._transfer_term = 0
        self.leases = Leases(member.clock_s)
        self._acknowledged = 0
        self._last_response: tuple[int, tuple[str, Message] | None] = (0, None)
        self.last_leader = ""
        self._attempts: dict[str, int] = {}  # The replication attempt number for each peer.
        self._attempt = 0
        self._paused: dict[str, _PausedPeer] = {}
        self._unacknowledged: dict[str, _Unacknowledged] = {}
        self._responded_s: dict[str, float] = {}  # The time of each node's last response.
        self._round_number = 0
        self._reads: list[_PendingRead] = []
        self.reset_election_timer()

    @property
    def _is_leader(self) -> bool:
        return self._member.engine is not None and is_leader(self._member.engine)

    def _peers(self) -> list[str]:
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
                self._pause(name, Confirm(0), is_behind=True)
                self.pre_sync_messages.append((name, Behind()))
            case "append_entries" if message["prevLogIdx"] is not None:
                # The leader may sync in parallel (thesis §10.2.1). Its own copy of the entry counts
                # toward the majority only in the next tick.
                request = self._append_message(name, message)
                self.pre_sync_messages.append((name, request))
                self._watch_unacknowledged(name, request)
            case "next_node_idx":
                self.post_sync_messages.append((name, self._response_message(message)))
            case "request_vote":
                self.reset_election_timer()  # pysyncobj resets its timer too.
                index, term = message["last_log_index"], message["last_log_term"]
                if self._is_transfer:
                    self._transfer_term = message["term"]
                vote = RequestVote(message["term"], index, term, self._is_transfer)
                self.post_sync_messages.append((name, vote))
            case "response_vote":
                self.reset_election_timer()
                self.post_sync_messages.append((name, Vote(message["term"])))
            case "timeout_now":
                self.post_sync_messages.append((name, TimeoutNow(message["term"])))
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
            previous_fingerprint=self._raft_log.fingerprint_at(message["prevLogIdx"]),
        )

    def _response_message(self, message: dict[str, Any]) -> Appended:
        """Builds the response to AppendEntries. A rejection points to the commit index.

        The leader can resume there, because committed entries always match. On its own, pysyncobj
        would step back one entry per rejection and forward again for each message in flight, and
        would never converge under load.
        """
        matches = message["success"]
        last = self._acknowledged if matches else self._raft_log.commit_index
        return Appended(last + 1, matches, message["reset"], self._attempt)

    def _watch_unacknowledged(self, name: str, request: AppendEntries) -> None:
        """Pauses replication to a node that has too much unacknowledged data.

        The node's responses may be lost if the connection drops. The leader therefore keeps asking
        a paused node whether it has received the last entry that was sent.
        """
        if not request.entries:
            return
        _, index, term = request.entries[-1]
        unacknowledged = self._unacknowledged.setdefault(name, _Unacknowledged())
        size_bytes = sum(len(command) for command, _, _ in request.entries)
        unacknowledged.messages.append((index, size_bytes))
        unacknowledged.size_bytes += size_bytes
        if unacknowledged.size_bytes > UNACKNOWLEDGED_BYTES_MAX:
            probe = replace(
                request,
                previous_index=index,
                previous_term=term,
                entries=(),
                previous_fingerprint=self._raft_log.fingerprint_at(index),
            )
            self._pause(name, probe, is_behind=False)

    def _acknowledge(self, name: str, message: Appended) -> None:
        unacknowledged = self._unacknowledged.get(name)
        if unacknowledged is None:
            return
        if message.is_reset:
            del self._unacknowledged[name]
        else:
            while unacknowledged.messages and unacknowledged.messages[0][0] < message.next_index:
                unacknowledged.size_bytes -= unacknowledged.messages.popleft()[1]
        paused = self._paused.get(name)
        if paused is None or paused.is_behind:
            return
        if message.is_reset or unacknowledged.size_bytes <= UNACKNOWLEDGED_BYTES_MAX // 2:
            self._resume(name)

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
                self._adopt_term(term)
            case Confirm():
                self._on_confirm(name, message, term)
            case Confirmed():
                self._on_confirmed(name, message, term)
            case _:
                pass  # Not a consensus message.

    def record_leader_contact(self, name: str, term: int) -> None:
        """Records contact with the leader of a term."""
        self._adopt_term(term)
        self.last_leader = name
        self._contact_s = self._member.clock_s()
        self.reset_election_timer()

    def _adopt_term(self, term: int) -> None:
        """Makes pysyncobj adopt a higher term by sending it a vote request that it must deny."""
        if term > self._raft_log.term:
            request = {"type": "request_vote", "term": term, "last_log_index": 0}
            self._onMessageReceived(Peer(""), request | {"last_log_term": -1})

    def _on_append_entries(self, name: str, message: AppendEntries) -> None:
        """Applies rules 2 to 5 for AppendEntries from figure 2 of the Raft paper.

        Only a conflict truncates the log, and only entries that are known to match are committed.
        pysyncobj alone would always truncate, and would commit up to the end of the log.
        """
        if message.term < self._raft_log.term:
            self.post_sync_messages.append((name, HigherTerm()))
            return
        if self._contradicts_committed(message):
            return  # The sender is deposed, or has diverged, which the handshake detects.
        self._contact_s = self._member.clock_s()
        self.reset_election_timer()
        self._attempt, self.last_leader = message.attempt, name
        commit_index, response_count = self._raft_log.commit_index, len(self.post_sync_messages)
        self._onMessageReceived(Peer(name), self._merge_with_local_log(message))
        if not message.entries and self._raft_log.commit_index > commit_index:
            self._drop_repeated_response(response_count)
        if len(self.post_sync_messages) > response_count:
            self._last_response = message.term, self.post_sync_messages[-1]

    def _drop_repeated_response(self, position: int) -> None:
        """Drops the response to a commit notification if it is identical to the previous response.

        Sending the response would cost the leader an extra step for every entry. If the previous
        response was lost, the leader receives a response to its next heartbeat.
        """
        term, response = self._last_response
        if term == self._raft_log.term and self.post_sync_messages[position:] == [response]:
            del self.post_sync_messages[position:]

    def _contradicts_committed(self, message: AppendEntries) -> bool:
        """Returns whether the sender's log conflicts with a locally committed entry."""
        raft_log, previous = self._raft_log, message.previous_index
        if not raft_log.is_bootstrapped or previous > raft_log.commit_index:
            return False
        if previous < raft_log.first_index:
            if message.previous_term > raft_log.entries[0].term:
                return True
        elif not self._has_previous(message):
            return True
        return any(
            raft_log.first_index < entry[1] <= raft_log.commit_index and not self._has_entry(entry)
            for entry in message.entries
        )

    def _has_previous(self, message: AppendEntries) -> bool:
        raft_log, previous = self._raft_log, message.previous_index
        is_same_term = raft_log.term_at(previous) == message.previous_term
        return is_same_term and not raft_log.contradicts(previous, message.previous_fingerprint)

    def _has_entry(self, entry: tuple[bytes, int, int]) -> bool:
        """Returns whether the local log has an entry with the same index, term and content.

        The content is compared because a term can have two leaders if a voter was restored from a
        snapshot.
        """
        return self._raft_log.slice(entry[1], entry[1]) == [entry]

    def _merge_with_local_log(self, message: AppendEntries) -> dict[str, Any]:
        raft_log, entries = self._raft_log, message.entries
        previous, previous_term = message.previous_index, message.previous_term
        last, commit_index = previous + len(entries), message.commit_index
        previous_matches = True
        if (
            raft_log.is_bootstrapped and previous < raft_log.first_index
        ):  # Applied entries always match.
            entries = entries[raft_log.first_index - previous :]
            previous = min(last, raft_log.first_index)
            if previous < raft_log.first_index:
                previous = last = raft_log.first_index
        elif not self._has_previous(message):
            previous_matches, previous_term = False, -1  # Make pysyncobj reject the message.
        if previous_matches:
            known_count = 0
            while known_count < len(entries) and self._has_entry(entries[known_count]):
                known_count += 1
            previous, entries = previous + known_count, entries[known_count:]
            self._acknowledged = last
            if not entries:
                previous = raft_log.last_index
            previous_term, commit_index = raft_log.term_at(previous) or 0, min(commit_index, last)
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
        if term > self._raft_log.term:
            self._adopt_term(term)
        elif (
            term == self._raft_log.term
            and self._is_member(name)
            and message.next_index <= self._raft_log.last_index + 1
            and self._is_new_response(name, message)
        ):
            self._acknowledge(name, message)
            self._report_next_index(name, message)
            if name in self._paused and self._paused[name].is_behind and message.matches:
                self._resume(name)

    def report_caught_up(self) -> None:
        """Tells the leader that this node has caught up."""
        next_index = self._raft_log.commit_index + 1
        response = Appended(next_index, matches=True, is_reset=True, attempt=self._attempt)
        self.post_sync_messages.append((self.last_leader, response))

    def responsive_peers(self) -> set[str]:
        """Returns the nodes that responded to this leader within the minimum election timeout."""
        since_s = self._member.clock_s() - self._member.timing.election_s
        return {name for name, responded_s in self._responded_s.items() if responded_s >= since_s}

    def _report_next_index(self, name: str, message: Appended) -> None:
        self._responded_s[name] = self._member.clock_s()
        self.leases.record_contact(name)
        counts = message.matches and self.leases.record_ack(name, message.next_index - 1)
        self._report_to_engine(name, message.next_index, is_reset=message.is_reset, counts=counts)

    def _report_to_engine(
        self, name: str, next_index: int, *, is_reset: bool, counts: bool
    ) -> None:
        """Reports to pysyncobj that a node is alive.

        If `counts` is true, the node's match index is reported as well.
        """
        message = {"type": "next_node_idx", "next_node_idx": next_index}
        self._onMessageReceived(Peer(name), message | {"success": counts, "reset": is_reset})

    def release_delayed_acks(self) -> None:
        """Passes delayed acknowledgements to pysyncobj once read leases no longer block them."""
        for name, index in self.leases.take_unblocked_acks():
            if self._is_member(name):
                self._report_to_engine(name, index + 1, is_reset=False, counts=True)

    def _is_new_response(self, name: str, message: Appended) -> bool:
        """Returns whether a response must be processed. Repeated rejections are ignored.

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
        (§5.4.1). The guard enforces this because pysyncobj checks only entries that are still
        stored.
        """
        if not (self._may_elect() or message.is_transfer):
            return
        if (message.last_term, message.last_index) < self._raft_log.min_candidate_position:
            self._adopt_term(message.term)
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
        elapsed_s = self._member.clock_s() - self._contact_s
        return self._is_leader or elapsed_s < self._member.timing.election_s

    def has_recent_leader_contact(self) -> bool:
        """Returns whether this node is the leader or has had recent contact with the leader.

        The contact must have occurred within the last two heartbeat intervals.
        """
        elapsed_s = self._member.clock_s() - self._contact_s
        return self._is_leader or elapsed_s < 2 * self._member.timing.heartbeat_s

    def _may_elect(self) -> bool:
        return not self.has_leader_contact() and self.leases.may_elect

    def _on_vote(self, name: str, message: Vote) -> None:
        """Counts one vote per voter and term (§5.2). pysyncobj alone would count duplicates."""
        if self._votes[0] != message.term:
            self._votes = (message.term, set())
        if name not in self._votes[1] and self._is_member(name):
            self._votes[1].add(name)
            self._onMessageReceived(Peer(name), {"type": "response_vote", "term": message.term})
        if message.term == self._raft_log.term:
            for voter in self._votes[1]:
                self.leases.record_contact(voter)

    def _on_timeout_now(self, name: str, message: TimeoutNow) -> None:
        """Starts an election for a leadership transfer (thesis §3.10)."""
        is_leader = name == leader_of(self._member.engine)
        if message.term == self._raft_log.term and is_leader and self._has_acknowledged_entries:
            self._is_transfer = True
            self._onMessageReceived(Peer(name), {"type": "timeout_now", "term": message.term})
            self._connect_engine()

    # --- Elections. pysyncobj campaigns only while it considers some peer connected.
    def _connect_engine(self) -> None:
        self._is_engine_connected = True
        for name in sorted(self._reachable):
            self._onNodeConnected(Peer(name))

    def _disconnect_engine(self) -> None:
        self._is_engine_connected = False
        self._paused.clear()
        self._unacknowledged.clear()
        for name in sorted(self._reachable):
            self._onNodeDisconnected(Peer(name))

    def role_changed(self, *, is_leading: bool) -> None:
        """Called when pysyncobj gains or loses leadership."""
        if is_leading:
            raft_log = self._raft_log
            is_transfer = self._transfer_term == raft_log.term
            # The previous leader may have added a voter that is not yet applied here.
            voters = raft_log.members_at(raft_log.last_index).union(self._peers())
            peers = voters - {self._member.name}
            self.leases.begin_term(raft_log.commit_index, peers, is_transfer=is_transfer)
            self._connect_engine()
        else:
            self._disconnect_engine()

    def connected(self, name: str) -> None:
        """Records that a node has become reachable."""
        self._reachable.add(name)
        if self._is_engine_connected:
            self._onNodeConnected(Peer(name))

    def disconnected(self, name: str) -> None:
        """Records that a node is unreachable. Messages in flight may be lost."""
        self._reachable.discard(name)
        self._paused.pop(name, None)
        self._unacknowledged.pop(name, None)
        self._responded_s.pop(name, None)
        self._onNodeDisconnected(Peer(name))

    def reset_election_timer(self) -> None:
        """Resets the election timer."""
        timeout_factor = 2 if self._member.avoids_leadership else 1
        wait_timeout_s = self._member.timing.election_s * (timeout_factor + self._member.random())
        self._deadline_s = self._member.clock_s() + wait_timeout_s

    def start_pre_vote_if_due(self) -> None:
        """Starts a pre-vote when the election timer expires (thesis §9.6).

        A new term begins only if a majority would grant its vote.
        """
        member = self._member
        if self._is_leader or member.clock_s() < self._deadline_s:
            return
        if not (member.is_voter and self._has_acknowledged_entries and self.leases.may_elect):
            return
        self.reset_election_timer()
        self._pre_votes = {member.name}
        raft_log = self._raft_log
        request = RequestPreVote(raft_log.term + 1, raft_log.last_term, raft_log.last_index)
        self.post_sync_messages += [(peer, request) for peer in self._peers()]
        self._campaign_if_pre_vote_won()

    @property
    def _has_acknowledged_entries(self) -> bool:
        """Whether this node's log still reaches the newest position it has ever acknowledged.

        A node that has dropped acknowledged entries must not vote for itself (Raft §5.4.1).
        """
        return self._raft_log.last_position >= self._raft_log.min_candidate_position

    def _on_request_pre_vote(self, name: str, message: RequestPreVote, term: int) -> None:
        if not self._may_elect():
            return
        self._adopt_term(term)
        raft_log = self._raft_log
        if message.term <= raft_log.term:
            self.post_sync_messages.append((name, HigherTerm()))
        elif (message.last_term, message.last_index) >= raft_log.min_candidate_position:
            self.post_sync_messages.append((name, PreVote(message.term)))

    def _on_pre_vote(self, name: str, message: PreVote) -> None:
        is_expected = self._pre_votes is not None and message.term == self._raft_log.term + 1
        if is_expected and self._is_member(name):
            assert self._pre_votes is not None, "a pre-vote must be in progress"
            self._pre_votes.add(name)
            self._campaign_if_pre_vote_won()

    def _campaign_if_pre_vote_won(self) -> None:
        if self._pre_votes is not None and self._is_majority(len(self._pre_votes)):
            self._pre_votes = None
            if self._may_elect():  # The leader may have been in contact since the pre-vote began.
                self._connect_engine()

    def after_tick(self) -> None:
        """Called after each tick. Ensures that a pre-vote leads to only one campaign."""
        if self._is_engine_connected and not self._is_leader:
            self._disconnect_engine()
            self._is_transfer = False

    # --- Paused nodes
    def _pause(self, name: str, probe: Message, *, is_behind: bool) -> None:
        """Pauses replication to a node by reporting the node to pysyncobj as disconnected.

        Otherwise, a node that needs compacted entries would be sent unusable messages in a busy
        loop, and an overloaded node would be sent ever more data.
        """
        now_s = self._member.clock_s()
        self._paused[name] = _PausedPeer(now_s, now_s, probe, is_behind)
        self._onNodeDisconnected(Peer(name))

    def _resume(self, name: str) -> None:
        if (
            self._paused.pop(name, None) is not None
            and self._is_engine_connected
            and name in self._reachable
        ):
            self._onNodeConnected(Peer(name))

    def probe_paused_peers(self) -> None:
        """Sends heartbeats to paused peers, and periodically retries the lagging ones."""
        now_s, timing = self._member.clock_s(), self._member.timing
        for name, paused in list(self._paused.items()):
            if not self._is_leader or (paused.is_behind and now_s - paused.since_s > _RETRY_S):
                self._resume(name)
            elif now_s - paused.probed_s > timing.heartbeat_s:
                paused.probed_s = now_s
                self.pre_sync_messages.append((name, paused.probe))

    # --- Reads (thesis §6.4)
    def read(self, done: Callable[[int | None], None], requester: str = "", term: int = 0) -> None:
        """Calls `done` with a read index once a majority has confirmed this node's leadership.

        The read index covers every write that was acknowledged before this call. `done` receives
        None if this node is not the leader.

        A requesting voter counts toward the majority. That voter was in this term when the read
        began, so it had not helped a later leader to commit anything. With three voters, the leader
        and the requester already form a majority.

        Args:
            done: Called exactly once.
            requester: The requesting node, or an empty string for this node.
            term: The requesting node's term at the time of the request.
        """
        if not self._has_committed_in_term:
            done(None)
            return
        self._round_number += 1
        confirmed_by = {self._member.name}
        if self._counts_toward_quorum(requester, term):
            confirmed_by.add(requester)
        commit_index = self._raft_log.commit_index
        if self._is_majority(len(confirmed_by)):
            done(commit_index)
            return
        read = _PendingRead(
            self._round_number, self._raft_log.term, commit_index, confirmed_by, done
        )
        self._reads.append(read)
        self.pre_sync_messages += [(peer, Confirm(self._round_number)) for peer in self._peers()]

    def responds_immediately(self, requester: str, term: int) -> bool:
        """Returns whether `read` can serve the requesting node without contacting other nodes."""
        return (
            self._has_committed_in_term
            and self._counts_toward_quorum(requester, term)
            and self._is_majority(2)
        )

    @property
    def _has_committed_in_term(self) -> bool:
        """Whether this node is the leader and has committed an entry in its term.

        Until then, a leader does not know the commit index.
        """
        raft_log = self._raft_log
        return self._is_leader and raft_log.term_at(raft_log.commit_index) == raft_log.term

    def _counts_toward_quorum(self, name: str, term: int) -> bool:
        return term == self._raft_log.term and self._is_member(name)

    def _on_confirm(self, name: str, message: Confirm, term: int) -> None:
        if term == self._raft_log.term:
            self.record_leader_contact(name, term)
            self.post_sync_messages.append((name, Confirmed(message.round_number)))

    def _on_confirmed(self, name: str, message: Confirmed, term: int) -> None:
        if term != self._raft_log.term or not self._is_member(name):
            return
        # An empty response tells pysyncobj that the node is alive.
        self._report_next_index(name, Appended(1, matches=False, is_reset=False, attempt=0))
        for read in self._reads:
            if read.round_number <= message.round_number and read.term == term:
                read.confirmed_by.add(name)

    def complete_reads(self) -> None:
        """Completes pending reads once a majority confirms leadership, or leadership is lost."""
        waiting: list[_PendingRead] = []
        for read in self._reads:
            if read.term != self._raft_log.term or not self._is_leader:
                read.done(None)
            elif self._is_majority(len(read.confirmed_by)):
                read.done(read.index)
            else:
                waiting.append(read)
        self._reads = waiting
