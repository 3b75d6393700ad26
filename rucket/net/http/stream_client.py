"""Implements the `HttpStreams` port on the event loop.

Bulk copies keep many requests in progress, and threads with `http.client` cost too much CPU time
for that. `HttpClient` still opens the sockets, so its rules for proxies and addresses apply.
"""

from __future__ import annotations

import asyncio
import ssl
from collections import deque
from typing import TYPE_CHECKING, Final, cast, override

import httptools

from rucket.net.sockets.client_transports import open_transport
from rucket.ports.http_peer import PeerLostError
from rucket.ports.http_streams import SilentPeerError, UntrustedPeerError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from rucket.net.clients.http_client import HttpClient
    from rucket.ports.http_peer import PeerRequest
    from rucket.ports.tasks import Promise, Tasks

_BUFFERED_BYTES_MAX: Final = 512 * 1024
_HEADER_BYTES_MAX: Final = 1024 * 1024
_FIRST_FINAL_STATUS: Final = 200


class StreamClient:
    """A pool of connections to one server. The client's timeout applies to each read and write."""

    def __init__(self, client: HttpClient, tasks: Tasks) -> None:
        self._client = client
        self._tasks = tasks
        self._idle: list[_Connection] = []
        self.host = client.host_header
        self._origin, headers = client.forwarding or ("", {})
        self._proxy_lines = [f"{name}: {value}" for name, value in headers.items()]

    async def send(
        self,
        request: PeerRequest,
        body: bytes | AsyncIterator[bytes],
        timeout_s: float | None = None,
    ) -> _Response:
        """See `HttpStreams.send`."""
        lines = [f"{request.method} {self._origin}{request.target} HTTP/1.1", *self._proxy_lines]
        lines += [f"{name}: {value}" for name, value in request.headers.items()]
        if request.method not in {"GET", "HEAD"}:
            lines.append(f"content-length: {request.size_bytes}")
        connection = await self._acquire()
        connection.timeout_s = timeout_s or self._client.timeout_s
        response = _Response(connection, self._idle, is_head=request.method == "HEAD")
        try:
            await response.start("\r\n".join([*lines, "", ""]).encode("latin-1"), body)
        except BaseException:
            response.close()
            raise
        return response

    def close(self) -> None:
        """Closes the idle connections."""
        while self._idle:
            self._idle.pop().transport.abort()

    async def _acquire(self) -> _Connection:
        while self._idle:
            connection = self._idle.pop()
            if connection.is_open:
                return connection
        client = self._client
        try:
            connection = await open_transport(
                lambda: _Connection(self._tasks, client.timeout_s),
                await self._tasks.run_blocking(client.open_socket),
                client.tls,
                client.server_name,
            )
        except OSError as error:
            if isinstance(error, ssl.SSLError) and error.errno == ssl.SSL_ERROR_SSL:
                raise UntrustedPeerError(str(error)) from error
            raise PeerLostError(str(error) or type(error).__name__) from error
        return connection


class _Connection(asyncio.Protocol):
    transport: asyncio.Transport

    def __init__(self, tasks: Tasks, timeout_s: float) -> None:
        self._tasks = tasks
        self.timeout_s = timeout_s
        self._waiter: Promise[None] | None = None
        self._failure = ""
        self.response: _Response | None = None
        self.is_writable = True

    @property
    def is_open(self) -> bool:
        return not self._failure and not self.transport.is_closing()

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    @override
    def data_received(self, data: bytes) -> None:
        if self.response is None or not self.response.feed(data):
            self._failure = "the response is not valid HTTP"
            self.transport.abort()
        self._wake()

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        if self.response is not None and exc is None and not self._failure:
            self.response.on_end_of_stream()
        self._failure = self._failure or str(exc or "") or "the connection was closed"
        self._wake()

    @override
    def pause_writing(self) -> None:
        self.is_writable = False

    @override
    def resume_writing(self) -> None:
        self.is_writable = True
        self._wake()

    def _wake(self) -> None:
        if self._waiter is not None:
            self._waiter.set_result(None)

    async def wait(self) -> None:
        """Waits for the next event. Raises `PeerLostError` if no event can follow."""
        if self._failure:
            raise PeerLostError(self._failure)
        self._waiter = self._tasks.promise()
        try:
            await self._tasks.within(self.timeout_s, self._waiter)
        except TimeoutError as error:
            raise SilentPeerError(f"no progress for {self.timeout_s:g} s") from error


