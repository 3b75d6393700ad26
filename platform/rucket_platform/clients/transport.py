"""Sends signed requests over persistent HTTP connections.

The connection pools of botocore and urllib3 need more CPU time than the whole model, and so does
`http.client`. This module therefore handles plain messages itself. It leaves every unusual message
to `http.client`, so it accepts the same responses as boto3.
"""

from __future__ import annotations

import re
import select
import socket
import threading
import time
from functools import lru_cache
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPResponse, IncompleteRead
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import urlsplit

from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.clients.outbound_proxy import connect_through, proxy_headers
from rucket_platform.clients.retries import IDLE_S_MAX

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from io import BufferedReader

    from rucket_platform.clients.connection import Connection

_PIECE_BYTES = 128 * 1024
_BLOCKED_S = 0.1
_PLAIN_HEADERS = r"((?:[A-Za-z0-9_-]+:[\t -~]*\r\n){0,90})\r\n"
_PLAIN_REQUEST = re.compile(rf"[A-Z]+ [!-~]+ HTTP/1\.1\r\n{_PLAIN_HEADERS}")
_PLAIN_RESPONSE = re.compile(rf"HTTP/1\.1 ([2-5][0-9][0-9]) [ -~]*\r\n{_PLAIN_HEADERS}".encode())
_WITHOUT_BODY = frozenset({HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED})


class NoResponse(Exception):
    """No complete response arrived. The message is "timeout", or it names another cause.

    Attributes:
        idle_s: How long the connection had been idle, if the server closed it without a response.
    """

    def __init__(self, problem: str, idle_s: float = 0) -> None:
        super().__init__(problem)
        self.idle_s = idle_s


class _Link(HTTPConnection):
    """A connection that transfers large bodies in pieces, so that a slow link shows progress."""

    def __init__(self, host: str, port: int, on_progress: Callable[[], None]) -> None:
        super().__init__(host, port)
        self.used_s: float | None = None
        self._on_progress = on_progress

    def send(self, data: Any) -> None:
        if not isinstance(data, bytes) or len(data) <= _PIECE_BYTES:
            super().send(data)
            return
        for start in range(0, len(data), _PIECE_BYTES):
            started_s = time.monotonic()
            super().send(memoryview(data)[start : start + _PIECE_BYTES])
            # The kernel accepts the first pieces at once, even if the server hangs.
            if time.monotonic() - started_s > _BLOCKED_S:
                self._on_progress()

    def send_request(self, method: str, target: str, body: Any, headers: dict[str, str]) -> None:
        """Send a request, with its body in the same packet if that is small."""
        all_headers = {"accept-encoding": "identity", **headers}
        lines = "".join([f"{name}: {value}\r\n" for name, value in all_headers.items()])
        head = f"{method} {target} HTTP/1.1\r\n{lines}\r\n"
        has_length = "content-length" in headers or (body is None and method not in {"PUT", "POST"})
        is_plain = _PLAIN_REQUEST.fullmatch(head) and head.count("\n") == len(all_headers) + 2
        if (
            is_plain
            and has_length
            and isinstance(body, bytes | None)
            and len(body or b"") <= _PIECE_BYTES
        ):
            self.sock.sendall(head.encode() + (body or b""))
            return
        # `HTTPConnection` sends only one request unless it also reads the response.
        sender = _Link(self.host, self.port, self._on_progress)
        sender.sock = self.sock
        sender.request(method, target, body, headers)

    def read_reply(self, method: str) -> Reply:
        """Read a response, and close the connection if the response says so."""
        with self.sock.makefile("rb") as stream:
            if reply := _read_plain_reply(stream, method):
                return reply
            source: Any = SimpleNamespace(makefile=lambda _: stream)
            with HTTPResponse(source, method=method) as response:
                response.begin()
                body = self._read_body(response)
        if response.will_close:
            self.close()
        return Reply(response.status, _joined(response.getheaders()), body)

    def _read_body(self, response: HTTPResponse) -> bytes:
        pieces = []
        while (response.length or 0) > _PIECE_BYTES and (piece := response.read(_PIECE_BYTES)):
            pieces.append(piece)
            self._on_progress()
        body = b"".join([*pieces, response.read()])
        if response.length:
            raise IncompleteRead(body)
        return body


class Reply(NamedTuple):
    """A response. The names of its headers are lowercase."""

    status: int
    headers: dict[str, str]
    body: bytes


def _read_plain_reply(stream: BufferedReader, method: str) -> Reply | None:
    """Read a response with ordinary headers and a small body. Otherwise, consume nothing."""
    if not (head := _PLAIN_RESPONSE.match(stream.peek())):
        return None
    status, fields = int(head[1]), [*map(_field, head[2].split(b"\r\n")[:-1])]
    if len(headers := dict(fields)) < len(fields):
        headers = _joined(fields)
    has_body = method != "HEAD" and status not in _WITHOUT_BODY
    length = headers.get("content-length", "") if has_body else "0"
    is_persistent = headers.get("connection", "keep-alive").lower() == "keep-alive"
    if "transfer-encoding" in headers or not (is_persistent and length.isdecimal()):
        return None
    if len(length) > 9 or int(length) > _PIECE_BYTES:
        return None
    stream.read(head.end())
    if len(body := stream.read(int(length))) < int(length):
        raise IncompleteRead(body)
    return Reply(status, headers, body)


