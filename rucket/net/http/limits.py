"""The limits of the HTTP server."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class HttpLimits:
    """The connection, size and time limits of the HTTP server.

    Attributes:
        connection_count_max: additional connections get an error on their next request.
        head_size_bytes_max: the maximum size of the request line and headers.
        head_timeout_s: the timeout for request headers, handshakes and idle connections.
        send_timeout_s: how long a client may leave pending response data unread.
    """

    connection_count_max: int
    head_size_bytes_max: int
    head_timeout_s: float
    send_timeout_s: float
