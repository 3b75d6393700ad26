"""Implements the `HttpPeer` port, which streams request bodies to a server."""

from __future__ import annotations

import http.client
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.net.clients.http_client import REQUEST_ERRORS
from rucket.ports.http_peer import PeerLostError, PeerResponse, UnencodableRequestError
from rucket.ports.spans import NO_SPAN, begin_span

if TYPE_CHECKING:
    from rucket.net.clients.http_client import HttpClient, PooledConnection
    from rucket.ports.disk import Buffer
    from rucket.ports.http_peer import PeerRequest
    from rucket.ports.spans import Attribute, Span

_RESPONSE_SIZE_BYTES_MAX: Final = 8 * 1024 * 1024


class PooledPeer:
    """A thread-safe `HttpPeer` on top of a connection pool."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client
        self.host = client.host_header
        self.close = client.close

    def begin(self, request: PeerRequest) -> PooledCall:
        """See `HttpPeer.begin`."""
        attributes: dict[str, Attribute] = {
            "server.address": self.host,
            "http.request.method": request.method,
            "http.request.body.size": request.size_bytes,
        }
        span = begin_span("ask server", **attributes)
        try:
            return self._begin(request, span)
        except Exception as error:
            span.end(type(error).__name__)
            raise

    def _begin(self, request: PeerRequest, span: Span) -> PooledCall:
        try:
            pooled = self._client.borrow()
        except REQUEST_ERRORS as error:
            raise self.lost_error(error) from error
        try:
            with pooled.use() as connection:
                connection.putrequest(
                    request.method, request.target, skip_host=True, skip_accept_encoding=True
                )
                for name, value in {**request.headers, **span.headers}.items():
                    connection.putheader(name, value)
                connection.putheader("content-length", str(request.size_bytes))
                connection.endheaders()
        except (ValueError, http.client.InvalidURL) as error:
            pooled.release()
            raise UnencodableRequestError(str(error)) from error
        except REQUEST_ERRORS as error:
            pooled.release()
            raise self.lost_error(error) from error
        return PooledCall(self, pooled, request.size_bytes, span)

    def lost_error(self, error: Exception) -> PeerLostError:
        """Wraps a connection failure in a `PeerLostError`."""
        return PeerLostError(f"{self.host}: {type(error).__name__} {error}")


class PooledCall:
    """See `PeerCall`."""

    def __init__(
        self, peer: PooledPeer, pooled: PooledConnection, size_bytes: int, span: Span
    ) -> None:
        self._peer = peer
        self._pooled = pooled
        self._size_bytes_left = size_bytes
        self._span = span

    def send(self, chunk: Buffer) -> None:
        """See `PeerCall.send`."""
        try:
            with self._pooled.use() as connection:
                connection.send(chunk)
            self._size_bytes_left -= len(chunk)
        except REQUEST_ERRORS as error:
            raise self._peer.lost_error(error) from error

    def finish(self) -> PeerResponse:
        """See `PeerCall.finish`."""
        try:
            with self._pooled.use() as connection:
                response = connection.getresponse()
                body = response.read(_RESPONSE_SIZE_BYTES_MAX)
        except REQUEST_ERRORS as error:
            self.close()
            raise self._peer.lost_error(error) from error
        self._end_span("" if response.status < HTTPStatus.BAD_REQUEST else str(response.status))
        self._pooled.release(is_reusable=response.isclosed() and not self._size_bytes_left)
        headers = {name.lower(): value for name, value in response.getheaders()}
        return PeerResponse(response.status, headers, body)

    def close(self) -> None:
        """See `PeerCall.close`."""
        self._end_span("broken off")
        self._pooled.release()

    def _end_span(self, error: str) -> None:
        span, self._span = self._span, NO_SPAN
        span.end(error)
