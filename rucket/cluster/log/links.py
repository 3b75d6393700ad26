"""Connections between nodes for metadata: one to each other node, to send, and one from each, to
receive.

::

    connect ─> greet ─> be greeted: the link is up ─> messages ─> lost: again after a pause
                 └───── nothing heard for long ─────┘

A greeting says under which name a node takes part in consensus: that changes with its journal, so
that nobody takes a node that has lost its vote for the one that had it.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import TYPE_CHECKING, Final, NoReturn, Protocol

from rucket.cluster.consensus.messages import (
    Greeting,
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
_GREETING_S_MAX: Final = 5.0
_SILENCE_S_MAX: Final = 5.0
_FAILURES_UNTOLD_MAX: Final = 5
"""A node that is started again is away for longer than that, and one line is worth it."""

_logger = logging.getLogger(__name__)


def node_of(name: str) -> str:
    """The node behind a name in consensus."""
    return name.partition("/")[0]


class LinkUser(Protocol):
    """The receiver of messages and changes of the links."""

    def greeting(self) -> tuple[int, Greeting]:
        """This node's term and its present greeting."""
        ...

    def greeted(self, greeting: Greeting, asked_s: float | None = None) -> None:
        """Another node has said who it is; as an answer to what was said at `asked_s`, if that is
        given, by the monotonic clock.

        Raises:
            ConnectionLostError: it isn't listened to now.
        """
        ...

    def link_up(self, name: str) -> None:
        """There is a way to another node."""
        ...

    def link_down(self, name: str) -> None:
        """It is gone; what was sent lately may not have arrived."""
        ...

    def received(self, name: str, term: int, message: Message) -> None:
        """Another node says something.

        Raises:
            ConnectionLostError: it isn't listened to now.
        """
        ...


class _Link:
    """The connection to another node."""

    def __init__(self) -> None:
        self.is_wanted = True
        self.connection: Connection | None = None
        self.name = ""  # of the other node; empty while there is none
        self.greeted_s: deque[float] = deque()  # when each greeting went that isn't answered yet
        self._failure_count = 0
        self._told = ""

    def failed(self, error: ConnectionLostError) -> None:
        """The other node couldn't be reached. The log says why, once for each reason."""
        self._failure_count += 1
        if self._failure_count > _FAILURES_UNTOLD_MAX and str(error) != self._told:
            self._told = str(error)
            _logger.warning("no connection for metadata to another node: %s", error)

    def made(self, node: str) -> None:
        """The other node is there."""
        if self._told:
            _logger.warning("node %s is connected for metadata again", node)
        self._failure_count, self._told = 0, ""


class Links:
    """All links of a node."""

    def __init__(
        self,
        transport: MemberTransport,
        nodes: Collection[str],
        tasks: Tasks,
        clock: Clock,
        user: LinkUser,
    ) -> None:
        self._transport = transport
        self._links = {node: _Link() for node in sorted(nodes)}
        self._tasks = tasks
        self._clock = clock
        self._user = user
        self._listener: Listener | None = None

    async def start(self) -> None:
        """Listens, and connects to all others, as often as it takes."""
        self._listener = await self._transport.listen(self._serve)
        for node in self._links:
            self._tasks.spawn_essential(self._keep(node), f"link-{node}")

    def keep_to(self, nodes: Collection[str]) -> None:
        """Has links to these others from now on, and to no others."""
        for node, link in self._links.items():
            link.is_wanted = node in nodes
            if not link.is_wanted and link.connection is not None:
                link.connection.close()
        for node in sorted(set(nodes) - self._links.keys()):
            self._links[node] = _Link()
            if self._listener is not None:  # else `start` has yet to come to it
                self._tasks.spawn_essential(self._keep(node), f"link-{node}")

    def close(self) -> None:
        """Listens no more."""
        if self._listener is not None:
            self._listener.close()

    def send(self, name: str, term: int, message: Message) -> None:
        """Sends to a node, if there is a way to it under this very name."""
        link = self._links.get(node_of(name))
        if link is not None and link.name == name and link.connection is not None:
            link.connection.send(encode_envelope((term, message)))

    def greet(self, nodes: Collection[str] | None = None) -> None:
        """Tells the reachable ones of these nodes, or of all, what there is to say of this node
        now; they answer with the same of them.
        """
        for node in self._links if nodes is None else nodes:
            link = self._links.get(node)
            if link is not None and link.connection is not None:
                self._greet(link, link.connection)

    def _greet(self, link: _Link, connection: Connection) -> None:
        link.greeted_s.append(self._clock.monotonic_s())
        connection.send(encode_envelope(self._user.greeting()))

    async def _keep(self, node: str) -> NoReturn:
        while True:
            if not self._links[node].is_wanted:
                await self._tasks.sleep(_RECONNECT_S)
                continue
            try:
                connection = await self._transport.connect(node)
            except ConnectionLostError as error:
                self._links[node].failed(error)
            else:
                self._links[node].made(node)
                try:
                    await self._use(self._links[node], node, connection)
                except (ConnectionLostError, TimeoutError) as error:
                    _logger.debug("the connection for metadata to %s is lost: %s", node, error)
                finally:
                    connection.close()
            await self._tasks.sleep(_RECONNECT_S)

    async def _use(self, link: _Link, node: str, connection: Connection) -> NoReturn:
        """Speaks to another node; what comes back over this connection are greetings alone."""
        link.connection = connection
        link.greeted_s.clear()
        self._greet(link, connection)
        try:
            messages = await self._tasks.within(_GREETING_S_MAX, connection.receive())
            while True:
                for _, message in decode_envelopes(messages):
                    if not isinstance(message, Greeting) or node_of(message.name) != node:
                        raise ConnectionLostError(f"{node} answers under another name")
                    self._meet(link, message)
                messages = await self._hear(link, connection)
        finally:
            link.connection = None
            if link.name:
                name, link.name = link.name, ""
                self._user.link_down(name)

    async def _hear(self, link: _Link, connection: Connection) -> list[bytes]:
        """The next messages. A process that hangs keeps its connections: one that has said nothing
        for long is greeted, and has to answer.
        """
        try:
            return await self._tasks.within(_SILENCE_S_MAX, connection.receive())
        except TimeoutError:
            self._greet(link, connection)
            return await self._tasks.within(_GREETING_S_MAX, connection.receive())

    def _meet(self, link: _Link, greeting: Greeting) -> None:
        self._user.greeted(greeting, link.greeted_s.popleft() if link.greeted_s else None)
        if link.name != greeting.name:
            if link.name:
                self._user.link_down(link.name)
            link.name = greeting.name
            self._user.link_up(greeting.name)

    async def _serve(self, connection: Connection, node: str) -> None:
        """Listens to another node, which greets first."""
        name = ""
        messages = await self._tasks.within(_GREETING_S_MAX, connection.receive())
        while True:
            for term, message in decode_envelopes(messages):
                if isinstance(message, Greeting):
                    if node_of(message.name) != node:
                        raise ConnectionLostError(f"{node} answers under another name")
                    name = message.name
                    self._user.greeted(message)
                    connection.send(encode_envelope(self._user.greeting()))
                elif name:
                    self._user.received(name, term, message)
                else:
                    raise ConnectionLostError(f"{node} sends no greeting")
            messages = await connection.receive()
