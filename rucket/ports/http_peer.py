"""Asking another server by HTTP, as everything above this layer may know it. All calls block."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import msgspec

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.disk import Buffer


class PeerLostError(Exception):
    """The other server can't be reached, or has gone away: it may have done what it was asked."""


class UnspeakableError(Exception):
    """HTTP has no form for what is to be asked."""


class PeerRequest(msgspec.Struct, frozen=True):
    """A request.

    Attributes:
        target: path and query, encoded.
        headers: all but that of the body's length; latin-1 text.
    """

    method: str
    target: str
    headers: dict[str, str]
    size_bytes: int = 0


class PeerAnswer(msgspec.Struct, frozen=True):
    """An answer.

    Attributes:
        headers: lower-case names.
        body: the first MiBs of it, which no answer is longer than that anybody reads here.
    """

    status: int
    headers: Mapping[str, str]
    body: bytes


class PeerCall(Protocol):
    """A request on its way. It ends with `finish`, or with `close`."""

    def send(self, piece: Buffer) -> None:
        """Sends the next bytes of the body.

        Raises:
            PeerLostError: nobody takes them. There may be an answer all the same.
        """
        ...

    def finish(self) -> PeerAnswer:
        """The answer; the body has been sent, or isn't wanted.

        Raises:
            PeerLostError: there is none.
        """
        ...

    def close(self) -> None:
        """Breaks off; at once, from any thread."""
        ...


class HttpPeer(Protocol):
    """A server."""

    @property
    def host(self) -> str:
        """As the ``Host`` header has it."""
        ...

    def begin(self, request: PeerRequest) -> PeerCall:
        """Sends the head of a request.

        Raises:
            PeerLostError: it can't be sent.
            UnspeakableError: it can't be said; a header has a line break, for example.
        """
        ...
