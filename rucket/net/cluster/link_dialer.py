"""Opens blob links over TLS."""

from __future__ import annotations

import asyncio
import socket
from typing import TYPE_CHECKING, cast, override

from rucket.model.errors import DeviceError
from rucket.model.handled_errors import release_frames
from rucket.model.messages.link_messages import LINK_PATH, PROTOCOL
from rucket.model.messages.replica_messages import MalformedMessageError
from rucket.net.cluster.link_upgrade import (
    HANDSHAKE_S_MAX,
    encode_request,
    parse_response,
)
from rucket.net.elastic_threads import ElasticThreads
from rucket.net.sockets.client_transports import open_transport
from rucket.net.sockets.duplex_protocol import DuplexProtocol
from rucket.ports.duplex import Dialer

if TYPE_CHECKING:
    from collections.abc import Callable
    from concurrent.futures import Future

    from rucket.net.clients.http_client import HttpClient
    from rucket.net.cluster.link_loops import LinkLoop, MainLoop
    from rucket.ports.duplex import DuplexHandler


class TlsDialer(Dialer):
    """Opens blob links, using an HTTP client's address and TLS context."""

    def __init__(self, loop: LinkLoop | MainLoop, client: HttpClient) -> None:
        self._loop = loop
        self._client = client
        self._threads = ElasticThreads(1, "dial")

    @override
    def post(self, work: Callable[[], None]) -> None:
        self._loop.post(work)

    @override
    def dial(self, handler: DuplexHandler, on_failure: Callable[[Exception], None]) -> None:
        self._loop.spawn(self._dial(handler, on_failure))

    async def _dial(self, handler: DuplexHandler, failed: Callable[[Exception], None]) -> None:
        try:
            await self._connect(handler)
        except MalformedMessageError as error:
            failed(DeviceError(f"unexpected response to the protocol upgrade: {error}"))
            release_frames(error)
        except (OSError, RuntimeError) as error:  # RuntimeError: no thread could be started
            failed(error)
            release_frames(error)

    async def _connect(self, handler: DuplexHandler) -> None:
        """Passes a new connection to the handler, which is then responsible for its errors."""
        client = self._client
        sock = await self._open(client.open_socket, socket.socket.close)  # Name resolution blocks.
        upgrade = _Upgrade(client.host_header, handler)
        try:
            async with asyncio.timeout(HANDSHAKE_S_MAX):
                await open_transport(lambda: upgrade, sock, client.tls, client.server_name)
                error = await upgrade.outcome
        except (OSError, RuntimeError) as raised:
            error = raised
        finally:
            upgrade.abandon()
        if error is not None and not upgrade.has_switched:
            raise error

    async def _open[T](self, connect: Callable[[], T], close: Callable[[T], None]) -> T:
        """Connects in a thread. A connection that arrives after a cancellation is closed."""

        def close_unused(done: Future[T]) -> None:
            if not done.cancelled() and done.exception() is None:
                close(done.result())

        pending = self._threads.submit(connect)
        try:
            return await asyncio.wrap_future(pending)
        except asyncio.CancelledError:
            pending.add_done_callback(close_unused)
            raise


class _Upgrade(asyncio.Protocol):
    """Requests an HTTP upgrade to the blob link protocol.

    If the server accepts, the transport is passed to the handler.
    """

    def __init__(self, host: str, handler: DuplexHandler) -> None:
        self.outcome: asyncio.Future[Exception | None] = asyncio.get_running_loop().create_future()
        self.has_switched = False
        self._host = host
        self._handler = handler
        self._transport: asyncio.Transport | None = None
        self._response = b""

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        headers = f"connection: upgrade\r\nupgrade: {PROTOCOL}\r\n\r\n".encode()
        self._transport.write(encode_request(LINK_PATH, self._host, headers))

    @override
    def data_received(self, data: bytes) -> None:
        assert self._transport is not None, "the connection must be open"
        if self.outcome.done():
            return
        self._response += data
        try:
            response = parse_response(self._response)
        except MalformedMessageError as error:
            self.outcome.set_result(error)
            return
        if response is None:
            return
        if not response.is_accepted:
            status_line = response.status_line[:100].decode(errors="replace")
            self.outcome.set_result(MalformedMessageError(status_line))
            return
        self.has_switched = True
        self.outcome.set_result(None)
        DuplexProtocol(self._transport, self._handler)
        if response.rest:
            self._handler.received(memoryview(response.rest))

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        if not self.outcome.done():
            self.outcome.set_result(exc or ConnectionResetError("the node closed the connection"))

    def abandon(self) -> None:
        """Closes the connection unless it has already been upgraded to a blob link."""
        self.outcome.cancel()
        if self._transport is not None and not self.has_switched:
            self._transport.abort()
