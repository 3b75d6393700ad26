"""An HTTP/1.1 connection, which handles requests and responses sequentially.

::

    WAITING ── headers complete ──> RESPONDING ── response sent, body read ──> WAITING
       │ rejected or malformed          │ last response, or body left unread
       └──────────> ENDING <────────────┘

In ENDING, incoming data is discarded for a while, so that the client can still read its response.
The socket is read only while the next headers or more body data are needed. Pipelined requests wait
in `_pending`, which is bounded. Source: RFC 9112 §9.

A GET or HEAD that arrives alone and in one piece is first offered to the `ImmediateResponder`. If
that sends the response, the connection stays in WAITING and its task does not wake up. While the
responder waits for a read barrier or the disk, the request stays in `_pending`. If anything wakes
the task in the meantime, such as a pipelined request, the task takes the request over.
"""

from __future__ import annotations

import asyncio
import logging
from http import HTTPStatus
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final, Protocol, cast

import msgspec

from rucket.model.encoding.percent_escapes import unescape
from rucket.net.http.chunk_framing import MalformedBodyError
from rucket.net.http.forwarding_headers import apply_forwarding_headers
from rucket.net.http.request_body import (
    BufferedBody,
    ChunkedBody,
    IncomingBody,
    NoIncomingBody,
    SizedBody,
)
from rucket.net.http.request_head import MalformedRequestError, RequestHead, RequestHeadParser
from rucket.net.http.response_head import (
    CLOSE,
    CONTINUE,
    KEEP_ALIVE,
    OPEN_HEAD,
    OPEN_HEAD_FILLER,
    render_response_head,
)
from rucket.net.http.socket_buffer import BoundedBuffer, excess_bytes
from rucket.net.http.unread_input import has_unread_input
from rucket.net.sockets.client_transports import close_transport, release_protocol
from rucket.ports.asgi import (
    CIPHER_SUITE,
    ENDED_BARRIER,
    FALLBACK,
    IS_OVER_CONNECTION_LIMIT,
    KEEP_HEAD_OPEN,
    SOCKET_BUFFER,
    TLS_VERSION,
    USE_SMALL_BUFFERS,
    ClientGoneError,
    Fallback,
    Peer,
    WaitingRead,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.encoding.client_address import Network
    from rucket.net.http.limits import HttpLimits
    from rucket.net.http.proxied_client import ProxyHeaderResult
    from rucket.net.http.proxy_header import ClientTls
    from rucket.net.http.request_body import BufferBudget
    from rucket.net.http.response_head import DateHeader
    from rucket.ports.asgi import Application, HeaderPairs, ImmediateResponder, Message, Scope

LINGER_S: Final = 2.0
"""How long a closing connection keeps reading and discarding data."""

PARTIAL_BUFFER_S: Final = 0.2
"""The approximate time after which a partially filled body buffer is passed to the application."""

TLS_HANDSHAKE: Final = 0x16
"""The first byte that a TLS client sends (RFC 8446 §5.1). No HTTP request starts with it."""

_TLS_TO_HTTP = (
    "This port serves plain HTTP, but the client sent TLS: use http://, or configure TLS."
)
_READ_BYTES = 64 * 1024
_DEFERRALS_MAX = 3
"""How many checks leave an expired connection open because its input has not been processed. The
limit keeps a client from holding a connection with input that never becomes a request.
"""
_JOINED_BODY_BYTES_MAX = 16 * 1024
"""A body of up to this size is copied into the same buffer as its headers, which is cheaper than
writing two buffers.
"""
_IMMEDIATE_HEAD_BYTES_MAX = 8 * 1024
_READ_METHODS = (b"GET ", b"HEAD ")
_SPACE, _DELETE = 0x20, 0x7F
_HEAD_END = b"\r\n\r\n"
_HEAD_END_BYTES = len(_HEAD_END)
_NEVER_S = float("inf")
_WITHOUT_BODY = frozenset({HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED})
_NO_BODY = NoIncomingBody()
_ASGI_VERSIONS = MappingProxyType({"version": "3.0", "spec_version": "2.4"})

_logger = logging.getLogger(__name__)


class ConnectionOwner(Protocol):
    """The server that owns connections. It holds their shared state and tracks their lifetime."""

    application: Application
    render_refusal: Callable[[MalformedRequestError], tuple[HeaderPairs, bytes]]
    limits: HttpLimits
    buffer_budget: BufferBudget
    date: DateHeader
    immediate_responder: ImmediateResponder | None

    def opened(self, connection: Connection) -> bool:
        """Registers a connection that has just been accepted or has completed its handshake.

        Returns whether to keep it.
        """
        ...

    def closed(self, connection: Connection) -> None:
        """Unregisters a closed connection."""
        ...

    def is_over_limit(self, connection: Connection) -> bool:
        """Whether this connection exceeds the connection limit."""
        ...

    def report_wrong_protocol(self, reason: str, host: str) -> None:
        """Reports a client that uses the wrong protocol, such as TLS on a plain HTTP port."""
        ...


class Connection(asyncio.BufferedProtocol):
    """Serves a client connection.

    Attributes:
        refusal: if set, the connection sends this error and closes without reading a request. Set
            it before the transport is connected.
    """

    # The buffer is consumed immediately after each read, so all connections can share it.
    _shared = bytearray(_READ_BYTES)
    _shared_view = memoryview(_shared)

    def __init__(self, owner: ConnectionOwner) -> None:
        self._owner = owner
        self.refusal: MalformedRequestError | None = None
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport
        self._task: asyncio.Task[None]
        self._parser = RequestHeadParser()
        self._pending = bytearray()
        self._searched_bytes = 0
        self._body: IncomingBody = _NO_BODY
        self._head: RequestHead | None = None
        self._parsed_head: RequestHead | None = None  # of the request at the start of `_pending`
        self._fallback: Fallback | None = None  # of the same request
        self._waiting_read: WaitingRead | None = None  # of the same request
        self._ended_barrier: WaitingRead | None = None  # of the same request
        self._peer: Peer | None = None
        self._read_waiter: asyncio.Future[None] | None = None  # resolved when data arrives
        self._write_waiter: asyncio.Future[None] | None = None  # resolved when writing can resume
        self._client: tuple[str, int] | None = None
        self._scheme = "http"
        self._tls_version = ""
        self._cipher_suite = ""
        self._client_tls: ClientTls | None = None  # from the PROXY header
        self._proxies: Sequence[Network] = ()  # empty unless forwarding headers are trusted
        self._is_reading = True
        self._is_writable = True
        self._is_disconnected = False
        self._is_at_eof = False
        self._is_closing = False
        self._keeps_alive = True
        self._must_send_continue = False
        self._is_body_consumed = False
        self._response: _Response | None = None
        self._deadline_s = _NEVER_S
        self._deferral_count = 0
        self._is_lingering = False
        self._is_stall_overdue = False
        self._partial_since_s = _NEVER_S
        self._stalled_since_s = _NEVER_S
        self._unsent_bytes = 0
        self._bounded_buffer: BoundedBuffer | None = None

    # --- event loop callbacks

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Starts serving a client that has connected and completed any handshake."""
        self._transport = cast("asyncio.Transport", transport)  # uvloop does not subclass it
        peer = transport.get_extra_info("peername")
        if self._client is None and isinstance(peer, tuple):
            self._client = (peer[0].removeprefix("::ffff:"), peer[1])  # from a dual-stack socket
        if transport.get_extra_info("sslcontext") is not None:
            self._scheme = "https"
            tls = transport.get_extra_info("ssl_object")
            self._tls_version = tls.version() or ""
            self._cipher_suite = (tls.cipher() or ("",))[0]
        if not self._owner.opened(self):
            self._is_disconnected = True
            self._transport.abort()
            return
        if self.refusal is not None:
            self._refuse(self.refusal)
            return
        self._task = self._loop.create_task(self._serve())

    def connection_lost(self, exc: Exception | None) -> None:
        """Unregisters the connection and wakes any waiting task."""
        del exc
        self._is_disconnected = True
        if self._scheme == "https":
            release_protocol(self._transport)
        self._owner.closed(self)
        self._wake()
        _resolve(self._write_waiter)

    def get_buffer(self, sizehint: int) -> memoryview:
        """Returns the buffer for the next read."""
        del sizehint
        if self._body is _NO_BODY or (body := self._body_to_fill()) is None:
            return self._shared_view
        return body.space()

    def buffer_updated(self, nbytes: int) -> None:
        """Handles `nbytes` new bytes in the buffer from `get_buffer`."""
        if self._body is not _NO_BODY and (body := self._body_to_fill()) is not None:
            self._pending += body.advance(nbytes)
            if body.is_ready or self._pending:
                self._stop_reading_body()
                self._wake()
            return
        if self._is_closing:
            return
        if self._shared.startswith(_READ_METHODS) and self._respond_immediately(nbytes):
            return
        self._pending += self._shared_view[:nbytes]
        if len(self._pending) > self._owner.limits.head_size_bytes_max + _READ_BYTES:
            self._set_reading(enabled=False)
        self._wake()

    def _respond_immediately(self, size_bytes: int) -> bool:
        """Offers the shared buffer to the `ImmediateResponder`. Returns whether it was accepted."""
        owner = self._owner
        responder, limits = owner.immediate_responder, owner.limits
        if (
            responder is None
            or self._head is not None
            or self._pending
            or not (self._keeps_alive and self._is_writable)
            or not _HEAD_END_BYTES <= size_bytes <= _IMMEDIATE_HEAD_BYTES_MAX
            or size_bytes > limits.head_size_bytes_max
        ):
            return False
        data = self._shared_view[:size_bytes].tobytes()
        if data.find(_HEAD_END) != size_bytes - _HEAD_END_BYTES:
            return False
        try:
            head = self._parser.parse(data)
        except MalformedRequestError:
            return False  # The task parses the request again, and refuses it.
        if head.has_body or not head.keeps_alive or head.is_http_1_0 or owner.is_over_limit(self):
            self._parsed_head = head
            return False
        outcome = responder.respond(
            head.method,
            head.target,
            head.headers,
            self._peer or self._peer_of(head),
            owner.date.line,
            self._transport.write,
        )
        if outcome is None:
            self._deadline_s = self._loop.time() + limits.head_timeout_s
            return True
        self._parsed_head = head
        if isinstance(outcome, Fallback):
            self._fallback = outcome
            return False
        self._pending += data
        self._waiting_read, outcome.on_ready = outcome, self._respond_after_wait
        self._deadline_s = _NEVER_S  # The headers have arrived in time.
        return True

    def _respond_after_wait(self, read: WaitingRead) -> None:
        if read is not self._waiting_read:
            return  # The task has taken the request over.
        self._waiting_read = None
        if self._keeps_alive and not self._transport.is_closing():
            try:
                outcome = read.respond(self._owner.date.line, self._transport.write)
            except Exception:  # The other reads of the barrier still need their responses.
                _logger.exception("closing a connection after an unexpected error")
                self._transport.abort()
                return
            if outcome is None:
                self._pending.clear()
                self._parsed_head = None
                self._deadline_s = self._loop.time() + self._owner.limits.head_timeout_s
                return
            if not isinstance(outcome, Fallback):
                self._waiting_read, outcome.on_ready = outcome, self._respond_after_wait
                return
            self._fallback = outcome
        self._ended_barrier = read
        self._wake()

    def _peer_of(self, head: RequestHead) -> Peer:
        scope = self._scope(head)
        client = scope["client"]
        remote = f"{client[0]}:{client[1]}" if client else ""
        peer = Peer(remote, scope["scheme"], scope[TLS_VERSION], scope[CIPHER_SUITE])
        if not self._proxies:  # A proxy's connection carries the requests of many clients.
            self._peer = peer
        return peer

    def _body_to_fill(self) -> BufferedBody | None:
        """Returns the current request body if incoming bytes can go directly into its buffer."""
        body = self._body
        if isinstance(body, BufferedBody) and not body.is_ready and not self._pending:
            return body
        return None

    def eof_received(self) -> bool:
        """Handles a half-close. The client may still be waiting for its response."""
        self._is_at_eof = True
        self._wake()
        return self._scheme == "http" and not self._is_closing

    def pause_writing(self) -> None:
        """Applies backpressure when the client reads more slowly than the server writes."""
        self._is_writable = False

    def resume_writing(self) -> None:
        """Resumes sending after the write buffer has drained."""
        self._is_writable = True
        _resolve(self._write_waiter)

    # --- server callbacks

    def set_proxy_header(self, result: ProxyHeaderResult, proxies: Sequence[Network]) -> None:
        """Stores the client details and any bytes read before the transport was created."""
        self._client = result.client
        self._client_tls = result.tls
        self._proxies = proxies if result.is_from_proxy else ()
        self._pending += result.consumed

    @property
    def has_transport(self) -> bool:
        """Whether the connection has completed its handshake."""
        return hasattr(self, "_transport")

    def stop(self) -> None:
        """Closes the connection after the current request, or immediately if it is idle."""
        self._keeps_alive = False
        if self._head is None and not self._pending and not self._has_unprocessed_input():
            close_transport(self._transport)

    def abort(self) -> None:
        """Closes the connection immediately."""
        self._transport.abort()

    def check(self, now_s: float) -> None:
        """Checks the connection's timeouts and handles any that have expired.

        The event loop runs its timers before it polls the sockets. After a delay of the loop, a
        timeout can therefore seem to have expired although the client acted in time.
        """
        if now_s >= self._deadline_s:
            self._expire(now_s)
        else:
            self._deferral_count = 0
        if self._write_waiter is not None:
            unsent_bytes = self._transport.get_write_buffer_size()
            if unsent_bytes != self._unsent_bytes:
                self._unsent_bytes, self._stalled_since_s = unsent_bytes, now_s
                self._is_stall_overdue = False
            elif self._is_stall_overdue:  # The loop has tried to write since the previous check.
                self._transport.abort()
            elif now_s - self._stalled_since_s > self._owner.limits.send_timeout_s:
                self._is_stall_overdue = True
        if self._read_waiter is not None and self._body.has_data:
            if self._partial_since_s == _NEVER_S:
                self._partial_since_s = now_s
            elif now_s - self._partial_since_s >= PARTIAL_BUFFER_S:
                self._wake()

    def _expire(self, now_s: float) -> None:
        if self._is_lingering and self._transport.get_write_buffer_size():
            self._close_transport(now_s)  # The client is still reading the last response.
        elif self._is_closing:
            self._transport.abort()
        elif self._deferral_count < _DEFERRALS_MAX and self._has_unprocessed_input():
            self._deferral_count += 1
        else:
            self._close_transport(now_s)

    def _has_unprocessed_input(self) -> bool:
        """Whether input is waiting in the socket, or has woken a task that has not run yet."""
        if self._read_waiter is not None and self._read_waiter.done():
            return True
        sock = self._transport.get_extra_info("socket")
        return sock is not None and has_unread_input(sock.fileno())

    # --- requests

    async def _serve(self) -> None:
        try:
            while self._keeps_alive:
                data = await self._next_head()
                if data is None:
                    break
                head, self._parsed_head = self._parsed_head, None
                await self._handle_request(head or self._parser.parse(data))
                del head  # An idle connection must not retain the headers.
        except MalformedRequestError as error:
            self._refuse(error)
        except Exception as error:
            is_client_gone = isinstance(error, ClientGoneError)
            if not is_client_gone and not (
                self._is_disconnected and isinstance(error, ConnectionError)
            ):
                _logger.exception("closing a connection after an unexpected error")
            self._transport.abort()
        except asyncio.CancelledError:
            self._transport.abort()
            raise
        else:
            self._close_gracefully()
        finally:
            # Release the buffer of an interrupted body, which would otherwise stay charged to the
            # memory budget.
            self._body.discard()
            self._body = _NO_BODY
            self._parser.close()

    async def _next_head(self) -> bytes | None:
        """Reads the next request line and headers. Returns None if the client has disconnected."""
        timeout_s = self._owner.limits.head_timeout_s
        self._deadline_s = self._loop.time() + timeout_s
        has_started = False
        while not self._pending or (data := self._extract_head()) is None:
            if self._is_disconnected or self._is_at_eof:
                return None
            if self._pending and not has_started:
                has_started = True
                self._deadline_s = self._loop.time() + timeout_s
            await self._wait_for_input()
        self._deadline_s = _NEVER_S
        return data

    def _extract_head(self) -> bytes | None:
        pending = self._pending
        while pending.startswith(b"\r\n"):  # RFC 9112 §2.2
            del pending[:2]
        if not pending:
            return None
        searched_bytes = self._searched_bytes
        end = pending.find(
            _HEAD_END, max(0, searched_bytes - _HEAD_END_BYTES) if searched_bytes else 0
        )
        size_bytes = len(pending) if end < 0 else end + _HEAD_END_BYTES
        if size_bytes > self._owner.limits.head_size_bytes_max:
            raise MalformedRequestError(
                HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE, "The request headers are too large."
            )
        if end < 0:
            if pending[0] == TLS_HANDSHAKE:
                self._owner.report_wrong_protocol(
                    _TLS_TO_HTTP, self._client[0] if self._client else ""
                )
                raise MalformedRequestError(HTTPStatus.BAD_REQUEST, _TLS_TO_HTTP)
            if not _SPACE < pending[0] < _DELETE and pending != b"\r":
                raise MalformedRequestError(
                    HTTPStatus.BAD_REQUEST, "The request is not valid HTTP."
                )
            if pending.find(b"\n\n", max(0, self._searched_bytes - 1)) >= 0:
                raise MalformedRequestError(
                    HTTPStatus.BAD_REQUEST, "Request header lines must end in CR LF."
                )
            self._searched_bytes = size_bytes
            return None
        self._searched_bytes = 0
        data = bytes(pending[:size_bytes])
        del pending[:size_bytes]
        return data

    async def _handle_request(self, head: RequestHead) -> None:
        self._head = head
        self._keeps_alive = self._keeps_alive and head.keeps_alive
        self._must_send_continue = head.awaits_continue
        self._is_body_consumed = False
        self._response = response = _Response(head.method == "HEAD")
        scope = self._scope(head)
        if head.has_body:
            scope[USE_SMALL_BUFFERS] = self._begin_body(head).use_small_buffers
            scope[SOCKET_BUFFER] = self
        if self._owner.immediate_responder is not None:
            scope[FALLBACK], self._fallback = self._fallback or Fallback.CONNECTION, None
            scope[ENDED_BARRIER] = self._ended_barrier
            self._waiting_read = self._ended_barrier = None
        await self._owner.application(scope, self._receive, self._send)
        if not response.is_complete:
            if (
                self._is_disconnected
            ):  # the application stopped because `send` reported the disconnect
                raise ClientGoneError("the client has disconnected")
            raise RuntimeError("the application returned without completing the response")
        self._head = None
        self._response = None
        if head.has_body:
            if not self._body.has_ended:
                self._keeps_alive = False
            self._body.discard()
            self._body = _NO_BODY
        if self._keeps_alive and not self._is_reading:
            self._set_reading(enabled=True)

    def _scope(self, head: RequestHead) -> Scope:
        path, _, query = head.target.partition(b"?")
        scope: Scope = {
            "type": "http",
            "asgi": _ASGI_VERSIONS,
            "http_version": head.http_version,
            "method": head.method,
            "scheme": self._scheme,
            "path": (unescape(path) if b"%" in path else path).decode(errors="replace"),
            "raw_path": path,
            "root_path": "",
            "query_string": query,
            "headers": head.headers,
            "client": self._client,
            CIPHER_SUITE: self._cipher_suite,
            IS_OVER_CONNECTION_LIMIT: self._owner.is_over_limit(self),
            KEEP_HEAD_OPEN: self._keep_head_open,
            TLS_VERSION: self._tls_version,
        }
        if (tls := self._client_tls) is not None:
            scope["scheme"] = "https"
            scope[TLS_VERSION], scope[CIPHER_SUITE] = tls.version, tls.cipher_suite
        if self._proxies:
            apply_forwarding_headers(scope, self._proxies)
        return scope

    # --- the body

    def _begin_body(self, head: RequestHead) -> BufferedBody:
        body: BufferedBody
        if head.is_chunked:
            self._body = body = ChunkedBody(self._owner.buffer_budget)
            if head.is_http_1_0:  # An HTTP/1.0 proxy may see other boundaries. RFC 9112 §6.1.
                self._keeps_alive = False
        else:
            self._body = body = SizedBody(head.content_length, self._owner.buffer_budget)
            self._body.feed(self._pending)
        # Do not read the body until the application requests it.
        self._stop_reading_body()
        return body

    def excess_buffer_bytes(self) -> int:
        """See `SocketBuffer.excess_buffer_bytes`."""
        if self._transport.is_closing():
            return 0
        return excess_bytes(self._transport.get_extra_info("socket"))

    def set_buffer_bound(self, *, is_bounded: bool) -> None:
        """See `SocketBuffer.set_buffer_bound`."""
        bounded, self._bounded_buffer = self._bounded_buffer, None
        if self._transport.is_closing():  # Another connection may reuse the descriptor.
            return
        try:
            if is_bounded:
                sock = self._transport.get_extra_info("socket")
                self._bounded_buffer = bounded or BoundedBuffer(sock)
            elif bounded is not None:
                bounded.restore()
        except OSError:
            self._keeps_alive = False  # A new connection has a buffer that can grow again.

    def _stop_reading_body(self) -> None:
        if not self._body.has_ended:
            self._set_reading(enabled=False)

    async def _receive(self) -> Message:
        if self._is_body_consumed:
            while not (self._is_disconnected or self._is_at_eof):
                await self._wait_for_input()
            return {"type": "http.disconnect"}
        body = self._body
        self._partial_since_s = _NEVER_S
        try:
            body.feed(self._pending)
            while not body.is_ready:
                if body.has_data and self._loop.time() - self._partial_since_s >= PARTIAL_BUFFER_S:
                    break
                if self._pending:  # Other clients are served between the steps of tiny chunks.
                    self._loop.call_soon(self._wake)
                elif self._is_disconnected or self._is_at_eof:
                    return self._abort_body()
                else:
                    self._send_continue()
                    self._set_reading(enabled=True)
                await self._wait_for_input()
                body.feed(self._pending)
        except MalformedBodyError:
            return self._abort_body()
        data = body.take()
        self._is_body_consumed = body.has_ended
        return {"type": "http.request", "body": data, "more_body": not body.has_ended}

    def _send_continue(self) -> None:
        if self._must_send_continue:
            self._must_send_continue = False
            if not self._body.has_data:
                self._transport.write(CONTINUE)

    def _abort_body(self) -> Message:
        self._is_body_consumed = True
        self._keeps_alive = False
        return {"type": "http.disconnect"}

    # --- the response

    async def _send(self, message: Message) -> None:
        response = self._response
        assert response is not None, "a response must be sent before the application returns"
        if self._is_disconnected:
            response.is_complete = True
            raise ClientGoneError("the client has disconnected")
        if message["type"] == "http.response.start":
            response.begin(message["status"], list(message["headers"]))
            if "body" not in message:
                return
        body: bytes = message.get("body", b"")
        head = b"" if response.is_head_sent else self._response_head(response)
        response.count(len(body), more=message.get("more_body", False))
        if head and len(body) <= _JOINED_BODY_BYTES_MAX:
            self._transport.write(head + body)
        elif head:
            self._transport.writelines([head, body])
        elif body:
            self._transport.write(body)
        if not self._is_writable:
            await self._drain()

    def _keep_head_open(self) -> bool:
        """See `KEEP_HEAD_OPEN`."""
        response = self._response
        assert response is not None, "a request must be in progress"
        if self._is_disconnected:
            return False
        self._send_continue()  # 100 Continue cannot follow the status line
        self._transport.write(OPEN_HEAD_FILLER if response.is_head_open else OPEN_HEAD)
        response.is_head_open = True
        return True

    def _response_head(self, response: _Response) -> bytes:
        assert self._head is not None
        headers = response.headers
        if CLOSE in headers:
            self._keeps_alive = False
        elif not self._keeps_alive:
            headers.append(CLOSE)
        elif self._head.is_http_1_0:
            headers.append(KEEP_ALIVE)
        response.is_head_sent = True
        self._must_send_continue = False
        head = render_response_head(response.status, headers, self._owner.date.line)
        return head[head.index(b"\r\n") :] if response.is_head_open else head

    async def _drain(self) -> None:
        self._write_waiter = self._loop.create_future()
        self._unsent_bytes, self._stalled_since_s = -1, self._loop.time()
        try:
            await self._write_waiter
        finally:
            self._write_waiter = None
        if self._is_disconnected:
            raise ClientGoneError("the client has disconnected")

    # --- closing

    def _refuse(self, error: MalformedRequestError) -> None:
        """Sends an error response for a malformed request and closes the connection."""
        headers, body = self._owner.render_refusal(error)
        headers += [(b"content-length", b"%d" % len(body)), CLOSE]
        head = render_response_head(error.status, headers, self._owner.date.line)
        if not self._is_disconnected:
            self._transport.writelines([head, body])
        self._close_gracefully()

    def _close_gracefully(self) -> None:
        """Closes the connection gracefully.

        Closing with unread input would reset the connection, and the client could lose its
        response.
        """
        if self._is_disconnected:
            return
        self._is_closing = True
        self._body.discard()
        self._body = _NO_BODY
        self._pending.clear()
        if self._is_at_eof or not self._transport.can_write_eof():
            self._close_transport(self._loop.time())
            return
        self._transport.write_eof()
        self._is_lingering = True
        self._deadline_s = self._loop.time() + LINGER_S
        self._set_reading(enabled=True)

    def _close_transport(self, now_s: float) -> None:
        """Closes the transport, which first waits without a limit for unsent data to be read."""
        self._is_closing, self._is_lingering = True, False
        self._deadline_s = now_s + self._owner.limits.send_timeout_s
        close_transport(self._transport)

    # --- waiting

    def _set_reading(self, *, enabled: bool) -> None:
        if enabled == self._is_reading or self._is_disconnected:
            return
        self._is_reading = enabled
        if enabled:
            self._transport.resume_reading()
        else:
            self._transport.pause_reading()

    async def _wait_for_input(self) -> None:
        self._read_waiter = self._loop.create_future()
        try:
            await self._read_waiter
        finally:
            self._read_waiter = None

    def _wake(self) -> None:
        self._waiting_read = None
        _resolve(self._read_waiter)


class _Response(msgspec.Struct, gc=False):
    """Tracks the progress of a response and checks that its body matches its Content-Length.

    This class is a `msgspec.Struct` for speed, because every request creates an instance.
    """

    _is_head: bool
    _left_bytes: int = 0
    _is_unsized: bool = False
    headers: HeaderPairs = []
    is_complete: bool = False
    is_head_open: bool = False
    is_head_sent: bool = False
    status: int = 0

    def begin(self, status: int, headers: HeaderPairs) -> None:
        """Stores the status and headers. Raises RuntimeError if the body has no framing.

        Without Content-Length, the application must either encode the body in chunks itself or
        close the connection.
        """
        self.status, self.headers = status, headers
        if self._is_head or status in _WITHOUT_BODY:
            return
        for name, value in reversed(headers):  # it is usually the last header
            if name == b"content-length":
                self._left_bytes = int(value)
                return
        self._is_unsized = CLOSE in headers or (b"transfer-encoding", b"chunked") in headers
        if not self._is_unsized:
            raise RuntimeError("the response has no content length")

    def count(self, size_bytes: int, *, more: bool) -> None:
        """Counts sent body bytes. Raises RuntimeError if the body is too long or too short."""
        self._left_bytes -= size_bytes
        if (self._left_bytes < 0 and not self._is_unsized) or (not more and self._left_bytes > 0):
            raise RuntimeError("the response body does not match its content length")
        self.is_complete = not more


def _resolve(future: asyncio.Future[Any] | None) -> None:
    if future is not None and not future.done():
        future.set_result(None)
