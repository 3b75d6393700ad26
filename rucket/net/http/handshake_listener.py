"""Accepts connections and performs their handshakes: a PROXY header, TLS, or both.

The event loop's own TLS server does not report a connection until its handshake completes, so any
number of clients could connect and stay silent. This listener counts a connection toward the
connection limit as soon as it is accepted, and frees the slot if the handshake fails or times out.
A client that sends plain HTTP to a TLS port gets an explanation in plain HTTP.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import nullcontext
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.net.http.connection import LINGER_S, Connection
from rucket.net.http.proxied_client import read_proxy_header
from rucket.net.http.request_head import MalformedRequestError
from rucket.net.http.unread_input import input_timeout
from rucket.net.sockets.acceptor import Acceptor, detach_for_transport, peek_first_bytes

if TYPE_CHECKING:
    import socket
    import ssl
    from collections.abc import Callable, Sequence

    from rucket.model.encoding.client_address import Network
    from rucket.net.http.connection import ConnectionOwner
    from rucket.net.http.early_refusal import EarlyRefusal

_ACCEPT_BATCH_SIZE: Final = 512
"""Enough to empty the listen queue even when load has slowed the event loop down."""

_HTTP_TO_TLS: Final = "This port serves TLS, but the client sent plain HTTP: use https://."

_logger = logging.getLogger(__name__)


class HandshakeListener:
    """Accepts connections on a socket, starting immediately.

    Args:
        owner: the server that owns the connections. Its `closed` method is also called after a
            failed handshake.
        listener: a non-blocking listening socket, which is closed by `close`.
        proxies: the networks that may send a PROXY header or forwarding headers.
        connection_type: creates the object that serves a connection.

    Attributes:
        context: the TLS context for new handshakes, or None for plain HTTP.
        acceptor: accepts the connections.
    """

    def __init__(
        self,
        owner: ConnectionOwner,
        context: ssl.SSLContext | None,
        listener: socket.socket,
        proxies: Sequence[Network],
        connection_type: Callable[[ConnectionOwner], Connection] = Connection,
        early_refusal: EarlyRefusal | None = None,
    ) -> None:
        self._connection_type = connection_type
        self._owner = owner
        self.context = context
        self._proxies = proxies
        self._loop = asyncio.get_running_loop()
        self._tasks: set[asyncio.Task[None]] = set()
        self._handshakes: dict[Connection, asyncio.Task[None]] = {}
        self._is_closed = False
        has_refused = None if early_refusal is None else early_refusal.has_refused
        self.acceptor = Acceptor(listener, self._on_accept, _ACCEPT_BATCH_SIZE, has_refused)

    def close(self) -> None:
        """Stops accepting and cancels the handshakes in progress. Closing twice is harmless."""
        if self._is_closed:
            return
        self._is_closed = True
        self.acceptor.close()
        for connection, task in self._handshakes.items():
            # A completed handshake stays listed until its task resumes.
            if not connection.has_transport:
                task.cancel()
                self._owner.closed(connection)

    def _on_accept(self, client: socket.socket) -> None:
        connection = self._connection_type(self._owner)
        if not self._owner.opened(connection):
            client.close()
            return
        task = self._loop.create_task(self._handshake(connection, client))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _handshake(self, connection: Connection, client: socket.socket) -> None:
        if self._is_closed:
            client.close()
            self._owner.closed(connection)
            return
        task = asyncio.current_task()
        assert task is not None, "this coroutine must run in a task"
        self._handshakes[connection] = task
        timeout_s = self._owner.limits.head_timeout_s
        try:
            has_handshake = self.context is not None or self._proxies
            async with input_timeout(client, timeout_s) if has_handshake else nullcontext():
                consumed = (
                    await self._read_proxy_header(connection, client) if self._proxies else b""
                )
                awaits_tls = self.context is not None and connection.refusal is None
                if awaits_tls and (consumed or (await peek_first_bytes(client, 1)).isalpha()):
                    connection.refusal = MalformedRequestError(HTTPStatus.BAD_REQUEST, _HTTP_TO_TLS)
            if connection.refusal is not None:
                self._owner.report_wrong_protocol(
                    connection.refusal.reason, client.getpeername()[0]
                )
            if self.context is None or connection.refusal is not None:
                await self._loop.connect_accepted_socket(
                    lambda: connection, detach_for_transport(client)
                )
            else:
                await self._loop.connect_accepted_socket(
                    lambda: connection,
                    detach_for_transport(client),
                    ssl=self.context,
                    ssl_handshake_timeout=timeout_s,
                    ssl_shutdown_timeout=LINGER_S,
                )
        except OSError as error:  # any client error or timeout
            _logger.debug("a TLS or PROXY protocol handshake failed: %s", error)
            client.close()
            self._owner.closed(connection)
        except asyncio.CancelledError:
            client.close()
            raise
        finally:
            del self._handshakes[connection]

    async def _read_proxy_header(self, connection: Connection, client: socket.socket) -> bytes:
        """Reads the PROXY header, if there is one, and passes it to the connection.

        Returns any bytes that were read but do not belong to a PROXY header.
        """
        try:
            result = await read_proxy_header(client, self._proxies)
        except MalformedRequestError as refusal:
            connection.refusal = refusal
            return b""
        connection.set_proxy_header(result, self._proxies)
        return result.consumed
