"""Listens, counts connections, and sees to it that none takes for ever."""

from __future__ import annotations

import asyncio
import logging
import socket
from typing import TYPE_CHECKING, Final

from rucket.net.http.connection import Connection
from rucket.net.http.handshake_listener import HandshakeListener
from rucket.net.http.response_head import DateHeader

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable, Sequence

    from rucket.model.client_address import Network
    from rucket.net.http.limits import HttpLimits
    from rucket.net.http.request_body import BufferRoom
    from rucket.net.http.request_head import RefusedHeadError
    from rucket.ports.asgi import Application, HeaderPairs
    from rucket.ports.clock import Clock

LOOK_INTERVAL_S: Final = 0.1
"""Time-outs strike that much late at the most."""

ACCEPTED_ON_TOP: Final = 256
"""How many connections above the limit are accepted, so that they can be answered."""

MISUNDERSTOOD_INTERVAL_S: Final = 10.0
"""One line in the log is enough for all clients that speak the wrong protocol within this time."""

_BACKLOG = 1024

_logger = logging.getLogger(__name__)


class HttpServer:
    """Serves an application on one port.

    Args:
        render_refusal: makes headers and body of the answer to a head that isn't understood.
        clock: for the date header.
        buffer_room: for the bodies of requests.
    """

    def __init__(
        self,
        application: Application,
        render_refusal: Callable[[RefusedHeadError], tuple[HeaderPairs, bytes]],
        limits: HttpLimits,
        clock: Clock,
        buffer_room: BufferRoom,
    ) -> None:
        self.application = application
        self.render_refusal = render_refusal
        self.limits = limits
        self.date = DateHeader(clock)
        self.buffer_room = buffer_room
        # In the order in which they came.
        self._connections: dict[Connection, None] = {}
        self._on_top: dict[Connection, None] = {}
        self._listener: asyncio.Server | HandshakeListener | None = None
        self._watch: asyncio.TimerHandle | None = None
        self._silent_until_s = 0.0
        self._is_stopping = False
        self._all_gone = asyncio.Event()

    async def listen(
        self,
        host: str,
        port: int,
        tls: ssl.SSLContext | None = None,
        proxies: Sequence[Network] = (),
    ) -> tuple[str, int]:
        """Serves from now on; other processes may listen on the same port.

        Args:
            host: an address.
            port: 0 for any that is free.
            tls: for HTTPS.
            proxies: whose connections may begin with a PROXY header, which names the client.

        Returns:
            The address it listens on.

        Raises:
            OSError: it can't.
        """
        if tls is None and not proxies:
            loop = asyncio.get_running_loop()
            self._listener = await loop.create_server(
                lambda: Connection(self), host, port, backlog=_BACKLOG, reuse_port=True
            )
            address = self._listener.sockets[0].getsockname()
        else:
            listening = socket.create_server(
                (host, port),
                family=socket.AF_INET6 if ":" in host else socket.AF_INET,
                backlog=_BACKLOG,
                reuse_port=True,
            )
            listening.settimeout(0)
            address = listening.getsockname()
            self._listener = HandshakeListener(self, tls, listening, proxies)
        self._look()
        return address[0], address[1]

    def show_certificate(self, tls: ssl.SSLContext) -> None:
        """To who connects from now on."""
        assert isinstance(self._listener, HandshakeListener), "it listens, and speaks TLS"
        self._listener.context = tls

    async def stop(self, timeout_s: float) -> None:
        """Takes no more connections, finishes what is in flight, and ends the rest."""
        assert self._listener is not None, "it listens"
        self._listener.close()
        self._is_stopping = True
        await asyncio.sleep(0)  # who was accepted a moment ago finds the listener closed, and goes
        for connection in list(self._connections):
            connection.stop()
        if self._connections:
            self._all_gone.clear()
            try:
                await asyncio.wait_for(self._all_gone.wait(), timeout_s)
            except TimeoutError:
                _logger.warning(
                    "%d requests were cut off as the server stopped", len(self._connections)
                )
        for connection in list(self._connections):
            connection.abort()
        if self._watch is not None:
            self._watch.cancel()

    def opened(self, connection: Connection) -> bool:
        """A connection was accepted, or has shaken hands after that.

        Returns:
            Whether it may stay.
        """
        if connection in self._connections:
            return not self._is_stopping
        count = len(self._connections)
        if self._is_stopping or count >= self.limits.connection_count_max + ACCEPTED_ON_TOP:
            return False
        self._connections[connection] = None
        if count >= self.limits.connection_count_max:
            self._on_top[connection] = None
        return True

    def closed(self, connection: Connection) -> None:
        """A connection has ended; who has waited longest takes its place."""
        if connection not in self._connections:
            return
        del self._connections[connection]
        if connection in self._on_top:
            del self._on_top[connection]
        elif self._on_top:
            del self._on_top[next(iter(self._on_top))]
        if not self._connections:
            self._all_gone.set()

    def is_one_too_many(self, connection: Connection) -> bool:
        """Whether the limit on connections leaves no room for this one."""
        return connection in self._on_top

    def misunderstood(self, reason: str, host: str) -> None:
        """A client begins with something else than is expected, such as TLS in place of HTTP."""
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._silent_until_s:
            self._silent_until_s = now_s + MISUNDERSTOOD_INTERVAL_S
            _logger.warning("a client at %s isn't understood. %s", host, reason)

    def _look(self) -> None:
        loop = asyncio.get_running_loop()
        now_s = loop.time()
        self.date.renew()
        for connection in list(self._connections):
            connection.look(now_s)
        self._watch = loop.call_later(LOOK_INTERVAL_S, self._look)
