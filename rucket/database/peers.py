"""The connections between node processes, which carry proposals, marks and clock readings."""

from __future__ import annotations

import logging
from contextlib import closing
from typing import TYPE_CHECKING, Final, NoReturn, Protocol

from rucket.cluster.log.clock_comparison import ClusterClock
from rucket.database.messages import Forward, Ping, Pong, Results, decode_message, encode_message
from rucket.database.writer import Origin
from rucket.model.records import ClusterNode, NodeState
from rucket.ports.transport import ConnectionLostError

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket.database.messages import CommitFailure
    from rucket.ports.clock import Clock
    from rucket.ports.database import Mark
    from rucket.ports.member_transport import MemberTransport
    from rucket.ports.tasks import Promise, Tasks
    from rucket.ports.transport import Connection, Listener

PING_INTERVAL_S: Final = 1.0
SILENCE_S_MAX: Final = 5.0
_RECONNECT_S: Final = 0.2
_UNLOGGED_FAILURES_MAX: Final = 5

_logger = logging.getLogger(__name__)


class PeerHandler(Protocol):
    """The receiver of the peers' messages."""

    def newest_mark(self) -> Mark:
        """Returns the newest mark that this node has seen."""
        ...

    def recorded_mark(self, wanted: Mark | None) -> Mark:
        """Returns the mark on this node's disk, and starts to record `wanted` if that is newer."""
        ...

    def commit_failure(self) -> CommitFailure | None:
        """Returns this node's last failed commit, unless a later commit has succeeded."""
        ...

    def forwarded(self, origin: Origin, message: Forward) -> None:
        """Handles a node's proposals."""
        ...

    def responded(self, results: Results) -> None:
        """Handles the writer's response."""
        ...


