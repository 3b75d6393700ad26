"""The HTTP upgrade with which both blob links and bulk connections start. No I/O."""

from __future__ import annotations

from http import HTTPStatus
from typing import Final, NamedTuple

from rucket.model.messages.replica_messages import MalformedMessageError

HANDSHAKE_S_MAX: Final = 30.0
"""A handshake that is abandoned must be repeated, which makes a busy peer busier. A peer that has
really stopped is found much earlier (`rucket.model.algorithms.liveness`).
"""

RESPONSE_SIZE_BYTES_MAX: Final = 8192
_SWITCHING: Final = b"HTTP/1.1 %d " % HTTPStatus.SWITCHING_PROTOCOLS


class UpgradeResponse(NamedTuple):
    """The status line and headers of a response, and the bytes that followed the headers."""

    status_line: bytes
    headers: list[tuple[bytes, bytes]]
    rest: bytes

    @property
    def is_accepted(self) -> bool:
        """Whether the server has switched protocols."""
        return self.status_line.startswith(_SWITCHING)


def encode_request(path: str, host: str, headers: bytes) -> bytes:
    """Returns an upgrade request. `headers` must end with an empty line."""
    return f"GET {path} HTTP/1.1\r\nhost: {host}\r\n".encode() + headers


def parse_response(received: bytes) -> UpgradeResponse | None:
    """Returns the response, or None if its headers are incomplete.

    Raises:
        MalformedMessageError: The headers are too large.
    """
    head, end, rest = received.partition(b"\r\n\r\n")
    if not end:
        if len(head) >= RESPONSE_SIZE_BYTES_MAX:
            raise MalformedMessageError("the response headers are too large")
        return None
    status_line, *lines = head.split(b"\r\n")
    return UpgradeResponse(status_line, [line.partition(b": ")[::2] for line in lines], rest)
