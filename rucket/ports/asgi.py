"""The subset of ASGI that connects the HTTP server to the application.

Rucket extends ASGI, or defines behavior that ASGI leaves unspecified, as follows:

- `Send` raises `ClientGoneError`, an OSError, after the client has disconnected.
- ``http.request`` always contains ``body`` and ``more_body``.
- The body of ``http.request`` may be a ``bytearray``, which the application then owns. A response
  body may be any buffer, and must not be modified after it is sent.
- ``http.response.start`` may contain a ``body``, like ``http.response.body``. The response ends
  there unless ``more_body`` is set, so most responses are a single message.
- ``scope["rucket.is_one_too_many"]`` is true if the connection limit is exceeded and this
  connection is among the newest.
- ``scope["rucket.tls_version"]`` is the TLS version, such as ``TLSv1.3``, or empty without TLS.
- ``scope["rucket.cipher_suite"]`` is the TLS cipher suite, or empty without TLS.
- ``scope["rucket.is_forwarded"]`` is true for a client request that another region forwarded.
- ``scope["rucket.peer_name"]`` is the name in the certificate of a calling node or region. Only the
  servers for nodes and regions set it.
- The client, the scheme and the TLS parameters are those that a trusted proxy has reported, if any.

Source: asgi.readthedocs.io, HTTP 2.4.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, MutableMapping
from enum import StrEnum, auto
from typing import Any, Final, NamedTuple, Protocol

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
Application = Callable[[Scope, Receive, Send], Awaitable[None]]
HeaderPairs = list[tuple[bytes, bytes]]

IS_OVER_CONNECTION_LIMIT: Final = "rucket.is_one_too_many"
TLS_VERSION: Final = "rucket.tls_version"
CIPHER_SUITE: Final = "rucket.cipher_suite"
PEER_NAME: Final = "rucket.peer_name"
KEEP_HEAD_OPEN: Final = "rucket.keep_head_open"
"""An optional function that keeps the connection alive until the response headers are ready.

The first call sends the status 200, and every call sends at least one byte. The function returns
whether the client is still connected.
"""

FALLBACK: Final = "rucket.fallback"
"""The optional scope key for the request's `Fallback`."""

ENDED_BARRIER: Final = "rucket.ended_barrier"
"""The optional scope key for the request's `WaitingRead`, if its barrier has already ended."""

USE_SMALL_BUFFERS: Final = "rucket.use_small_buffers"
"""The optional scope key for a function that makes the rest of the body arrive in small pieces."""

SOCKET_BUFFER: Final = "rucket.socket_buffer"
"""The optional scope key for the `SocketBuffer` of a request that has a body."""

IS_RATE_LIMITED: Final = "rucket.is_rate_limited"
"""The scope key that the application sets if a rate limit has refused the request."""

IS_FORWARDED: Final = "rucket.is_forwarded"
FORWARDED_BUCKET: Final = "rucket.forwarded_bucket"
"""The scope key for the bucket that the forwarding region resolved from the Host header. The value
is empty for a path-style request.
"""


class EarlyRefusals(Protocol):
    """Lets an overloaded application refuse a request before the server has parsed it."""

    @property
    def is_shedding(self) -> bool:
        """Whether `response_to` may refuse anything at the moment."""
        ...

    def response_to(self, data: bytes, remote: str) -> bytes | None:
        """Returns the whole HTTP response to a connection's first bytes, or None to serve them."""
        ...


class Peer(NamedTuple):
    """The client of a request, with the same values as in the request's scope.

    Attributes:
        remote: the client's address and port, or an empty string if they are unknown.
    """

    remote: str
    scheme: str
    tls_version: str
    cipher_suite: str


class Fallback(StrEnum):
    """Why the `ImmediateResponder` did not serve a read. Decision 19 describes each reason."""

    DISABLED = auto()
    CONNECTION = auto()
    TARGET = auto()
    HEADER = auto()
    ADMISSION = auto()
    RATE_LIMIT = auto()
    BARRIER = auto()
    CLOCK = auto()
    COLD_PAGE = auto()
    CHANGED = auto()
    REGION = auto()
    BLOB = auto()
    UNTRACKED = auto()
    ERROR = auto()
    BACKOFF = auto()
    UNEXPECTED = auto()


class WaitingRead(Protocol):
    """A request that the `ImmediateResponder` can serve only after a wait.

    The request waits for a read barrier, a batch or a disk read, and may wait more than once.
    After any wait, the request needs no further barrier.
    The server may pass the request to the application at any time instead.

    Attributes:
        on_ready: set by the server, and called once when the wait has ended. It must not raise.
        started_s: the request's arrival on the monotonic clock.
        error: the reason why the barrier has failed.
    """

    on_ready: Callable[[WaitingRead], None] | None
    started_s: float
    error: Exception | None

    def respond(
        self, date_line: bytes, write: Callable[[bytes], None]
    ) -> Fallback | WaitingRead | None:
        """Like `ImmediateResponder.respond`. Only `on_ready` may call this method."""
        ...


class ImmediateResponder(Protocol):
    """Lets an application serve a request without a task, as soon as its headers have arrived."""

    def respond(
        self,
        method: str,
        target: bytes,
        headers: HeaderPairs,
        peer: Peer,
        date_line: bytes,
        write: Callable[[bytes], None],
    ) -> Fallback | WaitingRead | None:
        """Writes the whole HTTP response to a request without a body. Never waits.

        Args:
            target: the raw path and query.
            date_line: the response's ``date`` header, without the line break.

        Returns:
            None after a response, or a `Fallback` if the application must serve the request.
        """
        ...


class ClientGoneError(OSError):
    """The client disconnected before it received the whole response."""


class SocketBuffer(Protocol):
    """The kernel's receive buffer for a client's connection."""

    def excess_buffer_bytes(self) -> int:
        """Returns how much more the client may already have sent than the bound would allow."""
        ...

    def set_buffer_bound(self, *, is_bounded: bool) -> None:
        """Turns the bound on or off. The application must turn it off before the request ends."""
        ...