@lru_cache(maxsize=256)
def _field(line: bytes) -> tuple[str, str]:
    """Split a header. Most headers recur in every response."""
    name, _, value = line.decode().partition(":")
    return name.lower(), value.lstrip(" \t")


def _joined(headers: Iterable[tuple[str, str]]) -> dict[str, str]:
    found: dict[str, str] = {}
    for name, value in headers:
        key = name.lower()
        found[key] = f"{found[key]}, {value}" if key in found else value
    return found


class Transport:
    """The connections to one endpoint. Threads may share it, and each request is sent once.

    Args:
        timeout_s: The longest time that connecting, sending or a pause of the response may take.
        on_progress: Called during the transfer of a large body.
    """

    def __init__(
        self,
        connection: Connection,
        timeout_s: float,
        on_progress: Callable[[], None] = lambda: None,
    ) -> None:
        self._on_progress = on_progress
        self._connection = connection
        self._timeout_s = timeout_s
        self._url = urlsplit(connection.endpoint)
        self._has_tls = self._url.scheme == "https"
        self._is_forwarded = connection.proxy is not None and not self._has_tls
        self._headers = {"user-agent": "rucket-verify"}
        if connection.proxy and self._is_forwarded:
            self._headers |= proxy_headers(connection.proxy)
        self._idle: list[_Link] = []
        self._is_closed = False
        self._lock = threading.Lock()

    def close(self) -> None:
        """Close the idle connections now, and the others when their requests end."""
        with self._lock:
            idle, self._idle, self._is_closed = self._idle, [], True
        for link in idle:
            link.close()

    def send(self, request: Any) -> Reply:
        """Send a request that has a `method`, a `url`, lowercase `headers` and a `body`.

        Raises:
            NoResponse: The connection has failed, or the response is incomplete.
        """
        if self._connection.pacer is not None:
            self._connection.pacer.wait()
        host = self._host_of(request)
        try:
            link = self._reuse(host) or self._connect(host)
        except OSError as error:
            raise NoResponse(f"cannot connect to {self._origin_of(host)}: {error}") from error
        is_reusable = False
        idle_s = 0 if link.used_s is None else time.monotonic() - link.used_s
        try:
            reply = self._exchange(link, request)
            # MinIO closes the connection without notice after it has refused an upload.
            is_refused = request.body is not None and reply.status >= HTTPStatus.MULTIPLE_CHOICES
            is_reusable = link.sock is not None and not is_refused
        except TimeoutError as error:
            raise NoResponse("timeout") from error
        except IncompleteRead as error:
            raise NoResponse(f"the body ended after {len(error.partial)} bytes") from error
        except ValueError as error:
            # Its message may quote a header with a session token.
            raise NoResponse("the request could not be sent completely") from error
        except OSError as error:
            raise NoResponse(f"the connection failed: {error}", idle_s) from error
        except HTTPException as error:
            raise NoResponse(f"the connection failed: {error}") from error
        finally:
            with self._lock:
                if is_reusable and not self._is_closed:
                    link.used_s = time.monotonic()
                    self._idle.append(link)
                else:
                    link.close()
        return reply

    def _host_of(self, request: Any) -> str:
        """Return the name to resolve and to verify, which is the bucket's with virtual hosts."""
        own = self._url.hostname or ""
        if not self._connection.uses_virtual_hosts:
            return own
        named: str = request.headers.get("host", "").partition(":")[0]
        return named if named.endswith(f".{own}") else own

    def _origin_of(self, host: str) -> str:
        bucket_label = host.removesuffix(self._url.hostname or "")
        return f"{self._url.scheme}://{bucket_label}{self._url.netloc}"

    def _reuse(self, host: str) -> _Link | None:
        while True:
            with self._lock:
                # The connections to a bucket that is no longer used must not accumulate.
                while self._idle and time.monotonic() - (self._idle[0].used_s or 0) >= IDLE_S_MAX:
                    self._idle.pop(0).close()
                link = next((one for one in reversed(self._idle) if one.host == host), None)
                if link is None:
                    return None
                self._idle.remove(link)
            poll = select.poll()
            poll.register(link.sock, select.POLLIN)
            # Input means that the server has closed the connection, or has sent surplus bytes.
            if not poll.poll(0):
                return link
            link.close()

    def _connect(self, host: str) -> _Link:
        port = self._url.port or (443 if self._has_tls else 80)
        if proxy := self._connection.proxy:
            opened = connect_through(proxy, self._origin_of(host), self._timeout_s)
        else:
            opened = socket.create_connection((host, port), self._timeout_s)
        try:
            opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._has_tls:
                context = ssl_context_for(self._connection.authority)
                opened = context.wrap_socket(opened, server_hostname=host)
        except OSError:
            opened.close()
            raise
        link = _Link(host, port, self._on_progress)
        link.sock = opened
        return link

    def _exchange(self, link: _Link, request: Any) -> Reply:
        path = request.url.partition("://")[2].partition("/")[2]
        target = f"{self._origin_of(link.host) if self._is_forwarded else ''}/{path}"
        headers = {"host": self._url.netloc, **self._headers, **request.headers}
        is_sent = True
        try:
            link.send_request(request.method, target, request.body, headers)
        except TimeoutError:
            raise
        except OSError:
            is_sent = False  # The server may have sent an error before it closed the connection.
        reply = link.read_reply(request.method)
        if not is_sent:
            link.close()
        return reply
