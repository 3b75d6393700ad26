"""Serializes the status line and response headers. Source: RFC 9112 §4, RFC 9110 §6.6.1."""

from __future__ import annotations

from email.utils import formatdate
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.ports.asgi import HeaderPairs
    from rucket.ports.clock import Clock

CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"
OPEN_HEAD_FILLER: Final = b"."
OPEN_HEAD: Final = b"HTTP/1.1 200 OK\r\nx-rucket-progress: " + OPEN_HEAD_FILLER
"""The first bytes of a slow response.

To keep the client from timing out, filler bytes are appended to the progress header until the real
headers are known.
"""

CLOSE: Final = (b"connection", b"close")
KEEP_ALIVE: Final = (b"connection", b"keep-alive")

_STATUS_LINES = {
    status.value: b"HTTP/1.1 %d %s\r\n" % (status.value, status.phrase.encode())
    for status in HTTPStatus
}


def render_response_head(status: int, headers: HeaderPairs, date: bytes) -> bytes:
    """Serializes a status line and headers.

    Args:
        headers: all headers except ``date``.
        date: the value of `DateHeader.line`.

    Raises:
        ValueError: a value contains a line break, which would allow header injection.
    """
    status_line = _STATUS_LINES.get(status) or b"HTTP/1.1 %d \r\n" % status
    lines = b"\r\n".join([date, *map(b": ".join, headers)])
    if not lines.count(b"\r") == lines.count(b"\n") == len(headers):
        raise ValueError("a response header contains a line break")
    return b"%s%s\r\n\r\n" % (status_line, lines)


class DateHeader:
    """A cached ``date`` header for the current second."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._second = -1
        self.line = b""
        self.refresh()

    def refresh(self) -> None:
        """Refreshes the header.

        Call this periodically, so that responses need not read the clock.
        """
        second = self._clock.wall_ms() // 1000
        if second != self._second:
            self._second = second
            self.line = b"date: %s" % formatdate(second, usegmt=True).encode()
