"""An HTTP connection that the application can switch to another protocol (RFC 9110 §7.8)."""

from __future__ import annotations

import asyncio
import socket
from typing import TYPE_CHECKING, override

from rucket.net.cluster.bulk_connection import BulkConnection, create_offer
from rucket.net.cluster.member_identity import peer_name
from rucket.net.http.connection import Connection
from rucket.net.http.server import HttpServer
from rucket.net.sockets.client_transports import close_transport
from rucket.net.sockets.duplex_protocol import DuplexProtocol
from rucket.ports.asgi import PEER_NAME, ClientGoneError
from rucket.ports.duplex import UPGRADE, UPGRADE_TO_BULK

if TYPE_CHECKING:
    from rucket.net.http.request_head import RequestHead
    from rucket.ports.asgi import Message, Scope
    from rucket.ports.duplex import ServingHandler

_STATUS_LINE = "HTTP/1.1 101 Switching Protocols\r\n"
_SWITCHING = _STATUS_LINE + "connection: upgrade\r\nupgrade: {}\r\n\r\n"


class _TlsShutdown(asyncio.Protocol):
    """Starts a bulk connection when the TLS transport has released their common socket."""

    def __init__(self, bulk: BulkConnection) -> None:
        self._bulk = bulk

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        self._bulk.start() if exc is None else self._bulk.abort()


class UpgradableConnection(Connection):
    """A connection from another node or region, which supports `UPGRADE` and `UPGRADE_TO_BULK`.

    After an upgrade, the server still counts the connection, checks its timeouts and stops it at
    shutdown.
    """

    _handler: ServingHandler | None = None
    _bulk: BulkConnection | None = None
    _peer_name = ""

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        if (tls := transport.get_extra_info("ssl_object")) is not None:
            self._peer_name = peer_name(tls)
        super().connection_made(transport)

    @override
    def _scope(self, head: RequestHead) -> Scope:
        scope = super()._scope(head)
        scope[PEER_NAME] = self._peer_name
        return scope

    @override
    def stop(self) -> None:
        if self._handler is None:
            super().stop()
        else:
            self._handler.stop()

    @override
    def abort(self) -> None:
        super().abort()
        if self._bulk is not None:
            self._bulk.abort()

    @override
    def check(self, now_s: float) -> None:
        if self._handler is None:
            super().check(now_s)
        else:
            self._handler.check(now_s)

    @override
    async def _send(self, message: Message) -> None:
        if message["type"] not in (UPGRADE, UPGRADE_TO_BULK):
            await super()._send(message)
            return
        # A client must wait for the response before it uses the new protocol.
        if self._keeps_alive and not (self._is_disconnected or self._pending):
            self._set_reading(enabled=True)
            self._upgrade(message) if message["type"] == UPGRADE else self._upgrade_to_bulk(message)
            while not self._is_disconnected:
                await self._wait_for_input()
        raise ClientGoneError("the upgraded connection has ended")

    def _upgrade(self, message: Message) -> None:
        self._transport.write(_SWITCHING.format(message["protocol"]).encode())
        self._handler = message["handler"]
        DuplexProtocol(self._transport, message["handler"], lambda: self.connection_lost(None))

    def _upgrade_to_bulk(self, message: Message) -> None:
        """Ends the TLS session. A duplicate of the descriptor keeps the TCP connection open."""
        transport = self._transport
        assert self._peer_name, "the client must have authenticated with TLS"
        if transport.is_closing():
            raise ClientGoneError("the connection closed before the upgrade")
        own = create_offer(message["trusted_network"])
        self._bulk = BulkConnection(
            socket.socket(fileno=socket.dup(transport.get_extra_info("socket").fileno())),
            own,
            message["offer"],
            message["handler"],
            lambda: self.connection_lost(None),
            is_client=False,
        )
        self._handler = message["handler"]
        transport.set_protocol(_TlsShutdown(self._bulk))
        transport.write(_STATUS_LINE.encode() + own.encode())
        close_transport(transport)


class UpgradableServer(HttpServer):
    """An HTTP server whose application may send the `UPGRADE` message."""

    connection_type = UpgradableConnection
