"""The port for asynchronous HTTP requests whose bodies are streamed in both directions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from rucket.ports.http_peer import PeerLostError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping

    from rucket.ports.http_peer import PeerRequest


class SilentPeerError(PeerLostError):
    """The server has accepted the connection, but has sent nothing within the timeout."""


class UntrustedPeerError(Exception):
    """The TLS handshake failed for a reason that a retry cannot fix."""


class StreamedResponse(Protocol):
    """A response whose body is still arriving. The caller must close it."""

    @property
    def status(self) -> int:
        """The HTTP status code."""
        ...

    @property
    def headers(self) -> Mapping[str, str]:
        """The headers as latin-1, by lowercase name. Repeated headers are joined with commas."""
        ...

    async def read(self) -> bytes:
        """Returns the next chunk, or empty bytes at the end. Content codings are not decoded.

        Raises:
            PeerLostError: The body is incomplete.
        """
        ...

    def close(self) -> None:
        """Releases the connection, whether or not the body has been read."""
        ...


class HttpStreams(Protocol):
    """A remote HTTP server."""

    @property
    def host(self) -> str:
        """The value of the ``Host`` header."""
        ...

    async def send(
        self,
        request: PeerRequest,
        body: bytes | AsyncIterator[bytes],
        timeout_s: float | None = None,
    ) -> StreamedResponse:
        """Sends a request and waits for the response headers. An error in `body` aborts it.

        Args:
            timeout_s: Replaces the default limit for each read and write of this request.

        Raises:
            PeerLostError: No response was received.
            UntrustedPeerError: The request was not sent.
        """
        ...