class Peers:
    """Keeps one outgoing connection to every other node.

    Attributes:
        nodes: The nodes of the cluster, including this node unless it was removed.
        connections: The connection to each reachable peer.
        marks: The last mark of each peer, which remains evidence while that peer is down.
        recorded: The mark that each peer has last reported as durable.
        failures: The failed commit that each reachable peer has reported, if any.
    """

    def __init__(
        self,
        name: str,
        configured: Collection[str],
        transport: MemberTransport,
        tasks: Tasks,
        clock: Clock,
        handler: PeerHandler,
    ) -> None:
        self._name, self._configured = name, frozenset(configured)
        self._transport, self._tasks, self._clock, self._handler = transport, tasks, clock, handler
        self.nodes = {node: ClusterNode(node, "") for node in configured}
        self.connections: dict[str, Connection] = {}
        self.marks: dict[str, Mark] = {}
        self.recorded: dict[str, Mark] = {}
        self._pinged_s: dict[str, float] = {}
        self._marks_requested_s = clock.monotonic_s()
        self.failures: dict[str, CommitFailure] = {}
        self._requested_marks: dict[str, Promise[None]] = {}
        self.cluster_clock = ClusterClock(name, clock)
        self._dialed = {name}
        self._term_ids: dict[str, bytes] = {}
        self._incoming: dict[Origin, str] = {}
        self._listener: Listener | None = None

    def set_nodes(self, nodes: Iterable[ClusterNode]) -> None:
        """Updates the nodes of the cluster."""
        self.nodes = {node.name: node for node in nodes}

    def is_majority(self, peers: Iterable[str]) -> bool:
        """Returns whether this node and `peers` are a majority of the nodes in service."""
        return self._name in self.nodes and self.are_majority({self._name, *peers})

    def are_majority(self, names: Iterable[str]) -> bool:
        """Returns whether the named nodes are a majority of the nodes in service."""
        present = self.nodes.keys() & names
        return 2 * len(present) > len(present | self._in_service())

    def unaware_of(self, term_id: bytes) -> list[str]:
        """Returns the peers that have not reported a mark in a term.

        A node enters a term only if the database has every commit that the node has seen.
        """
        return [
            name
            for name, node in sorted(self.nodes.items())
            if name != self._name
            and (node.has_joined or name in self._configured)
            and self._term_ids.get(name) != term_id
        ]

    def request_confirmations(self) -> None:
        """Counts every peer as unaware of the current term until that peer responds again."""
        self._term_ids.clear()
        self.request_marks()

    def request_marks(self) -> None:
        """Pings all peers. `with_current_marks` then lists the peers that have responded."""
        self._marks_requested_s = self._clock.monotonic_s()
        self.ping_all()

    def with_current_marks(self) -> list[str]:
        """Returns the peers whose marks are no older than the last call to `request_marks`."""
        return [name for name, at_s in self._pinged_s.items() if at_s >= self._marks_requested_s]

    def ping_all(self, wanted: Mark | None = None) -> None:
        """Pings all connected peers. See `Ping` for `wanted`."""
        for connection in list(self.connections.values()):
            self._ping(connection, wanted)

    def request_mark(self, name: str) -> Promise[None]:
        """Pings a connected peer. The promise is set when the peer next reports its mark."""
        promise = self._requested_marks[name] = self._tasks.promise()
        self._ping(self.connections[name])
        return promise

    def _in_service(self) -> set[str]:
        return {
            name
            for name, node in self.nodes.items()
            if not node.is_out and (node.has_joined or name in self._configured)
        }

    @property
    def is_good_writer(self) -> bool:
        """Whether this node is in service, has a correct clock, and is connected to a majority."""
        node = self.nodes.get(self._name)
        return (
            node is not None
            and node.state is NodeState.MEMBER
            and node.may_vote
            and not (node.is_out or self.cluster_clock.is_wrong)
            and self.is_majority(self.connections.keys() & self._incoming.values())
        )

    async def run(self) -> NoReturn:
        """Accepts connections, connects to new nodes, and sends pings."""
        self._listener = await self._transport.listen(self._serve)
        while True:
            for name in sorted(self.nodes.keys() - self._dialed):
                self._dialed.add(name)
                self._tasks.spawn_essential(self._keep_connected(name), f"link-{name}")
            self.ping_all()
            self.cluster_clock.evaluate(self._in_service())
            await self._tasks.sleep(PING_INTERVAL_S)

    def close(self) -> None:
        """Stops listening."""
        if self._listener is not None:
            self._listener.close()

    def _ping(self, connection: Connection, wanted: Mark | None = None) -> None:
        connection.send(encode_message(Ping(self._clock.monotonic_s(), wanted)))

    async def _keep_connected(self, name: str) -> None:
        failure_count, logged = 0, ""
        while name in self.nodes:
            try:
                with closing(await self._transport.connect(name)) as connection:
                    await self._receive_responses(name, connection)
            except (ConnectionLostError, TimeoutError) as error:
                if name in self.connections:
                    failure_count, logged = 0, ""
                failure_count += 1
                reason = str(error) or "the node does not respond"
                if failure_count > _UNLOGGED_FAILURES_MAX and reason != logged:
                    logged = reason
                    _logger.warning("no metadata connection to node %s: %s", name, reason)
            self.connections.pop(name, None)
            self.failures.pop(name, None)
            self.cluster_clock.forget(name)
            await self._tasks.sleep(_RECONNECT_S)
        self._dialed.discard(name)
        self.marks.pop(name, None)
        self.recorded.pop(name, None)
        self._pinged_s.pop(name, None)
        self._term_ids.pop(name, None)

    async def _receive_responses(self, name: str, connection: Connection) -> None:
        self._ping(connection)
        while name in self.nodes:
            for data in await self._tasks.within(SILENCE_S_MAX, connection.receive()):
                message = decode_message(data)
                if isinstance(message, Results):
                    self._handler.responded(message)
                elif isinstance(message, Pong):
                    self._record(name, connection, message)

    def _record(self, name: str, connection: Connection, pong: Pong) -> None:
        if pong.mark.cluster_id != self._handler.newest_mark().cluster_id:
            raise ConnectionLostError(
                "the node uses another database. Check database.url on both nodes"
            )
        self.connections[name], self.marks[name] = connection, pong.mark
        # An earlier release records its newest mark within a second.
        self.recorded[name], self._pinged_s[name] = pong.recorded or pong.mark, pong.sent_s
        self._term_ids[name] = pong.mark.term_id
        self.cluster_clock.record_sample(name, pong.wall_ms, pong.sent_s)
        if pong.failure is None:
            self.failures.pop(name, None)
        else:
            self.failures[name] = pong.failure
        if (requested := self._requested_marks.pop(name, None)) is not None:
            requested.set_result(None)

    async def _serve(self, connection: Connection, name: str) -> None:
        origin = Origin(lambda results: connection.send(encode_message(results)))
        self._incoming[origin] = name
        try:
            while name in self.nodes:
                for data in await self._tasks.within(SILENCE_S_MAX, connection.receive()):
                    message = decode_message(data)
                    if isinstance(message, Forward):
                        self._handler.forwarded(origin, message)
                    elif isinstance(message, Ping):
                        pong = Pong(
                            message.sent_s,
                            self._handler.newest_mark(),
                            self._clock.wall_ms(),
                            self._handler.commit_failure(),
                            self._handler.recorded_mark(message.wanted),
                        )
                        connection.send(encode_message(pong))
        except TimeoutError as error:
            raise ConnectionLostError(f"node {name} has stopped sending pings") from error
        finally:
            del self._incoming[origin]
