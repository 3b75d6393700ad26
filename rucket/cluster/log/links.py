"""The metadata connections between nodes: one outgoing and one incoming connection per peer.

A link is up once both nodes have exchanged handshakes. A link that fails or is unresponsive for too
long is reconnected after a pause.

The handshake carries the node's consensus name. That name changes whenever the Raft log is
replaced, so a node that has lost the record of its vote is never mistaken for the former voter.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import TYPE_CHECKING, Final, NoReturn, Protocol

from rucket.cluster.consensus.messages import (
    Handshake,
    Message,
    decode_envelopes,
    encode_envelope,
)
from rucket.ports.transport import ConnectionLostError

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.clock import Clock
    from rucket.ports.member_transport import MemberTransport
    from rucket.ports.tasks import Tasks
    from rucket.ports.transport import Connection, Listener

_RECONNECT_S: Final = 0.2
_HANDSHAKE_S_MAX: Final = 5.0
_IDLE_S_MAX: Final = 5.0
_LOGGED_ERRORS_MAX: Final = 8
_UNLOGGED_FAILURES_MAX: Final = 5
"""The number of failed connection attempts before a warning is logged. A peer that is restarting
exceeds this limit, so restarts are logged.
"""

_logger = logging.getLogger(__name__)


def node_of(name: str) -> str:
    """Extracts the node name from a consensus name, which has the form ``node/incarnation``."""
    return name.partition("/")[0]


class LinkHandler(Protocol):
    """The callbacks that receive messages and connection events from the links."""

    def build_handshake(self) -> tuple[int, Handshake]:
        """Returns this node's term and current handshake."""
        ...

    def handshake_received(self, handshake: Handshake, requested_s: float | None = None) -> None:
        """Handles a peer's handshake.

        If the handshake is a response, `requested_s` is the monotonic time of the request.

        Raises:
            ConnectionLostError: This node does not currently accept messages from the peer.
        """
        ...

    def link_up(self, name: str) -> None:
        """Called when the link to a node is established."""
        ...

    def link_down(self, name: str) -> None:
        """Called when the link to a node is lost. Recent messages may not have arrived."""
        ...

    def received(self, name: str, term: int, message: Message) -> None:
        """Handles a message from another node.

        Raises:
            ConnectionLostError: This node does not currently accept messages from the peer.
        """
        ...


class _Link:
    """The connection to another node."""

    def __init__(self) -> None:
        self.is_wanted = True
        self.connection: Connection | None = None
        self.name = ""  # The peer's consensus name. Empty while the link is down.
        self.handshakes_sent_s: deque[float] = deque()  # The send times of unanswered handshakes.
        self._failure_count = 0
        self._logged_errors: deque[str] = deque(maxlen=_LOGGED_ERRORS_MAX)

    def record_failure(self, error: ConnectionLostError) -> None:
        """Records a failed connection attempt, and logs each distinct reason once."""
        self._failure_count += 1
        if self._failure_count > _UNLOGGED_FAILURES_MAX and str(error) not in self._logged_errors:
            self._logged_errors.append(str(error))
            _logger.warning("cannot open a metadata connection to another node: %s", error)

    def record_success(self, node: str) -> None:
        """Records a successful connection."""
        if self._logged_errors:
            _logger.warning("the metadata connection to node %s has been restored", node)
        self._failure_count = 0
        self._logged_errors.clear()


