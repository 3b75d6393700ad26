"""Opens blob links over TLS.

A single thread per process serves the links that worker threads use. The maintenance process has
further threads for bulk connections. Streamed reads have separate links on the main event loop, so
their data never changes threads.
"""

from __future__ import annotations

import asyncio
import threading
from contextlib import suppress
from contextvars import Context
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, cast

import uvloop
from typing_extensions import override

from rucket.model.errors import DeviceError
from rucket.model.messages.link_messages import LINK_PATH, PROTOCOL
from rucket.net.elastic_threads import ElasticThreads
from rucket.net.sockets.client_transports import open_transport
from rucket.net.sockets.duplex_protocol import DuplexProtocol
from rucket.ports.duplex import Dialer

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable, Coroutine
    from concurrent.futures import Future

    from rucket.net.clients.http_client import HttpClient
    from rucket.ports.duplex import DuplexHandler

HANDSHAKE_S_MAX: Final = 30.0
"""A handshake that is abandoned must be repeated, which makes a busy peer busier. A peer that has
really stopped is found much earlier (`rucket.model.algorithms.liveness`).
"""

_RESPONSE_SIZE_BYTES_MAX: Final = 8192
_SWITCHING: Final = b"HTTP/1.1 %d " % HTTPStatus.SWITCHING_PROTOCOLS


class LinkLoop:
    """An event loop on its own thread, which starts on first use.

    The process's main loop is not used, because it may block while it waits for a thread that is
    waiting for a peer.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_closed = False

    def post(self, work: Callable[[], None]) -> None:
        """See `Dialer.post`. After `close`, the work runs in the caller's thread."""
        with self._lock:
            if self._is_closed:
                work()
                return
            if self._loop is None:
                loop = uvloop.new_event_loop()
                self._thread = threading.Thread(target=loop.run_forever, name="links", daemon=True)
                self._thread.start()
                self._loop = loop
            self._loop.call_soon_threadsafe(work)

    def spawn(self, coroutine: Coroutine[None, None, None]) -> None:
        """Starts a task. Must be called on the loop's thread."""
        task = asyncio.get_running_loop().create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def close(self) -> None:
        """Runs the posted work and stops the thread. All links must be closed first."""
        with self._lock:
            loop, thread, self._thread = self._loop, self._thread, None
            self._is_closed = self._is_closed or loop is None
        if loop is not None and thread is not None:
            asyncio.run_coroutine_threadsafe(self._drain(), loop).result()
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()

    async def _drain(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        with self._lock:
            self._is_closed = True
        await asyncio.sleep(0)


class MainLoop:
    """The event loop that serves requests. It must be running when the first link is opened."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    def post(self, work: Callable[[], None]) -> None:
        """See `Dialer.post`. Does nothing if no link was ever opened or the loop is closed."""
        if self._loop is not None:
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(work)

    def spawn(self, coroutine: Coroutine[None, None, None]) -> None:
        """Starts a task that is independent of the current request."""
        self._loop = asyncio.get_running_loop()
        task = self._loop.create_task(coroutine, context=Context())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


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
        client = self._client
        upgrade = _Upgrade(client.host_header, handler)
        try:
            socket_future = self._threads.submit(client.open_socket)  # Name resolution blocks.
            try:
                sock = await asyncio.wrap_future(socket_future)
            except asyncio.CancelledError:
                socket_future.add_done_callback(_close_unused)
                raise
            async with asyncio.timeout(HANDSHAKE_S_MAX):
                await open_transport(lambda: upgrade, sock, client.tls, client.server_name)
                error = await upgrade.outcome
        except (OSError, RuntimeError) as raised:  # RuntimeError: no thread could be started
            error = raised
        finally:
            upgrade.abandon()
        if error is not None and not upgrade.has_switched:
            failed(error)


def _close_unused(socket_future: Future[socket.socket]) -> None:
    if not socket_future.cancelled() and socket_future.exception() is None:
        socket_future.result().close()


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
        self._transport.write(
            f"GET {LINK_PATH} HTTP/1.1\r\nhost: {self._host}\r\nconnection: upgrade\r\n"
            f"upgrade: {PROTOCOL}\r\n\r\n".encode()
        )

    @override
    def data_received(self, data: bytes) -> None:
        assert self._transport is not None, "the connection must be open"
        self._response += data
        head, end, rest = self._response.partition(b"\r\n\r\n")
        if self.outcome.done() or (not end and len(head) < _RESPONSE_SIZE_BYTES_MAX):
            return
        if not (end and head.startswith(_SWITCHING)):
            status_line = head.partition(b"\r\n")[0][:100].decode(errors="replace")
            self.outcome.set_result(
                DeviceError(f"unexpected response to the protocol upgrade: {status_line}")
            )
            return
        self.has_switched = True
        self.outcome.set_result(None)
        DuplexProtocol(self._transport, self._handler)
        if rest:
            self._handler.received(memoryview(rest))

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        if not self.outcome.done():
            self.outcome.set_result(exc or ConnectionResetError("the node closed the connection"))

    def abandon(self) -> None:
        """Closes the connection unless it has already been upgraded to a blob link."""
        self.outcome.cancel()
        if self._transport is not None and not self.has_switched:
            self._transport.abort()
