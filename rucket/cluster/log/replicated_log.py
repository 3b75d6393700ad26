"""Implements the `Log` port for a cluster, on top of Raft.

A submitted command is forwarded to the leader, which appends a batch of commands as one Raft entry.
The entry is committed when a majority has stored it. Every node then appends the commands to its
WAL and applies them.

Each node keeps two logs. The *Raft log* holds terms, votes and entries that may still be truncated,
and is synced before other nodes learn of a change. The *WAL* holds only committed commands, exactly
as on a single node. The WAL does not need its own sync, because the Raft log still has any commands
lost in a power failure. Events, checkpoints, backups and repair therefore read the same WAL with
one node or many, and a single node can join a cluster without conversion.

All nodes apply the same commands with the same sequence numbers and timestamps. Each timestamp is
derived from the previous timestamp and the time that the leader assigned to the batch.

A node that does not vote (`rucket.cluster.log.voters`) receives the committed commands from the
leader (`rucket.cluster.log.learners`), and serves clients like any other node.

`State` lists the roles of a node. Without a majority, a node keeps its role and rejects commands
until there is a leader again.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NoReturn, override

from msgspec.structs import replace

from rucket.cluster.consensus.engine import Timing
from rucket.cluster.consensus.messages import (
    AppendEntries,
    Behind,
    CheckpointPiece,
    DurableStateMessage,
    Fetch,
    FetchCheckpoint,
    Fetched,
    Forward,
    Handshake,
    LearnerHeartbeat,
    LearnerProgress,
    Message,
    Position,
    ReadIndexRequest,
)
from rucket.cluster.consensus.raft_log import RaftLog, SnapshotMetadata
from rucket.cluster.consensus.raft_node import RaftNode
from rucket.cluster.log.awaited_nodes import AwaitedNodes
from rucket.cluster.log.bootstrap import initial_metadata
from rucket.cluster.log.catch_up import BACKFILL_ADVICE, CatchUp, CatchUpHost
from rucket.cluster.log.clock_comparison import ClusterClock
from rucket.cluster.log.committed_commands import CommittedCommands, tip_of
from rucket.cluster.log.divergence import DivergenceDetector, DivergencePorts
from rucket.cluster.log.full_disk import retry_while_disk_full
from rucket.cluster.log.landmarks import Landmarks
from rucket.cluster.log.leader_batches import LeaderBatches
from rucket.cluster.log.leadership import LeadershipReview
from rucket.cluster.log.learners import Learner, Learners
from rucket.cluster.log.lease_holder import LeaseHolder
from rucket.cluster.log.links import LinkHandler, Links, node_of
from rucket.cluster.log.node_state import SERVING, State, member_views
from rucket.cluster.log.peer_query import PeerQuery
from rucket.cluster.log.proposals import PROPOSAL_TIMEOUT_S, AcceptedProposals, Proposals
from rucket.cluster.log.raft_log_storage import RaftLogStorage
from rucket.cluster.log.read_barriers import ReadBarriers
from rucket.cluster.log.read_index import ReadIndexExchange
from rucket.cluster.log.ticker import Ticker
from rucket.cluster.log.voter_changes import VoterReconciler
from rucket.cluster.log.voters import majority_lost_error
from rucket.model.errors import (
    CommitUnknownError,
    MajorityLostError,
)
from rucket.model.records import ClusterNode
from rucket.ports.cluster import ClusterView
from rucket.ports.log import Log, LogEntry
from rucket.ports.transport import ConnectionLostError

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

    from rucket.cluster.log.catch_up import CatchUpPosition
    from rucket.cluster.log.snapshot_install import SnapshotPaths
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk
    from rucket.ports.log import ApplyEntries, RefusePayloads
    from rucket.ports.member_transport import MemberTransport
    from rucket.ports.random import Random
    from rucket.ports.tasks import Promise, Tasks
    from rucket.store.read_lease import ReadLease
    from rucket.store.wal.wal import Wal

PENDING_EVENTS_MAX: Final = 10_000
"""When this many messages are unprocessed, peers are disconnected and must retry."""

_HANDSHAKE_INTERVAL_S: Final = 0.5
_BROADCAST_INTERVAL_S: Final = 1.0
"""The leader broadcasts the voters' Raft log record numbers at most this often."""


