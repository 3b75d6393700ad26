"""An HTTP/1.1 connection for greenlets, which streams bodies and names each kind of failure.

General-purpose clients silently repeat a request if a connection closes, which hides lost
responses. They also need several times as much CPU time. llhttp parses the responses.
"""

from __future__ import annotations

import select
import time
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import gevent
import httptools
from gevent import monkey, socket

from loadtests.contents import PIECE_BYTES_MAX
from loadtests.generator.routes import addresses_of
from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.clients.outbound_proxy import connect_through, proxy_for, proxy_headers
from rucket_platform.clients.retries import Cause, classify

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

TIMEOUT = "Timeout"
_RECEIVE_BYTES = 256 * 1024
_BUFFERED_BYTES_MAX = 16 * 1024 * 1024
_COALESCED_BYTES_MAX = 64 * 1024
_BUFFER = memoryview(bytearray(_RECEIVE_BYTES))
"""Shared by all connections, because no greenlet yields between receiving and parsing."""
_CONTINUE_S_MAX = 1.0
"""Like boto3, send the body after this time if the server ignores `Expect: 100-continue`."""
_IDLE_CHECK_S = 0.05
_IDLE_S_MAX = 4.0
"""An idle connection is replaced before a server's keep-alive timeout can race with a request."""


class S3Error(Exception):
    """The store returned an error or did not respond.

    Attributes:
        code: The S3 error code, or the name of the network error.
    """

    def __init__(self, code: str, status: int = 0) -> None:
        super().__init__(code)
        self.code = code
        self.status = status

    @property
    def is_throttled(self) -> bool:
        """Whether the store was busy, which says nothing about its correctness."""
        return classify(self.status, self.code) is Cause.THROTTLED


class Response:
    """A response, which the parser fills in through the `on_` methods.

    Attributes:
        pieces: The part of the body that was not passed to a consumer.
    """

    __slots__ = ("_headers", "has_headers", "is_complete", "pieces", "status")

    def __init__(self) -> None:
        self.status = 0
        self.has_headers = self.is_complete = False
        self.pieces: list[bytes] = []
        self._headers: dict[bytes, bytes] = {}

    @property
    def body(self) -> bytes:
        """The buffered body."""
        return b"".join(self.pieces)

    def header(self, name: bytes) -> str:
        """Return the value of a header with a lower-case name, or an empty string."""
        return self._headers.get(name, b"").decode("latin-1")

    def on_header(self, name: bytes, value: bytes) -> None:
        """Store a header."""
        self._headers[name.lower()] = value

    def on_headers_complete(self) -> None:
        """Note the end of the headers. An interim response may have preceded them."""
        self.has_headers, self.is_complete = True, False

    def on_body(self, piece: bytes) -> None:
        """Store a piece of the body."""
        self.pieces.append(piece)

    def on_message_complete(self) -> None:
        """Note the end of the response."""
        self.is_complete = True


