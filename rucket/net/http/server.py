"""The HTTP server, which listens, limits the number of connections and enforces timeouts."""

from __future__ import annotations

import asyncio
import logging
import socket
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.net.http.connection import Connection
from rucket.net.http.early_refusal import EarlyRefusal
from rucket.net.http.handshake_listener import HandshakeListener
from rucket.net.http.response_head import DateHeader
from rucket.net.sockets.shared_ports import bind_shared

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable, Sequence

    from rucket.model.encoding.client_address import Network
    from rucket.net.http.limits import HttpLimits
    from rucket.net.http.request_body import BufferBudget
    from rucket.net.http.request_head import MalformedRequestError
    from rucket.ports.asgi import Application, EarlyRefusals, HeaderPairs, ImmediateResponder
    from rucket.ports.clock import Clock

CHECK_INTERVAL_S: Final = 0.1
"""The interval between timeout checks, which is also the maximum delay before an expired timeout is
detected.
"""

OVERFLOW_CONNECTIONS_MAX: Final = 256
"""How many connections beyond the limit are accepted so that they can be sent an error."""

IDLE_CHECK_INTERVAL_S: Final = 0.5
"""An idle node still serves its peers, which expect a keep-alive while it waits for a disk."""

WRONG_PROTOCOL_LOG_INTERVAL_S: Final = 10.0
"""The minimum interval between log lines about clients that use the wrong protocol."""

_BACKLOG = 4096

_logger = logging.getLogger(__name__)


