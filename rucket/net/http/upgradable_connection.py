"""An HTTP connection that the application can switch to another protocol (RFC 9110 §7.8)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from typing_extensions import override

from rucket.net.cluster.member_identity import peer_name
from rucket.net.duplex_protocol import DuplexProtocol
from rucket.net.http.connection import Connection
from rucket.net.http.server import HttpServer
from rucket.ports.asgi import PEER_NAME, ClientGoneError
from rucket.ports.duplex import UPGRADE

if TYPE_CHECKING:
    import asyncio

    from rucket.net.http.request_head import RequestHead
    from rucket.ports.asgi import Message, Scope
    from rucket.ports.duplex import ServingHandler

_SWITCHING = "HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: {}\r\n\r\n"


class UpgradableConnection(Connection):
    """A connection from another node or region, which supports the `UPGRADE` message.

    After an upgrade, the server still counts the connection, checks its timeouts and stops it at
    shutdown.
    """

    _handler: ServingHandler | None = None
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
    def check(self, now_s: float) -> None:
        if self._handler is None:
            super().check(now_s)
        else:
            self._handler.check(now_s)

    @override
    async def _send(self, message: Message) -> None:
        if message["type"] != UPGRADE:
            await super()._send(message)
            return
        # A client must wait for the response before it uses the new protocol.
        if self._keeps_alive and not (self._is_disconnected or self._pending):
            self._transport.write(_SWITCHING.format(message["protocol"]).encode())
            self._set_reading(enabled=True)
            self._handler = message["handler"]
            DuplexProtocol(self._transport, message["handler"], lambda: self.connection_lost(None))
            while not self._is_disconnected:
                await self._wait_for_input()
        raise ClientGoneError("the upgraded connection has ended")


class UpgradableServer(HttpServer):
    """An HTTP server whose application may send the `UPGRADE` message."""

    connection_type = UpgradableConnection
