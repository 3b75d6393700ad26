"""The metadata store of a node that uses a database. It replaces `Store` and the Raft log.

The store forwards commands to the writer, and acknowledges a command once the local copy of the
small tables includes it and the node has recorded the copy's mark. A read barrier is one query for
the changes to those tables.

A node that was down cannot tell by itself that the database has lost newer commits. A node
therefore compares the marks of a majority with the database before it starts to serve, before it
deletes blobs, and before it resumes the commands of clients (`rucket.database.witnesses`). A single
node may know of a lost commit, so orphans and lifecycle expirations wait for all nodes.
"""

from __future__ import annotations

import logging
import math
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NoReturn

from rucket.cluster.log.proposals import PROPOSAL_TIMEOUT_S
from rucket.database.confirmation import HeadConfirmer, covers
from rucket.database.follower import Follower
from rucket.database.health import CommitHealth
from rucket.database.leadership import Leadership
from rucket.database.lease import LeaseWatch
from rucket.database.local_copy import LocalCopy
from rucket.database.messages import Proposal, encode_message
from rucket.database.peers import Peers
from rucket.database.proposals import PendingProposals
from rucket.database.recorder import MarkRecorder
from rucket.database.witnesses import Witnesses, changes_client_state, may_protect_data
from rucket.database.writer import Origin
from rucket.model.errors import (
    CommitUnknownError,
    MajorityLostError,
    OperatingError,
    StorageFullError,
    UnknownFormatError,
)
from rucket.model.names import ID_SIZE_BYTES
from rucket.ports.cluster import UNREACHABLE, ClusterView, DatabaseView, MemberView
from rucket.ports.database import DatabaseUnavailableError
from rucket.state.cluster_version import OLDEST_CLUSTER_VERSION
from rucket.state.command_properties import job_deletes_data
from rucket.state.commands import (
    AbandonBlobs,
    MalformedCommandError,
    RaiseClusterVersion,
    decode_command,
    encode_command,
)
from rucket.state.space_use import consumes_space
from rucket.store.store import CommandRefusedError, notify_when_done

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Coroutine, Iterable

    from rucket.database.messages import CommitFailure, Forward, Results
    from rucket.database.node_ports import NodePorts
    from rucket.model.records import ClusterNode, Record
    from rucket.ports.database import Mark
    from rucket.ports.tasks import Promise
    from rucket.state.outcomes import Outcome
    from rucket.store.store import CommitCallback

    DoneCallback = Callable[[OperatingError | None], None]

POLL_INTERVAL_S: Final = 0.2
WRITERLESS_S_MAX: Final = 6.0
"""How long commands wait for a writer before they fail."""

ROW_CHECK_INTERVAL_S: Final = 5.0
"""How often a node tests that it can read the large tables, which a poll does not read."""

_NO_MAJORITY: Final = (
    "this node cannot reach a majority of the cluster's nodes, which must confirm that the "
    "metadata database is current. Start the other nodes with the same database.url"
)
_NO_RENEWAL: Final = "the lease is not being renewed. Check the database's disk and standbys"

_logger = logging.getLogger(__name__)


