"""Forwards a client request to another region over a pooled connection.

The request keeps its Content-Length or Transfer-Encoding, because the client may have signed it.
"""

from __future__ import annotations

import http.client
from contextlib import contextmanager
from string import punctuation
from typing import TYPE_CHECKING, Final, override
from urllib.parse import quote

from rucket.model.errors import RegionUnreachableError
from rucket.model.messages.region_messages import (
    FORWARDED_HEADER,
    FORWARDED_SCHEME_HEADER,
    FORWARDED_TLS_PARAMETER,
    FORWARDED_TRACE_HEADER,
)
from rucket.net.clients.http_client import REQUEST_ERRORS
from rucket.ports.regions import ForwardedResponse, ForwardedStream

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.net.clients.http_client import Connection, PooledConnection
    from rucket.ports.disk import Buffer
    from rucket.ports.regions import ForwardedRequest

_READ_SIZE_BYTES: Final = 512 * 1024
_CONTINUE: Final = b"HTTP/1.1 100"
_CONTINUE_TIMEOUT_S: Final = 15.0
_HOP_BY_HOP_HEADERS: Final = frozenset({"connection", "keep-alive", "te", "upgrade"})
"""Request headers that concern only the client's connection."""

_LOCAL_RESPONSE_HEADERS: Final = frozenset(
    {
        *("connection", "date", "keep-alive", "server", "transfer-encoding"),
        *("x-amz-bucket-region", "x-amz-id-2", "x-amz-request-id"),
    }
)
"""Response headers that this region sets itself."""


class ForwardedCall(ForwardedStream):
    """Sends a request and receives its response. Any failure closes the connection.

    Args:
        trace: the ``traceparent`` of the call, or empty.
        throttle: blocks until the given number of bytes of a streamed body may be sent.
    """

    def __init__(
        self,
        pooled: PooledConnection,
        request: ForwardedRequest,
        trace: str,
        throttle: Callable[[int], None],
    ) -> None:
        self._pooled = pooled
        self._request = request
        self._throttle = throttle
        self._headers = {
            name: text for name, text in request.headers.items() if name not in _HOP_BY_HOP_HEADERS
        }
        self._headers |= {
            FORWARDED_HEADER: request.remote + FORWARDED_TLS_PARAMETER + request.tls_version,
            FORWARDED_SCHEME_HEADER: request.scheme,
        }
        if trace:
            self._headers[FORWARDED_TRACE_HEADER] = trace
        self._is_chunked = "transfer-encoding" in self._headers
        self._wants_body = True
        self._response: http.client.HTTPResponse | None = None

    def send_buffered(self) -> None:
        """Sends the request together with its body."""
        body = self._request.body
        if not self._is_chunked:
            self._headers["content-length"] = str(len(body))
        with self._connection() as connection:
            self._send_headers(connection)
            connection.send(self._framed(body))

    def await_continue(self) -> None:
        """Sends the headers and waits for ``100 Continue`` or for an early response."""
        self._headers.setdefault("expect", "100-continue")
        with self._connection() as connection:
            self._send_headers(connection)
            # http.client hides 100 responses, so peek into the buffer that it will read later.
            response = http.client.HTTPResponse(connection.sock, method=self._request.method)
            timeout_s = connection.sock.gettimeout()
            connection.sock.settimeout(_CONTINUE_TIMEOUT_S)
            start = response.fp.peek(len(_CONTINUE))
            if not start:
                raise ConnectionResetError("the connection was closed before a response arrived")
            connection.sock.settimeout(timeout_s)
        self._response = response
        self._wants_body = start.startswith(_CONTINUE)

    @property
    @override
    def wants_body(self) -> bool:
        return self._wants_body

    @override
    def write(self, data: Buffer) -> None:
        self._throttle(len(data))
        try:
            with self._pooled.use() as connection:
                connection.send(self._framed(data))
        except TimeoutError as error:
            raise RegionUnreachableError(
                "the other region stopped reading the request body"
            ) from error
        except REQUEST_ERRORS:
            self._wants_body = False  # The region may have rejected the body with a response.

    @override
    def finish(self) -> ForwardedResponse:
        try:
            return self.receive()
        except REQUEST_ERRORS as error:
            raise RegionUnreachableError(f"the other region did not respond: {error!r}") from error

    def receive(self) -> ForwardedResponse:
        """Finishes the request body and returns the response.

        Raises one of the exceptions in `REQUEST_ERRORS` if no response arrives.
        """
        with self._connection() as connection:
            if self._is_chunked and self._wants_body:
                connection.send(b"0\r\n\r\n")
            early_response = self._response
            if early_response is not None:
                connection.response_class = lambda *_, **__: early_response  # type: ignore[assignment]
            try:
                response = connection.getresponse()
            finally:
                connection.response_class = http.client.HTTPResponse
        reply = _Response(self._pooled, response, is_reusable=self._wants_body)
        if self._request.method == "HEAD":  # Nothing else would release the connection.
            reply.read()
            reply.close()
        return reply

    @override
    def abort(self) -> None:
        self._pooled.release()
        if self._response is not None:
            self._response.close()  # Its buffer would keep the socket open.

    def _send_headers(self, connection: Connection) -> None:
        request = self._request
        target = request.raw_path + (b"?" + request.raw_query if request.raw_query else b"")
        connection.putrequest(
            request.method,
            quote(target, safe=punctuation),
            skip_host="host" in self._headers,
            skip_accept_encoding=True,
        )
        for name, value in self._headers.items():
            connection.putheader(name, value)
        connection.endheaders()

    def _framed(self, data: Buffer) -> bytes:
        if self._is_chunked and data:
            return b"".join((b"%x\r\n" % len(data), data, b"\r\n"))
        return bytes(data)

    @contextmanager
    def _connection(self) -> Iterator[Connection]:
        try:
            with self._pooled.use() as connection:
                yield connection
        except BaseException:
            self._pooled.release()
            raise


class _Response(ForwardedResponse):
    """A forwarded response whose body is being read."""

    def __init__(
        self, pooled: PooledConnection, response: http.client.HTTPResponse, *, is_reusable: bool
    ) -> None:
        self._is_reusable = is_reusable
        self._pooled = pooled
        self._response = response

    @property
    @override
    def status(self) -> int:
        return self._response.status

    @property
    @override
    def headers(self) -> list[tuple[str, str]]:
        pairs = self._response.getheaders()
        return [
            (name, value) for name, value in pairs if name.lower() not in _LOCAL_RESPONSE_HEADERS
        ]

    @override
    def read(self) -> bytes:
        if self._response.isclosed() and not self._response.length:
            return b""
        try:
            with self._pooled.use():
                chunk = self._response.read(_READ_SIZE_BYTES)
        except REQUEST_ERRORS as error:
            raise RegionUnreachableError(
                f"the other region's response was interrupted: {error!r}"
            ) from error
        if not chunk and self._response.length:
            raise RegionUnreachableError("the other region's response ended early")
        return chunk

    @override
    def close(self) -> None:
        self._pooled.release(is_reusable=self._is_reusable and self._response.isclosed())