class HttpServer:
    """Serves an application on a port.

    Args:
        render_refusal: builds the response headers and body for a malformed request.
        clock: provides the time for the date header.
        buffer_budget: the memory budget for request bodies.

    Attributes:
        immediate_responder: if set, is offered each GET and HEAD before the application.
    """

    connection_type: type[Connection] = Connection
    immediate_responder: ImmediateResponder | None = None

    def __init__(
        self,
        application: Application,
        render_refusal: Callable[[MalformedRequestError], tuple[HeaderPairs, bytes]],
        limits: HttpLimits,
        clock: Clock,
        buffer_budget: BufferBudget,
    ) -> None:
        self.application = application
        self.render_refusal = render_refusal
        self.limits = limits
        self.date = DateHeader(clock)
        self.buffer_budget = buffer_budget
        # Both dictionaries are in order of arrival.
        self._connections: dict[Connection, None] = {}
        self._over_limit: dict[Connection, None] = {}
        self._listener: HandshakeListener | None = None
        self._socket: socket.socket
        self._timer: asyncio.TimerHandle | None = None
        self._suppressed_until_s = 0.0
        self.is_idle: Callable[[], bool] = lambda: False  # If true, timeouts may expire late.
        self._is_stopping = False
        self._all_closed = asyncio.Event()

    async def listen(
        self,
        host: str,
        port: int,
        tls: ssl.SSLContext | None = None,
        proxies: Sequence[Network] = (),
        refusals: EarlyRefusals | None = None,
    ) -> tuple[str, int]:
        """Starts serving. Other processes may listen on the same port.

        Args:
            host: an IP address.
            port: the port, or 0 for any free port.
            tls: the TLS context for HTTPS.
            proxies: the networks whose connections may start with a PROXY header.
            refusals: refuses requests cheaply under overload. Unused with TLS or proxies.

        Returns:
            The bound address.

        Raises:
            OSError: the address cannot be bound.
        """
        # The event loop's own server accepts only one connection per iteration. The clients of a
        # busy server would wait in the listen queue, where they cannot be prioritized or refused.
        return self.listen_on(bind_shared(host, port), tls, proxies, refusals)

    def listen_on(
        self,
        sock: socket.socket,
        tls: ssl.SSLContext | None = None,
        proxies: Sequence[Network] = (),
        refusals: EarlyRefusals | None = None,
    ) -> tuple[str, int]:
        """Like `listen`, but takes ownership of a socket that is already bound."""
        self._socket = sock
        sock.listen(_BACKLOG)
        sock.settimeout(0)
        address = sock.getsockname()
        is_plain = tls is None and not proxies
        early = EarlyRefusal(refusals, sock) if refusals is not None and is_plain else None
        self._listener = HandshakeListener(self, tls, sock, proxies, self.connection_type, early)
        return address[0], address[1]

    @property
    def is_listening(self) -> bool:
        """Whether new clients can reach this process. Another process may have ended that."""
        return bool(self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN))

    def withdraw(self) -> None:
        """Leaves the port to the other processes, and closes each connection after its request.

        Call this again later, to close the connections that were still in their handshakes.
        """
        assert self._listener is not None, "the server must have been listening"
        if self.is_listening:
            self._listener.acceptor.pause()
            with suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
        for connection in list(self._connections):
            if connection.has_transport:
                connection.stop()

    def rejoin(self) -> None:
        """Listens on the port again."""
        assert self._listener is not None, "the server must have been listening"
        self._socket.listen(_BACKLOG)
        self._listener.acceptor.resume()

    def set_tls_context(self, tls: ssl.SSLContext) -> None:
        """Uses the given TLS context for new connections."""
        assert self._listener is not None, "the server must be listening"
        assert self._listener.context is not None, "the server must be listening with TLS"
        self._listener.context = tls

    async def stop(self, timeout_s: float) -> None:
        """Stops accepting, waits up to `timeout_s` for requests in flight, and aborts the rest."""
        assert self._listener is not None, "the server must be listening"
        self._listener.close()
        self._is_stopping = True
        await asyncio.sleep(0)  # let just-accepted connections see the closed listener
        for connection in list(self._connections):
            connection.stop()
        if self._connections:
            self._all_closed.clear()
            try:
                await asyncio.wait_for(self._all_closed.wait(), timeout_s)
            except TimeoutError:
                _logger.warning(
                    "%d requests were cut off by the server shutdown", len(self._connections)
                )
        for connection in list(self._connections):
            connection.abort()
        if self._timer is not None:
            self._timer.cancel()

    def opened(self, connection: Connection) -> bool:
        """Registers a connection that has just been accepted or has completed its handshake.

        Returns:
            Whether to keep the connection.
        """
        if connection in self._connections:
            return not self._is_stopping
        count = len(self._connections)
        if (
            self._is_stopping
            or count >= self.limits.connection_count_max + OVERFLOW_CONNECTIONS_MAX
        ):
            return False
        self._connections[connection] = None
        if self._timer is None:
            self.date.refresh()
            self._timer = asyncio.get_running_loop().call_later(CHECK_INTERVAL_S, self._poll)
        if count >= self.limits.connection_count_max:
            self._over_limit[connection] = None
        return True

    def closed(self, connection: Connection) -> None:
        """Unregisters a connection.

        If other connections exceed the connection limit, the oldest of them takes the free slot.
        """
        if connection not in self._connections:
            return
        del self._connections[connection]
        if connection in self._over_limit:
            del self._over_limit[connection]
        elif self._over_limit:
            del self._over_limit[next(iter(self._over_limit))]
        if not self._connections:
            self._all_closed.set()

    def is_over_limit(self, connection: Connection) -> bool:
        """Whether this connection exceeds the connection limit."""
        return connection in self._over_limit

    def report_wrong_protocol(self, reason: str, host: str) -> None:
        """Logs a client that uses the wrong protocol, such as TLS on a plain HTTP port."""
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._suppressed_until_s:
            self._suppressed_until_s = now_s + WRONG_PROTOCOL_LOG_INTERVAL_S
            _logger.warning("a client at %s used the wrong protocol. %s", host, reason)

    def _poll(self) -> None:
        loop = asyncio.get_running_loop()
        now_s = loop.time()
        self.date.refresh()
        for connection in list(self._connections):
            connection.check(now_s)
        interval_s = IDLE_CHECK_INTERVAL_S if self.is_idle() else CHECK_INTERVAL_S
        self._timer = loop.call_later(interval_s, self._poll) if self._connections else None