class Transport:
    """A persistent connection to an endpoint.

    Args:
        timeout_s: The longest time for which a request may transfer nothing.
        on_progress: Called for each MiB of a body, so that a long transfer is not a stall.
        address: The address to connect to. TLS verifies the host name in any case.
        bucket_url: Supplies the host name, if that differs from the endpoint's.

    Attributes:
        first_byte_s: When the latest response's body began to arrive, on the performance counter.
    """

    def __init__(
        self,
        endpoint: str,
        authority: str | None,
        timeout_s: float,
        on_progress: Callable[[], None],
        address: str = "",
        bucket_url: str = "",
    ) -> None:
        url = urlsplit(bucket_url or endpoint)
        self._chosen_address = address
        self._tls = ssl_context_for(authority) if url.scheme == "https" else None
        self._address = (url.hostname or "", url.port or (443 if self._tls else 80))
        self._endpoint, self._proxy = url.geturl(), proxy_for(endpoint)
        self._origin = self._proxy_lines = b""
        if self._proxy is not None and self._tls is None:
            self._origin = f"http://{url.netloc}".encode()
            lines = (f"{name}: {value}\r\n" for name, value in proxy_headers(self._proxy).items())
            self._proxy_lines = "".join(lines).encode()
        self._timeout_s = timeout_s
        self._on_progress = on_progress
        self._socket: Any = None
        self._readable: Any = None
        self._used_s = 0.0
        self.first_byte_s = 0.0

    def close(self) -> None:
        """Close the connection. The next request reconnects."""
        for resource in (self._readable, self._socket):
            if resource is not None:
                resource.close()
        self._socket = self._readable = None

    def exchange(
        self,
        head: bytes,
        body: Sequence[bytes | memoryview] = (),
        consume: Callable[[bytes], None] | None = None,
        *,
        awaits_continue: bool = False,
    ) -> Response:
        """Send a request exactly once. `consume` receives the body of a successful response.

        Raises:
            S3Error: There was no complete response.
        """
        response, is_reusable = Response(), False
        if self._origin:
            head = head.replace(b" ", b" " + self._origin, 1)[:-2] + self._proxy_lines + b"\r\n"
        try:
            self._connect()
            early = b""
            is_sent = self._send(head, () if awaits_continue else body)
            if awaits_continue and is_sent:
                early = self._await_head()
                is_refused = early and not early.startswith(b"HTTP/1.1 100")
                is_sent = not is_refused and self._send(b"", body)
            is_reusable = self._receive(response, head, consume, early) and is_sent
            # MinIO closes the connection without notice after it has refused an upload.
            is_reusable = is_reusable and not (body and response.status >= 300)
        except TimeoutError as error:
            raise S3Error(TIMEOUT) from error
        except OSError as error:
            raise S3Error("TruncatedBody" if response.has_headers else "LostResponse") from error
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            raise S3Error("MalformedResponse") from error
        finally:
            self._used_s = time.perf_counter()
            if not is_reusable:
                self.close()
        return response

    def _connect(self) -> None:
        if self._socket is not None:
            idle_s = time.perf_counter() - self._used_s
            if idle_s < _IDLE_CHECK_S or (idle_s < _IDLE_S_MAX and not self._is_closed_by_peer()):
                return
            self.close()
        try:
            if self._proxy is None:
                self._socket = self._open()
            else:
                self._socket = connect_through(self._proxy, self._endpoint, self._timeout_s)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._tls is not None:
                self._socket = self._tls.wrap_socket(self._socket, server_hostname=self._address[0])
        except TimeoutError:
            raise
        except OSError as error:
            raise S3Error(f"ConnectionFailed: {error.strerror or error}") from error
        self._readable = gevent.get_hub().loop.io(self._socket.fileno(), 1)

    def _open(self) -> Any:
        host, port = self._address
        if self._chosen_address:
            try:
                return socket.create_connection((self._chosen_address, port), self._timeout_s)
            except OSError:
                # Hosted stores retire addresses during a long run. Only a published one must work.
                published = addresses_of(host, port)
                if not published or self._chosen_address in published:
                    raise
                self._chosen_address = ""
        return socket.create_connection((host, port), self._timeout_s)

    def _is_closed_by_peer(self) -> bool:
        poll = monkey.get_original("select", "poll")()
        poll.register(self._socket, select.POLLIN)
        return bool(poll.poll(0))

    def _send(self, head: bytes, body: Sequence[bytes | memoryview]) -> bool:
        if len(body) == 1 and len(body[0]) <= _COALESCED_BYTES_MAX:
            head, body = head + body[0], ()
        try:
            if head and (sent := self._socket.send(head)) < len(head):
                self._socket.sendall(head[sent:])
            for number, piece in enumerate(body):
                self._socket.sendall(piece)
                if number:
                    self._note_progress()
        except ConnectionError:
            return False  # The server may have sent an error before it closed the connection.
        return True

    def _await_head(self) -> bytes:
        """Return what the server sends up to the end of a response's headers, if it sends any."""
        early = b""
        with gevent.Timeout(_CONTINUE_S_MAX, exception=False):
            while b"\r\n\r\n" not in early and (data := self._socket.recv(4096 - len(early))):
                early += data
        return early

    def _receive(
        self, response: Response, head: bytes, consume: Callable[[bytes], None] | None, early: bytes
    ) -> bool:
        """Read a response that begins with `early`. Return whether the connection can be reused."""
        parser = httptools.HttpResponseParser(response)  # type: ignore[arg-type, unused-ignore]
        self.first_byte_s = 0.0
        buffered_bytes = unreported_bytes = 0
        if not early:
            # Waiting first saves a failed read, and keeps a fast connection from starving others.
            socket.wait(self._readable, self._timeout_s)
        while count := len(early) or self._socket.recv_into(_BUFFER):
            parser.feed_data(early or _BUFFER[:count])
            early = b""
            response.status = parser.get_status_code()
            buffered_bytes += count
            if response.pieces and consume is not None and response.status < 300:
                self.first_byte_s = self.first_byte_s or time.perf_counter()
                for piece in response.pieces:
                    consume(piece)
                response.pieces.clear()
                buffered_bytes = 0
            if response.status < 200:
                response.has_headers = response.is_complete = False
            if response.is_complete or (response.has_headers and head.startswith(b"HEAD ")):
                is_closing = "close" in response.header(b"connection").lower()
                return not is_closing and parser.get_http_version() == "1.1"
            if buffered_bytes > _BUFFERED_BYTES_MAX:
                raise S3Error("OversizedResponse")
            unreported_bytes += count
            if unreported_bytes >= PIECE_BYTES_MAX:
                unreported_bytes = 0
                self._note_progress()
        is_framed = response.header(b"content-length") or response.header(b"transfer-encoding")
        if is_framed or not response.has_headers:
            raise ConnectionResetError
        return False

    def _note_progress(self) -> None:
        self._on_progress()
        gevent.sleep(0)