class Links:
    """Manages this node's metadata connections to all its peers."""

    def __init__(
        self,
        transport: MemberTransport,
        nodes: Collection[str],
        tasks: Tasks,
        clock: Clock,
        handler: LinkHandler,
    ) -> None:
        self._transport = transport
        self._links = {node: _Link() for node in sorted(nodes)}
        self._tasks = tasks
        self._clock = clock
        self._handler = handler
        self._listener: Listener | None = None

    async def start(self) -> None:
        """Starts listening, and spawns one task per peer to keep the link connected."""
        self._listener = await self._transport.listen(self._serve)
        for node in self._links:
            self._tasks.spawn_essential(self._maintain_link(node), f"link-{node}")

    def set_peers(self, nodes: Collection[str]) -> None:
        """Replaces the set of peers, opening and closing links as needed."""
        for node, link in self._links.items():
            link.is_wanted = node in nodes
            if not link.is_wanted and link.connection is not None:
                link.connection.close()
        for node in sorted(set(nodes) - self._links.keys()):
            self._links[node] = _Link()
            if self._listener is not None:  # Otherwise `start` spawns the task.
                self._tasks.spawn_essential(self._maintain_link(node), f"link-{node}")

    def close(self) -> None:
        """Stops listening."""
        if self._listener is not None:
            self._listener.close()

    def send(self, name: str, term: int, message: Message) -> None:
        """Sends a message to the peer with the given consensus name.

        The message is dropped if the link is down or the peer now has a different consensus name.
        """
        link = self._links.get(node_of(name))
        if link is not None and link.name == name and link.connection is not None:
            link.connection.send(encode_envelope((term, message)))

    def send_handshakes(self, nodes: Collection[str] | None = None) -> None:
        """Sends a new handshake to the given nodes, or to all nodes, if they are connected.

        Each node responds with its own handshake.
        """
        for node in self._links if nodes is None else nodes:
            link = self._links.get(node)
            if link is not None and link.connection is not None:
                self._send_handshake(link, link.connection)

    def _send_handshake(self, link: _Link, connection: Connection) -> None:
        link.handshakes_sent_s.append(self._clock.monotonic_s())
        connection.send(encode_envelope(self._handler.build_handshake()))

    async def _maintain_link(self, node: str) -> NoReturn:
        while True:
            if not self._links[node].is_wanted:
                await self._tasks.sleep(_RECONNECT_S)
                continue
            try:
                connection = await self._transport.connect(node)
            except ConnectionLostError as error:
                self._links[node].record_failure(error)
            else:
                self._links[node].record_success(node)
                try:
                    await self._run_connection(self._links[node], node, connection)
                except (ConnectionLostError, TimeoutError) as error:
                    _logger.debug("lost the metadata connection to node %s: %s", node, error)
                finally:
                    connection.close()
            await self._tasks.sleep(_RECONNECT_S)

    async def _run_connection(self, link: _Link, node: str, connection: Connection) -> NoReturn:
        """Handles an outgoing connection until it fails. The peer sends back only handshakes."""
        link.connection = connection
        link.handshakes_sent_s.clear()
        self._send_handshake(link, connection)
        try:
            messages = await self._tasks.within(_HANDSHAKE_S_MAX, connection.receive())
            while True:
                for _, message in decode_envelopes(messages):
                    if not isinstance(message, Handshake) or node_of(message.name) != node:
                        raise ConnectionLostError(
                            f"expected node {node}, but the peer reported a different node name. "
                            "Check the node addresses"
                        )
                    self._handle_handshake(link, message)
                messages = await self._receive_from(link, connection)
        finally:
            link.connection = None
            if link.name:
                name, link.name = link.name, ""
                self._handler.link_down(name)

    async def _receive_from(self, link: _Link, connection: Connection) -> list[bytes]:
        """Returns the next messages.

        A peer that is silent for too long is probed with a handshake and must respond, because an
        open connection does not rule out a hung process.
        """
        try:
            return await self._tasks.within(_IDLE_S_MAX, connection.receive())
        except TimeoutError:
            self._send_handshake(link, connection)
            return await self._tasks.within(_HANDSHAKE_S_MAX, connection.receive())

    def _handle_handshake(self, link: _Link, handshake: Handshake) -> None:
        self._handler.handshake_received(
            handshake, link.handshakes_sent_s.popleft() if link.handshakes_sent_s else None
        )
        if link.name != handshake.name:
            if link.name:
                self._handler.link_down(link.name)
            link.name = handshake.name
            self._handler.link_up(handshake.name)

    async def _serve(self, connection: Connection, node: str) -> None:
        """Serves an incoming connection, which must begin with a handshake."""
        name = ""
        messages = await self._tasks.within(_HANDSHAKE_S_MAX, connection.receive())
        while True:
            for term, message in decode_envelopes(messages):
                if isinstance(message, Handshake):
                    if node_of(message.name) != node:
                        raise ConnectionLostError(
                            f"expected node {node}, but the peer reported a different node name. "
                            "Check the node addresses"
                        )
                    name = message.name
                    self._handler.handshake_received(message)
                    connection.send(encode_envelope(self._handler.build_handshake()))
                elif name:
                    self._handler.received(name, term, message)
                else:
                    raise ConnectionLostError(f"node {node} sent no handshake")
            messages = await connection.receive()
