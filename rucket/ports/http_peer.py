"""The port for outgoing HTTP requests. All methods block."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import msgspec

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.disk import Buffer


class PeerLostError(Exception):
    """The server is unreachable or the connection was lost. The request may have been executed."""


class UnencodableRequestError(Exception):
    """The request cannot be encoded as HTTP."""


class PeerRequest(msgspec.Struct, frozen=True):
    """An outgoing HTTP request.

    Attributes:
        target: the percent-encoded path and query.
        headers: all headers except Content-Length, as latin-1 strings.
    """

    method: str
    target: str
    headers: dict[str, str]
    size_bytes: int = 0


class PeerResponse(msgspec.Struct, frozen=True):
    """An HTTP response.

    Attributes:
        headers: the response headers, with lowercase names.
        body: the body, truncated to a few MiB. Every response that Rucket reads fits in this limit.
    """

    status: int
    headers: Mapping[str, str]
    body: bytes


class PeerCall(Protocol):
    """A request in progress. The caller must end it with `finish` or `close`."""

    def send(self, chunk: Buffer) -> None:
        """Sends the next chunk of the body.

        Raises:
            PeerLostError: the server stopped reading. A response may still be available.
        """
        ...

    def finish(self) -> PeerResponse:
        """Returns the response. Call this after sending the body, or when the server rejects it.

        Raises:
            PeerLostError: no response was received.
        """
        ...

    def close(self) -> None:
        """Aborts the request immediately. May be called from any thread."""
        ...


class HttpPeer(Protocol):
    """A remote HTTP server."""

    @property
    def host(self) -> str:
        """The value of the ``Host`` header."""
        ...

    def begin(self, request: PeerRequest) -> PeerCall:
        """Sends the request line and headers.

        Raises:
            PeerLostError: the request cannot be sent.
            UnencodableRequestError: the request cannot be encoded, for example because a header
                contains a line break.
        """
        ...