_LEADERLESS_TIMEOUT_FACTOR: Final = 4
"""How long the cluster may be without a leader before requests fail, as a multiple of the minimum
election timeout.
"""

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ReplicatedLogPorts:
    """The dependencies of a node.

    Attributes:
        commands: The WAL, which syncs only on request.
        create_raft_log_storage: Creates the Raft log's storage, which syncs every write.
        first_undelivered: See `CatchUp`.
        timestamp_clock: Provides the timestamps, instead of the time that most voters agree on.
        before_apply: Receives the position of committed commands before they are applied.
    """

    disk: Disk
    paths: SnapshotPaths
    commands: Wal
    raft_log_directory: str
    create_raft_log_storage: Callable[[], Wal]
    transport: MemberTransport
    tasks: Tasks
    clock: Clock
    random: Random
    first_undelivered: Callable[[], int | None] = lambda: None
    timestamp_clock: Clock | None = None
    before_apply: Callable[[int], None] = lambda _: None


class ReplicatedLog(Log, LinkHandler, CatchUpHost):
    """The replicated log on one node. Call `open` first, in a thread that may block.

    Args:
        nodes: The names of the nodes that are known at startup. `set_nodes` updates them later.
        lease: This node's read lease.
    """

    def __init__(
        self,
        node: str,
        nodes: Collection[str],
        ports: ReplicatedLogPorts,
        timing: Timing | None = None,
        lease: ReadLease | None = None,
    ) -> None:
        self._node, self._nodes = node, {name: ClusterNode(name, "") for name in nodes}
        self._commands, self._ports = CommittedCommands(ports.commands), ports
        self._tasks, self._clock = ports.tasks, ports.clock
        self._timing = timing or Timing()
        self._ticker = Ticker(ports.tasks, ports.clock, self._timing, self._wake)
        self._storage = RaftLogStorage(
            ports.disk,
            ports.raft_log_directory,
            ports.create_raft_log_storage,
            ports.tasks,
            ports.random,
            ports.clock,
        )
        self._consensus_state = self._storage.consensus_state
        self._awaited_file = AwaitedNodes(ports.disk, ports.raft_log_directory)
        self._awaited: frozenset[str] | None = None  # None unless this node must stay out of Raft.
        self._committed_at_open: int | None = None  # None if the node has never joined a cluster.
        self._has_new_record_numbers = False
        # A record that the local Raft log lacks, and the peer that has seen the record.
        self._known_record: tuple[int, str] = (0, "")
        self._member: RaftNode | None = None
        self._name = node
        peers = sorted(self._nodes.keys() - {node})
        self._links = Links(ports.transport, peers, ports.tasks, ports.clock, self)
        session = ports.random.token_bytes(8)
        self._proposals = Proposals(session)
        self._accepted = AcceptedProposals()
        self._cluster_clock = ClusterClock(node, ports.clock)
        self._barriers = ReadBarriers(ports.tasks, ports.random.token_bytes(4))
        self._lease = LeaseHolder(ports.clock, lease)
        self._events: list[Callable[[], None]] = []
        self._reachable: set[str] = set()  # Connected nodes without a divergent history.
        self._handshakes: dict[str, Handshake] = {}
        self._handshake_s = 0.0
        self._wakeup: Promise[None] | None = None
        self._apply: ApplyEntries | None = None
        self._refuse: RefusePayloads | None = None
        self._leader_contact_s = ports.clock.monotonic_s()
        self._has_seen_leader = False
        self._has_leader_message = False  # Whether a leader sent a message before this node joined.
        self._landmarks = Landmarks(
            ports.disk, ports.raft_log_directory, ports.paths.log, ports.tasks
        )
        self._catch_up = CatchUp(
            self,
            self._commands,
            ports.disk,
            ports.paths,
            ports.tasks,
            ports.clock,
            ports.first_undelivered,
            self._landmarks,
        )
        self._problem = ""
        self._learner = Learner()
        self._learners = Learners()
        self._voter_reconciler = VoterReconciler(self._commands, ports.clock, self._timing)
        self._divergence = DivergenceDetector(
            session,
            DivergencePorts(
                self._commands,
                ports.disk,
                ports.paths.log,
                ports.tasks,
                lambda: self._raft_log,
                self._learners.recent,
                lambda node: self._links.send_handshakes([node]),
                self._landmarks.around,
            ),
        )
        self._leadership = LeadershipReview(
            node,
            ports.clock,
            self._cluster_clock,
            self._storage,
            ports.raft_log_directory,
            self._links,
            self._voter_nodes,
            self._reachable,
            self._handshakes,
        )
        self._batches = LeaderBatches(
            self._accepted, self._leadership, (ports.timestamp_clock or self._cluster_clock).wall_ms
        )
        self._reads = ReadIndexExchange(
            ports.clock,
            self._barriers,
            self._lease,
            self._reachable,
            self._divergence.may_read,
            self.send,
            self._wake,
        )
        self._peer_query = PeerQuery(ports.clock, self._reachable, self._handshakes)

    def set_nodes(self, nodes: Iterable[ClusterNode]) -> None:
        """Updates the set of nodes in the cluster. Call this only while the log is running."""
        known = {node.name: node for node in nodes}
        if known == self._nodes:
            return
        self._nodes = known
        self._links.set_peers(known.keys() - {self._node})
        self._wake()

    def set_unsuitable_leaders(self, names: frozenset[str]) -> None:
        """Names the nodes that must hand over leadership, because they cannot run its jobs."""
        self._leadership.unsuitable = names

    @property
    def _raft_log(self) -> RaftLog:
        return self._storage.raft_log

    # --- Opening
    def open(self, applied: int, applied_hlc: int) -> None:
        """Opens the Raft log and the WAL. This call blocks.

        Committed commands that the WAL lost in a power failure are restored from the Raft log.

        Args:
            applied: The last command that the index has applied, which is known to be committed.

        Raises:
            CorruptionError: One of the logs is corrupt.
            UnknownFormatError: A newer release wrote one of the logs.
        """
        self._commands.open(applied, applied_hlc)
        self._storage.open(self._commands.last)
        self._landmarks.load()
        raft_log, last = self._raft_log, self._commands.last
        self._name = f"{self._node}/{raft_log.incarnation}"
        self._awaited = self._awaited_file.load()
        if not raft_log.members_at(raft_log.first_index):
            return  # This node has never belonged to a cluster.
        committed = raft_log.commit_index
        if raft_log.is_bootstrapped and (applied > last or not raft_log.is_behind_wal):
            committed = max(committed, raft_log.index_containing(max(last, applied)) or 0)
        self._commands.catch_up(raft_log, committed)
        self._ports.before_apply(self._commands.last)
        self._committed_at_open = committed
        if self._awaited is None:
            self._join(committed)

    def _join(self, applied: int) -> None:
        clock_s, random = self._clock.monotonic_s, self._random
        self._member = RaftNode(self._name, self._raft_log, applied, clock_s, random, self._timing)
        for name in sorted(self._reachable):
            self._member.connected(name)

    def _random(self) -> float:
        return int.from_bytes(self._ports.random.token_bytes(4), "little") / (1 << 32)

    # --- The `Log` port
    @override
    def submit(self, payload: bytes) -> None:
        """Queues a command for the leader.

        Raises:
            OverloadedError: Too many commands are pending. The command was not accepted.
            MajorityLostError: There has been no leader for a while. The command was not accepted.
        """
        if self._is_leaderless():
            raise self._majority_lost()
        self._proposals.submit(payload, self._clock.monotonic_s())
        self._wake()

    @override
    async def run(self, apply: ApplyEntries, refuse: RefusePayloads) -> NoReturn:
        """Applies submitted commands. A command that times out fails with `CommitUnknownError`."""
        self._apply, self._refuse = apply, refuse
        self._leader_contact_s = self._clock.monotonic_s()
        await self._storage.write()  # Persist the consensus name before peers learn it.
        await self._links.start()
        self._ticker.start()
        self._tasks.spawn_essential(self._storage.save_periodically(), "region-memory")
        while True:
            if self._wakeup is None:
                self._wakeup = self._tasks.promise()
            await self._wakeup
            self._wakeup = None
            await self._step()

    @override
    async def sync(self) -> None:
        await self._commands.log.sync()

    @override
    async def read_barrier(self) -> None:
        """Waits until this node has applied all acknowledged writes.

        Raises:
            MajorityLostError: There has been no leader for a while.
        """
        if self._lease.is_valid:
            return
        if self._is_leaderless():
            raise self._majority_lost()
        promise = self._barriers.wait()
        self._reads.request(self._member, self._leader)
        await promise

    @override
    def replay(self, after: int) -> Iterator[Sequence[LogEntry]]:
        return self._commands.log.replay(after)

    @override
    def first_sequence_number(self) -> int:
        return self._commands.log.first_sequence_number()

    @override
    def last_sequence_number(self) -> int:
        return self._commands.last

    @override
    def observe(self, hlc: int) -> None:
        """Does nothing, because timestamps are derived from the log itself."""

    @override
    def discard_before(self, sequence_number: int) -> None:
        if dropped := self._commands.log.discardable(sequence_number):
            self._landmarks.take_samples(dropped, self._commands.tip.sequence_number)
            self._commands.log.discard_before(dropped.stop)

    def close(self) -> None:
        """Stops listening and closes the files."""
        self._links.close()
        self._storage.close()
        self._commands.log.close()

    # --- Status
    @property
    def state(self) -> State:
        """The current role of this node."""
        member = self._member
        if member is None:
            return State.FOUNDING
        if self._learner.snapshot_metadata is not None:
            return State.LEARNER
        if not member.is_voter:
            return State.JOINING
        return State.LEADER if member.is_leader else State.FOLLOWER

    @property
    def is_ready(self) -> bool:
        """Whether this node can serve clients, meaning that it has joined and has a leader."""
        return self.state in SERVING and self._has_seen_leader and not self._is_leaderless()

    def view(self) -> ClusterView:
        """Returns this node's view of the cluster."""
        member = self._member
        leader = "" if self._is_leaderless() else node_of(self._leader or "")
        lag = {} if member is None else member.behind_entries()
        if member is not None and self.is_leader:
            last = self._commands.last
            lag |= {
                node_of(name): last - position
                for name, position in self._learners.positions.items()
                if name not in member.members
            }
        views = member_views(
            self._nodes,
            (*self._reachable, self._name),
            self._voters,
            leader,
            lag,
            self._cluster_clock.deviations,
        )
        problem = self._problem or self._catch_up.problem
        if not leader:
            problem = self._divergence.problem or problem
        term = self._raft_log.term
        return ClusterView(self._node, leader, term, self.is_ready, views, problem)

    @property
    def members(self) -> frozenset[str]:
        """The node names of all known voters."""
        return self._voter_nodes()

    def _voter_nodes(self) -> frozenset[str]:
        return frozenset(map(node_of, self._voters))

    @property
    def _voters(self) -> frozenset[str]:
        """The names that the voters use in Raft, each in the form ``node/incarnation``."""
        if self._learner.snapshot_metadata is not None:
            return frozenset(self._learner.snapshot_metadata.members)
        return frozenset() if self._member is None else self._member.members

    @property
    def _leader(self) -> str | None:
        """The leader's consensus name, or None if no leader is known."""
        member = self._member
        if member is None or not member.has_leader:
            return None
        votes = self.state in (State.FOLLOWER, State.LEADER)
        return member.leader if votes or member.is_leader else member.last_leader

    def transfer_leadership(self) -> None:
        """Prepares for shutdown by transferring leadership if this node is the leader."""
        if self._member is not None:
            self._events.append(self._member.transfer_leadership)
            self._wake()

    @property
    def is_leader(self) -> bool:
        """Whether this node believes itself to be the leader."""
        return self._member is not None and self._member.is_leader

    def _is_leaderless(self) -> bool:
        leaderless_s = self._clock.monotonic_s() - self._leader_contact_s
        return leaderless_s > self._timing.election_s * _LEADERLESS_TIMEOUT_FACTOR

    def _majority_lost(self) -> MajorityLostError:
        return majority_lost_error(
            self._name,
            self._reachable,
            self._voters,
            self._nodes.keys(),
            self._divergence.problem or self._problem or self._catch_up.problem,
            is_bootstrapped=self._member is not None,
        )

    # --- Links
    @override
    def build_handshake(self) -> tuple[int, Handshake]:
        raft_log = self._raft_log
        members = tuple(sorted(raft_log.members_at(raft_log.last_index)))
        has_lost_data = self._consensus_state.had_data and not members
        handshake = Handshake(
            self._name,
            members,
            # `choose_bootstrap_node` expects at least 1 from a node that has lost its data.
            max(self._commands.last, int(has_lost_data)),
            self._storage.record_number,
            self._consensus_state.record_numbers(members),
            has_lost_data,
            self._clock.wall_ms(),
            keeps_leases=True,
            history=self._divergence.describe(is_leader=self.is_leader),
            sync_us=self._storage.speed.reported_us(self._clock.monotonic_s()),
        )
        return raft_log.term, handshake

    @override
    def handshake_received(self, handshake: Handshake, requested_s: float | None = None) -> None:
        self._reject_if_overloaded()
        known = dict(handshake.journals).get(self._name, 0)
        claimed = known if known > self._storage.record_number else 0
        self._divergence.observe(handshake, claimed)
        claimed = claimed or self._divergence.reported_record(handshake.name)
        is_trusted = self._divergence.is_trusted(handshake.name, self._leader)
        if claimed and is_trusted:
            self._known_record = claimed, node_of(handshake.name)
            self._wake()
            raise ConnectionLostError("this node was restored to an earlier state")
        node = node_of(handshake.name)
        self._handshakes[node] = handshake
        if requested_s is not None and handshake.wall_ms:
            self._cluster_clock.record_sample(node, handshake.wall_ms, requested_s)
        record_numbers = handshake.journals if is_trusted else ()
        for name, record_number in ((handshake.name, handshake.record_number), *record_numbers):
            self._record_position(name, record_number)
        self._wake()

    def _record_position(self, name: str, record_number: int) -> None:
        """Stores the number of a voter's latest Raft log record, as reported by another node."""
        if name != self._name and self._storage.record_position(name, record_number):
            self._has_new_record_numbers = True

    @override
    def link_up(self, name: str) -> None:
        self._enqueue(lambda: self._connected(name))

    @override
    def link_down(self, name: str) -> None:
        self._divergence.link_lost(name)
        self._enqueue(lambda: self._disconnected(name))

    @override
    def received(self, name: str, term: int, message: Message) -> None:
        self._reject_if_overloaded()
        if self._is_read_only(name, term, message):
            self._receive(name, term, message)
        else:
            self._enqueue(lambda: self._receive(name, term, message))

    def _is_read_only(self, name: str, term: int, message: Message) -> bool:
        """Returns whether a message can be handled without changing durable state.

        Such a message can be handled while the current step is waiting for the disk.
        """
        match message:
            case ReadIndexRequest():
                return self._member is not None and self._member.responds_immediately(name, term)
            case Position(_, index):
                return index > 0
            case _:
                return False

    def _reject_if_overloaded(self) -> None:
        """Drops the connection if messages pile up, as happens when the disk is full or slow."""
        if len(self._events) > PENDING_EVENTS_MAX:
            raise ConnectionLostError(
                "this node has too many unprocessed messages from other nodes"
            )

    def _enqueue(self, event: Callable[[], None]) -> None:
        """Queues an event for the next step. Events are handled in order of arrival."""
        self._events.append(event)
        self._wake()

    def _connected(self, name: str) -> None:
        if name in self._divergence.excluded:
            return
        self._reachable.add(name)
        self._voter_reconciler.on_connected(name)
        self._proposals.connection_lost(name)  # The previous connection may have lost messages.
        if self._member is not None:
            self._member.connected(name)

    def _disconnected(self, name: str) -> None:
        self._reachable.discard(name)
        self._learners.on_disconnected(name)
        self._cluster_clock.forget(node_of(name))
        self._voter_reconciler.on_disconnected(name)
        self._catch_up.connection_lost()
        self._barriers.on_response(self._barriers.number, 0)
        if self._member is not None:
            self._member.disconnected(name)

    def _receive(self, name: str, term: int, message: Message) -> None:
        member = self._member
        if name in self._divergence.excluded:
            return
        if member is None:
            if isinstance(message, AppendEntries | Behind | LearnerHeartbeat):
                self._has_leader_message = True
            return
        if isinstance(message, DurableStateMessage):
            self._record_position(name, message.record_number)
        match message:
            case Forward():
                if member.is_leader and term == self._raft_log.term:
                    self._accepted.accept(term, name, message)
            case ReadIndexRequest(number, wants_lease):
                member.read(
                    lambda index: self._reads.respond(
                        member, name, number, index, wants_lease=wants_lease
                    ),
                    name,
                    term,
                )
            case Position(number, index, has_lease):
                self._reads.on_response(member, number, index, has_lease=has_lease)
                if index:
                    self._reads.request(self._member, self._leader)
            case Fetch():
                self._learners.pause_streaming(name)
                self._tasks.spawn(self._catch_up.serve_fetch(name, message), "answer-fetch")
            case FetchCheckpoint():
                serving = self._catch_up.serve_checkpoint_chunk(name, message)
                self._tasks.spawn(serving, "answer-fetch")
            case Fetched() | CheckpointPiece():
                self._catch_up.on_response(name, message)
            case Behind():
                member.record_leader_contact(name, term)
                self._learner.stop()  # This node is now a voter.
                self._fetch(name)
            case LearnerHeartbeat():
                if term >= self._raft_log.term:
                    self._receive_as_learner(member, name, term, message)
            case LearnerProgress(sequence_number) if name in self._reachable:
                # A message that is handled after the link went down must not revive the node.
                self._learners.record_progress(name, sequence_number)
            case AppendEntries() if term >= self._raft_log.term and self._raft_log.is_bootstrapped:
                self._learner.stop()  # This node is a voter.
                member.receive(name, term, message)
            case _:
                member.receive(name, term, message)

    @override
    def send(self, name: str, message: Message) -> None:
        if name in self._divergence.excluded:
            return
        if isinstance(message, DurableStateMessage):
            message = replace(message, record_number=self._storage.record_number)
        self._links.send(name, self._raft_log.term, message)

    # --- Steps
    def _adapt_ticks(self, member: RaftNode) -> None:
        raft_log = self._raft_log
        self._ticker.adapt(
            (raft_log.term, member.applied, self._commands.last, len(self._reachable)),
            is_waiting=raft_log.last_index > member.applied
            or self._barriers.has_queued_reads
            or not member.has_recent_leader_contact,
            is_leader=member.is_leader,
        )

    def _wake(self) -> None:
        if self._wakeup is None:
            self._wakeup = self._tasks.promise()
        self._wakeup.set_result(None)

    async def _step(self) -> None:
        await self._handle_divergence()
        events, self._events = self._events, []
        for event in events:
            event()
        self._expire_proposals()
        member = self._member
        if member is None:
            await (self._join_or_bootstrap() if self._awaited is None else self._await_nodes())
            return
        if (reached := await self._catch_up.step()) is not None:
            await self._resume_from(member, reached)
        await self._apply_streamed()
        member = self._member
        assert member is not None, "this node must have joined the cluster"
        self._send_to_leader(member)
        command = self._batches.take(member)
        messages = member.begin(command)
        self._lease.update(member)  # This must precede any acknowledgement.
        for name, message in messages:
            self.send(name, message)
        await self._storage.write()
        messages, entries = member.finish()
        for name, message in messages:
            self.send(name, message)
        for entry in entries:
            commands = self._commands.new_commands_in(self._raft_log, entry)
            if commands and entry.term != self._landmarks.term:
                await self._landmarks.record(entry.term, tip_of(commands[0]))
            await self._apply_committed(commands)
            member.applied = entry.index
        member.step_down_if_removed()
        if self._raft_log.is_behind_wal:
            is_behind = self._raft_log.sequence_number_at(member.applied) < self._commands.last
            self._raft_log.set_behind_wal(is_behind=is_behind)
        self._lease.update(member)
        member.complete_reads()
        learner_position = (
            0 if self._learner.snapshot_metadata is None else self._learner.snapshot_metadata.index
        )
        self._barriers.on_applied(max(member.applied, learner_position))
        if member.has_leader:
            self._leader_contact_s, self._has_seen_leader = self._clock.monotonic_s(), True
        elif self._is_leaderless():
            self._barriers.fail(self._majority_lost())
            if peer := self._peer_query.next_peer(member, self._commands.last):
                self._fetch(peer)
        if member.is_leader:
            self._learner.snapshot_metadata = None
            self._broadcast_record_numbers()
            if self._batches.is_due(member):
                self._wake()
        if not self._tasks.is_dormant():  # Dormant nodes share one clock, and use no disk.
            self._leadership.review(member, self._nodes)
        if member.is_leader and member.has_applied_current_term:
            self._divergence.reject_diverged(member)
            self._notify_learners(member)
            self._voter_reconciler.reconcile(
                member, self._reachable, self._learners.positions, self._handshakes, self._nodes
            )
        self._adapt_ticks(member)
        await self._storage.compact(member.applied, self._commands.log.synced_sequence_number)

    async def _handle_divergence(self) -> None:
        """Disconnects the peers that have a different history.

        Raises:
            RolledBackStateError: this node was restored from a snapshot, and must restart as a
                non-voter.
            DivergedLogError: the majority has a different history.
        """
        if self._known_record[0]:
            await self._storage.restart_after_rollback(self._node, *self._known_record)
        if not self._divergence.excluded:
            return
        for name in sorted(self._reachable & self._divergence.excluded):
            self._disconnected(name)
        if self._is_leaderless():
            self._divergence.stop_if_rejected()

    def _expire_proposals(self) -> None:
        expired = self._proposals.expire(self._clock.monotonic_s())
        if expired:
            assert self._refuse is not None, "the log must be started first"
            reason = (
                f"{len(expired)} commands were not confirmed by the cluster within "
                f"{PROPOSAL_TIMEOUT_S:.0f} s"
            )
            self._refuse(expired, CommitUnknownError(reason))

    async def _apply_committed(
        self, entries: list[LogEntry], *, are_in_raft_log: bool = True
    ) -> None:
        """Appends committed commands to the WAL and applies them.

        If the commands are not in the Raft log, the WAL is synced before they are applied.
        """
        if not entries:
            return
        self._ports.before_apply(entries[-1].sequence_number)
        await retry_while_disk_full(self._tasks, lambda: self._commands.log.append_entries(entries))
        if not are_in_raft_log:
            await self._commands.log.sync()
        self._commands.tip = tip_of(entries[-1])
        self._learners.cache_committed(entries)
        assert self._apply is not None, "the log must be started first"
        pause = self._apply(entries)
        self._proposals.remove_applied(entries)
        if pause is not None:
            await pause

    def _send_to_leader(self, member: RaftNode) -> None:
        """Sends proposals and read index requests to the leader."""
        leader = self._leader
        if leader is None or (leader != self._name and leader not in self._reachable):
            return
        learner_position = self._learner.snapshot_metadata
        if (
            member.has_applied_current_term
            if learner_position is None
            else learner_position.term == self._raft_log.term
        ):
            for message in self._proposals.for_leader(self._raft_log.term, leader):
                if leader == self._name:
                    self._accepted.accept(self._raft_log.term, leader, message)
                else:
                    self.send(leader, message)
        if leader != self._name:
            self._reads.request(member, leader)
        elif self._barriers.start_request_if_due(self._clock.monotonic_s()):
            self._reads.request_locally(member)

    # --- Rollback detection

    def _broadcast_record_numbers(self) -> None:
        """Broadcasts the number of the latest Raft log record seen from each voter.

        Every node needs these numbers to detect a rollback, because a returning voter may first
        contact a peer that has had no recent contact with it.
        """
        now_s = self._clock.monotonic_s()
        if self._has_new_record_numbers and now_s - self._handshake_s > _BROADCAST_INTERVAL_S:
            self._has_new_record_numbers, self._handshake_s = False, now_s
            self._links.send_handshakes()

    # --- Bootstrap
    async def _await_nodes(self) -> None:
        """Resumes Raft once the metadata is known to be current (`AwaitedNodes`)."""
        assert self._awaited is not None, "this node must be waiting"
        peers = self._awaited.union(self._nodes) - {self._node}
        self._problem = self._awaited_file.problem(peers, self._handshakes)
        # A leader shows that a majority has stopped waiting. An outdated node depends on this,
        # because it may still list nodes that have been removed.
        if self._problem and not self._has_leader_message:
            return
        await self._tasks.run_blocking(self._awaited_file.remove)
        self._awaited, self._problem = None, ""
        if self._committed_at_open is not None:
            self._join(self._committed_at_open)
        self._wake()

    async def _join_or_bootstrap(self) -> None:
        """Joins an existing cluster, or bootstraps a cluster once all nodes are reachable."""
        now_s = self._clock.monotonic_s()
        if now_s - self._handshake_s > _HANDSHAKE_INTERVAL_S:
            self._handshake_s = now_s
            self._links.send_handshakes()
        _, local_handshake = self.build_handshake()
        seen = [self._handshakes.get(node_of(name)) for name in self._reachable]
        handshakes = [local_handshake, *(handshake for handshake in seen if handshake is not None)]
        metadata, self._problem = initial_metadata(
            self._name, handshakes, len(self._nodes), self._commands.last
        )
        if metadata is None:
            return
        self._raft_log.reset_to(metadata)
        await self._storage.write()
        self._join(self._raft_log.first_index)
        self._links.send_handshakes()
        _logger.info(
            "this node belongs to a cluster with these nodes: %s", ", ".join(sorted(self._nodes))
        )

    # --- Learners
    def _notify_learners(self, member: RaftNode) -> None:
        """Sends the commit position to the learners, after each change and periodically."""
        names = sorted(self._reachable - member.members)
        snapshot_metadata, now_s = (
            self._raft_log.snapshot_metadata_at(member.applied),
            self._clock.monotonic_s(),
        )
        hlc = self._commands.last_hlc
        for name, heartbeat in self._learners.due_heartbeats(
            names, snapshot_metadata, hlc, now_s
        ).items():
            self.send(name, heartbeat)

    def _receive_as_learner(
        self, member: RaftNode, name: str, term: int, heartbeat: LearnerHeartbeat
    ) -> None:
        """Handles the commit position that the leader sends to a learner."""
        snapshot_metadata = heartbeat.anchor
        if self._name in snapshot_metadata.members:
            return  # This node is about to become a voter.
        member.record_leader_contact(name, term)
        if (
            self._raft_log.is_bootstrapped and snapshot_metadata.index <= member.applied
        ):  # A former voter.
            if self._raft_log.term_at(snapshot_metadata.index) not in (
                None,
                snapshot_metadata.term,
            ):
                self._catch_up.report_problem(
                    "this node's Raft log belongs to another cluster, or was written before "
                    f"`rucket cluster recover` was run. To fix this, {BACKFILL_ADVICE}"
                )
                return
            if snapshot_metadata.index < member.applied:
                return
        self._learner.observe(name, heartbeat)

    async def _apply_streamed(self) -> None:
        """Applies the commands that this learner has received, and fetches any missing commands."""
        work = self._learner.take_work(self._commands.last, self._commands.last_hlc)
        if work is None:
            return
        if work.has_gap:
            self._fetch(work.fetch_from)
        if work.commands:
            await self.apply_fetched(work.commands)
        if work.snapshot_metadata is not None:
            await self._follow(work.leader, work.snapshot_metadata)
        elif self._learner.is_history_verified:
            self.send(work.leader, LearnerProgress(self._commands.last))

    async def _follow(self, name: str, snapshot_metadata: SnapshotMetadata) -> None:
        """Continues as a learner from the given position.

        This node must have all commands up to that position.

        A former voter keeps its Raft log until it has caught up to the end of that log, because the
        entries that it acknowledged may exist nowhere else. If the Raft log ends with an entry that
        was never committed, it is enough to reach the next leader's first entry, because that
        leader has all committed entries (Raft paper, §5.4).
        """
        self._learner.follow(snapshot_metadata)
        raft_log = self._raft_log
        if (
            raft_log.is_bootstrapped
            and (snapshot_metadata.term, snapshot_metadata.index) >= raft_log.last_position
        ):
            await self._commands.log.sync()
            raft_log.reset_to(
                SnapshotMetadata(0, 0, self._commands.last, snapshot_metadata.members)
            )
            self._join(0)
            assert self._member is not None, "this node must have joined the cluster"
            self._member.record_leader_contact(name, raft_log.term)
        self.send(name, LearnerProgress(self._commands.last))

    # --- Catch-up
    def _fetch(self, name: str) -> None:
        """Requests the missing commands from another node."""
        if name in self._reachable:
            self._catch_up.request(name)

    async def _resume_from(self, member: RaftNode, reached: CatchUpPosition) -> None:
        """Continues as a voter or a learner from the position that catch-up has reached."""
        snapshot_metadata, name = reached
        if self._name in snapshot_metadata.members:
            self._learner.snapshot_metadata = None
            if snapshot_metadata.index > member.applied:
                _logger.info(
                    "this node has caught up with the cluster at log position %d",
                    snapshot_metadata.sequence_number,
                )
            member.install_snapshot(snapshot_metadata)
        else:
            await self._follow(name, snapshot_metadata)

    @override
    async def mark_raft_log_behind(self) -> None:
        self._raft_log.set_behind_wal(is_behind=True)
        await self._storage.write()

    @override
    async def apply_fetched(self, entries: list[LogEntry]) -> None:
        await self.mark_raft_log_behind()
        await self._apply_committed(entries, are_in_raft_log=False)
        self._learner.is_history_verified = True

    @override
    def applied_state(self) -> tuple[RaftLog, int]:
        assert self._member is not None
        return self._raft_log, self._member.applied