class _Response:
    """Implements `StreamedResponse`, and receives the parser's callbacks."""

    def __init__(self, connection: _Connection, idle: list[_Connection], *, is_head: bool) -> None:
        self.status = 0
        self.headers: dict[str, str] = {}
        self._connection = connection
        self._idle = idle
        self._is_head = is_head
        self._parser = httptools.HttpResponseParser(self)
        self._chunks: deque[bytes] = deque()
        self._buffered_bytes = self._header_bytes = 0
        self._missing_bytes: int | None = None
        self._is_sent = self._is_complete = self._keeps_alive = self._is_paused = False
        connection.response = self

    async def start(self, head: bytes, body: bytes | AsyncIterator[bytes]) -> None:
        if isinstance(body, bytes):
            self._is_sent = await self._write(head + body)
        elif await self._write(head):
            async for chunk in body:
                if not await self._write(chunk):
                    break
            else:
                self._is_sent = True
        while not self.status:
            await self._connection.wait()

    async def _write(self, data: bytes) -> bool:
        """Returns False if the server has responded early or closed the connection."""
        connection = self._connection
        while not connection.is_writable and not self.status:
            await connection.wait()
        if self.status or not connection.is_open:
            return False
        connection.transport.write(data)
        return True

    async def read(self) -> bytes:
        while not self._chunks:
            if self._is_complete:
                return b""
            await self._connection.wait()
        chunk = self._chunks.popleft()
        self._buffered_bytes -= len(chunk)
        if self._is_paused and not self._chunks and self._connection.is_open:
            self._is_paused = False
            self._connection.transport.resume_reading()
        return chunk

    def close(self) -> None:
        connection = self._connection
        if connection.response is not self:
            return
        connection.response = None
        del self._parser  # The parser refers to this object, and the cycle would keep the buffers.
        if self._is_sent and self._is_complete and self._keeps_alive and not self._is_paused:
            self._idle.append(connection)
        else:
            connection.transport.abort()

    def feed(self, data: bytes) -> bool:
        """Parses received bytes, and returns whether they are valid."""
        if self._missing_bytes is not None:  # The parser would only copy the rest of the body.
            if len(data) > self._missing_bytes:
                return False
            self.on_body(data)
            self._is_complete = not self._missing_bytes
        else:
            try:
                self._parser.feed_data(data)
            except httptools.HttpParserError, httptools.HttpParserUpgrade:
                return False
        if not self.status:
            self._header_bytes += len(data)
        if self._buffered_bytes > _BUFFERED_BYTES_MAX and not self._is_paused:
            self._is_paused = True
            self._connection.transport.pause_reading()
        return self._header_bytes <= _HEADER_BYTES_MAX

    def on_message_begin(self) -> None:
        if self.status:
            raise ValueError("the server sent a second response")
        self.headers = {}

    def on_header(self, raw_name: bytes, raw_value: bytes) -> None:
        if self.status:
            return  # This is a trailer.
        name, value = raw_name.lower().decode("latin-1"), raw_value.strip().decode("latin-1")
        self.headers[name] = f"{self.headers[name]},{value}" if name in self.headers else value

    def on_headers_complete(self) -> None:
        if (status := self._parser.get_status_code()) >= _FIRST_FINAL_STATUS:
            self.status = status
            self._keeps_alive = self._parser.should_keep_alive()
            self._is_complete = self._is_head
            if "content-length" in self.headers:
                self._missing_bytes = 0 if self._is_head else int(self.headers["content-length"])

    def on_body(self, chunk: bytes) -> None:
        if chunk:
            self._chunks.append(chunk)
            self._buffered_bytes += len(chunk)
            if self._missing_bytes is not None:
                self._missing_bytes -= len(chunk)

    def on_message_complete(self) -> None:
        self._is_complete = bool(self.status)

    def on_end_of_stream(self) -> None:
        if self.headers.keys().isdisjoint(("content-length", "transfer-encoding")):
            self.on_message_complete()