class DatabaseStore:
    """Serves a node's gateways. Await `open`, and then run all `loops`.

    Args:
        configured: The names of the nodes in the settings.
        bound: The mark in the directory's binding.
    """

    replay_s = 0.0
    """Nothing is replayed after a power failure."""

    def __init__(
        self, name: str, configured: Collection[str], bound: Mark, ports: NodePorts
    ) -> None:
        self._name, self._ports, self._tasks, self._clock = name, ports, ports.tasks, ports.clock
        self._copy = LocalCopy(ports.index, bound, ports.check_rows, ports.reserve)
        self._peers = Peers(name, configured, ports.transport, ports.tasks, ports.clock, self)
        self._health = CommitHealth()
        self._leadership = Leadership(name, ports, self._copy, self._peers, self._health)
        confirmer = HeadConfirmer(ports, self._peers, self._leadership, self.newest_mark)
        self._follower = Follower(ports.database, self._copy, bound, ports.tasks, confirmer.confirm)
        self._routed_s = ports.clock.monotonic_s()
        self._lease = LeaseWatch(name, self._routed_s)
        self._proposals = PendingProposals()
        self._origin = Origin(self.responded)
        self._barriers: list[DoneCallback] = []
        self._refresh_due: Promise[None] = ports.tasks.promise()
        self._send_due: Promise[None] = ports.tasks.promise()
        self._recorder = MarkRecorder(bound, self._copy, ports)
        self._witnesses = Witnesses(self._copy, self._recorder, self._peers, ports)
        # The term in which the marks of a majority were compared, unless an outage has followed.
        self._compared_term_id: bytes | None = None
        self._comparable_s = self._routed_s
        self._failure: OperatingError | None = None
        self._has_majority = self._is_confirmed = False
        self._logged_problem = ""

    async def open(self) -> None:
        """Checks the database and updates the local copy. An existing copy may stay outdated."""
        try:
            await self._follower.refresh({})
        except DatabaseUnavailableError, StorageFullError:
            if self._copy.is_empty:
                raise

    def loops(self) -> list[Coroutine[Any, Any, None]]:
        """Returns the loops of the store. The process must end if a loop raises an exception."""
        return [
            self._peers.run(),
            self._follow(),
            self._send_proposals(),
            self._tick(),
            self._check_rows(),
            self._recorder.run(),
            self._recorder.tick(),
            self._witnesses.run(),
            self._leadership.run(self.read_barrier),
            self._leadership.keep_lease(),
        ]

    async def stop(self) -> None:
        """Prepares for a shutdown."""
        self._peers.close()
        await self._recorder.record()
        await self._leadership.resign()

    # --- Commands
    async def commit(self, command: Record) -> Record:
        """See `Commits.commit`."""
        promise: Promise[Record] = self._tasks.promise()
        self.submit(encode_command(command), partial(_resolve, promise))
        return await promise

    def submit(
        self, payload: bytes, done: CommitCallback, first_sent_at: int | None = None
    ) -> None:
        """See `CommitSink.submit`."""
        try:
            command = decode_command(payload)
        except (MalformedCommandError, UnknownFormatError) as error:
            done(CommandRefusedError(f"the submitted payload is not a valid command: {error}"))
            return
        if isinstance(command, AbandonBlobs):
            done = partial(self._confirm_orphans, done)
        done = partial(self._witnesses.acknowledge, done, needs_majority=may_protect_data(command))
        if self._proposals.join(command.commit_id, done):
            return
        reserve, is_guarded = self._ports.reserve, changes_client_state(command)
        if problem := self._problem() or (job_deletes_data(command) and self._missing_witnesses()):
            done(self._refusal(problem))
        elif is_guarded and self._comparable_s < self._clock.monotonic_s() - WRITERLESS_S_MAX:
            done(self._refusal(_NO_MAJORITY))
        elif reserve is not None and not reserve.has_free_space and consumes_space(command):
            done(StorageFullError("the disk is almost full. Free up or add disk space"))
        else:
            position = self._copy.mark.position if first_sent_at is None else first_sent_at
            proposal = Proposal(command.commit_id, payload, position)
            self._proposals.add(proposal, self._clock.monotonic_s(), done, is_guarded=is_guarded)
            self._send_due.set_result(None)

    def _confirm_orphans(self, done: CommitCallback, result: Outcome | OperatingError) -> None:
        """Withholds the outcome that permits the deletion of orphans until all nodes agree."""
        problem = self._missing_witnesses()
        done(CommitUnknownError(problem) if problem else result)

    def _missing_witnesses(self) -> str:
        """Returns the reason why a lost commit could still be unnoticed, or an empty string."""
        unaware = ", ".join(self._peers.unaware_of(self._copy.mark.term_id))
        return unaware and (
            "orphan blobs and expired objects are kept, because these nodes have not confirmed "
            f"that the metadata database is current: {unaware}. Start the nodes, or remove them "
            "from the cluster"
        )

    async def _send_proposals(self) -> NoReturn:
        while True:
            await self._send_due
            self._send_due = self._tasks.promise()
            self._abandon_old_proposals()
            mark = self._copy.mark
            take_unsent = partial(
                self._proposals.take_unsent, holds_guarded=self._compared_term_id != mark.term_id
            )
            if self._leadership.is_writing:
                for message in take_unsent(mark, self._origin):
                    self.forwarded(self._origin, message)
            elif (connection := self._peers.connections.get(self._lease.writer)) is not None:
                for message in take_unsent(mark, connection):
                    connection.send(encode_message(message))

    def _abandon_old_proposals(self) -> None:
        self._proposals.abandon(
            self._clock.monotonic_s() - PROPOSAL_TIMEOUT_S,
            "the metadata writer did not confirm the command in time",
        )

    def forwarded(self, origin: Origin, message: Forward) -> None:
        """See `PeerHandler.forwarded`."""
        if self._leadership.writer is not None:
            self._leadership.writer.accept(origin, message)

    def responded(self, results: Results) -> None:
        """See `PeerHandler.responded`."""
        if results.mark.term_id == self._copy.mark.term_id:
            with suppress(OperatingError):  # The next refresh meets and handles the same error.
                self._copy.advance(results.mark, results.batches)
        if self._proposals.settle(self._copy.mark, results):
            self._refresh_due.set_result(None)

    # --- Following the database
    def request_barrier(self, done: DoneCallback) -> None:
        """See `CommitSink.request_barrier`. Reads need the database, but no writer."""
        if (self._failure or not self._is_confirmed) and (problem := self._problem()):
            done(self._refusal(problem))
            return
        self._barriers.append(done)
        self._refresh_due.set_result(None)

    async def read_barrier(self) -> None:
        """See `Cluster.read_barrier`."""
        promise: Promise[None] = self._tasks.promise()
        self.request_barrier(partial(_resolve, promise))
        await promise

    async def _follow(self) -> NoReturn:
        while True:
            await self._refresh_due
            self._refresh_due = self._tasks.promise()
            count = len(self._barriers)
            await self._refresh()
            error = None
            if self._failure or not self._is_confirmed:
                problem = self._problem()
                count, error = len(self._barriers) if problem else 0, self._refusal(problem)
            finished, self._barriers = self._barriers[:count], self._barriers[count:]
            for done in finished:
                done(error)

    async def _refresh(self) -> None:
        peers, requested_s = self._peers, self._clock.monotonic_s()
        marks, reachable, term = dict(peers.marks), list(peers.connections), self._copy.mark.term
        current = peers.with_current_marks()
        try:
            head = await self._follower.refresh(marks)
        except (DatabaseUnavailableError, StorageFullError) as error:
            self._failure, self._lease.head, self._compared_term_id = error, None, None
            return
        now_s = self._clock.monotonic_s()
        self._lease.observe(head, requested_s, now_s)
        self._has_majority = peers.is_majority(reachable)
        self._is_confirmed = self._has_majority or (
            self._is_confirmed and self._name in peers.nodes
        )
        if self._failure or self._has_route():
            self._routed_s = now_s
        if self._failure:  # A whole term may have begun and been lost during the outage.
            peers.request_confirmations()
            self._health.restart(now_s)
        elif head.mark.term != term:
            peers.request_marks()
        elif self._compared_term_id != head.mark.term_id and peers.is_majority(current):
            self._compared_term_id = head.mark.term_id
            self._send_due.set_result(None)
        if self._failure or self._has_majority or self._compared_term_id == head.mark.term_id:
            self._comparable_s = now_s
        self._failure = None
        self._health.update(self._copy.mark.position, peers.failures.values(), now_s)
        self._proposals.settle(self._copy.mark)
        self._leadership.update(
            is_lease_available=self._is_confirmed
            and self._lease.is_available(peers.connections, is_good_writer=peers.is_good_writer)
        )
        if head.mark.term != term:
            self._send_due.set_result(None)

    async def _tick(self) -> NoReturn:
        while True:
            self._refresh_due.set_result(None)
            self._send_due.set_result(None)
            problem = self._problem()
            if problem:
                self._proposals.abandon(math.inf, problem)
            self._probe_if_due()
            if problem and problem != self._logged_problem:
                self._logged_problem = problem
                _logger.warning("requests are failing with 503: %s", problem)
            elif self._logged_problem and self.is_ready():
                self._logged_problem = ""
                _logger.warning("serving requests again: node %s is the writer", self._lease.writer)
            await self._tasks.sleep(POLL_INTERVAL_S)

    def _probe_if_due(self) -> None:
        """Tests a database whose commits have failed, with a command that changes nothing."""
        now_s, is_writer = self._clock.monotonic_s(), self._leadership.is_writing
        if self._failure is None and self._health.take_probe(now_s, is_writer=is_writer):
            commit_id = self._ports.random.token_bytes(ID_SIZE_BYTES)
            payload = encode_command(RaiseClusterVersion(commit_id, OLDEST_CLUSTER_VERSION))
            proposal = Proposal(commit_id, payload, self._copy.mark.position)
            self._proposals.add(proposal, now_s, lambda _: None)

    async def _check_rows(self) -> NoReturn:
        while True:
            await self._tasks.sleep(ROW_CHECK_INTERVAL_S)
            self._follower.check_rows_again()

    # --- Durability
    async def sync(self) -> None:
        """Confirms that the database still has everything that this node has read from it.

        Raises:
            DatabaseUnavailableError, MajorityLostError: The database or the peers are unreachable.
        """
        await self.read_barrier()
        if not self._has_majority:
            raise MajorityLostError(_NO_MAJORITY)
        await self._recorder.record()

    def request_sync(self, done: DoneCallback) -> None:
        """See `CommitSink.request_sync`."""
        self._tasks.spawn(notify_when_done(self.sync(), done), "sync")

    async def flush(self) -> None:
        """Makes the local copy durable, which also limits the size of its files."""
        await self._tasks.run_blocking(self._ports.index.sync)

    def newest_mark(self) -> Mark:
        """See `PeerHandler.newest_mark`."""
        return self._recorder.newest_mark()

    def recorded_mark(self, wanted: Mark | None) -> Mark:
        """See `PeerHandler.recorded_mark`."""
        recorded = self._recorder.recorded
        if wanted is not None and not covers(recorded, wanted):
            if covers(self._copy.mark, wanted):
                self._recorder.record_soon()
            elif self._failure is None:
                self._refresh_due.set_result(None)
        return recorded

    # --- Status
    def commit_failure(self) -> CommitFailure | None:
        """See `PeerHandler.commit_failure`."""
        return self._health.own

    def set_nodes(self, nodes: Iterable[ClusterNode]) -> None:
        """Updates the nodes of the cluster."""
        self._peers.set_nodes(nodes)

    @property
    def applied_sequence_number(self) -> int:
        """The position of the local copy."""
        return self._copy.mark.position

    @property
    def members(self) -> frozenset[str]:
        """The names of the cluster's nodes."""
        return frozenset(self._peers.nodes)

    @property
    def is_leader(self) -> bool:
        """Whether this node runs the leader's jobs, which need a majority as they do with Raft."""
        return self._leadership.is_writing and self._has_majority and not self._problem()

    def is_ready(self) -> bool:
        """Returns whether the store currently appears able to accept commands."""
        return self._has_route() and not self._problem()

    def _has_route(self) -> bool:
        has_writer = self._leadership.is_writing or self._lease.writer in self._peers.connections
        return self._is_confirmed and has_writer

    def _problem(self) -> str:
        """Returns the reason why commands are refused, or an empty string."""
        if self._failure is not None:
            return str(self._failure)
        if error := self._commit_error():
            return f"no node can write to the metadata database: {error}"
        if (
            min(self._routed_s, self._lease.changed_s)
            >= self._clock.monotonic_s() - WRITERLESS_S_MAX
        ):
            return ""
        if not self._is_confirmed:
            return _NO_MAJORITY
        return f"this node cannot reach the metadata writer, which is node {self._lease.writer}"

    def _commit_error(self) -> str:
        """Returns the reason why the database completes no commits, or an empty string."""
        now_s = self._clock.monotonic_s()
        if not self._is_confirmed:
            return ""
        if self._lease.changed_s < now_s - WRITERLESS_S_MAX:
            return self._health.lease_error or _NO_RENEWAL
        return self._health.error(now_s)

    def _refusal(self, problem: str) -> OperatingError:
        """Returns the error for a request that was never sent to the writer."""
        if isinstance(self._failure, StorageFullError):
            return StorageFullError(problem)
        kind = MajorityLostError if problem == _NO_MAJORITY else DatabaseUnavailableError
        return kind(problem)

    def view(self) -> ClusterView:
        """Returns this node's view of the cluster, which has no voters."""
        peers, is_ready = self._peers, self.is_ready()
        leader = self._lease.writer if is_ready and self._has_majority else ""
        roles = dict.fromkeys((self._name, *peers.connections), "follower") | {leader: "leader"}
        clocks = {
            name: round(it.milliseconds) for name, it in peers.cluster_clock.deviations.items()
        }
        members = tuple(
            MemberView(name, roles.get(name, UNREACHABLE), None, clock_ms=clocks.get(name))
            for name in sorted(peers.nodes)
        )
        problem = self._problem() or ("" if self._has_majority else _NO_MAJORITY)
        term, held_by = self._copy.mark.term, self._missing_witnesses()
        is_unreadable = isinstance(self._failure, DatabaseUnavailableError)
        database = DatabaseView(
            str(self._failure) if is_unreadable else "",
            "" if self._failure else self._commit_error(),
        )
        return ClusterView(
            self._name,
            leader,
            term,
            is_ready,
            members,
            problem,
            deletions_held_by=held_by,
            database=database,
        )


def _resolve(promise: Promise[Any], result: object) -> None:
    if isinstance(result, OperatingError):
        promise.set_exception(result)
    else:
        promise.set_result(result)
