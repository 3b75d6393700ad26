"""Finds the boundaries between the requests of a connection, without changing any data.

Plain HTTP shows its boundaries. For TLS, and for anything that is not understood, they are guessed
from the direction of the last data: a client that has sent something waits for a response.

Source: RFC 9112 §6.3 (message body length) and §7.1 (chunked transfer coding).
"""

from __future__ import annotations

import enum
import re
from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

_HEAD_BYTES_MAX: Final = 128 * 1024
_PIPELINE_DEPTH_MAX: Final = 64
_LENGTH: Final = re.compile(rb"\r\ncontent-length:[ \t]*(\d{1,18})[ \t]*\r\n")
_CHUNKED: Final = re.compile(rb"\r\ntransfer-encoding:[ \t]*chunked[ \t]*\r\n")
_CHUNK_SIZE: Final = re.compile(rb"([0-9a-f]{1,15})[;\r]")
_STATUS: Final = re.compile(rb"http/1\.[01] (\d\d\d)")
_WITHOUT_BODY: Final = (b"204", b"304")


class _UnknownFramingError(Exception):
    """The end of a message cannot be determined."""


class _Part(enum.Enum):
    """The text that a direction expects after the bytes that it is skipping."""

    HEAD = enum.auto()
    CHUNK_SIZE = enum.auto()
    TRAILER = enum.auto()


class _Messages:
    """Follows the HTTP messages in one direction.

    Args:
        read_head: Receives each head in lowercase. Returns the length of the body, or None if the
            body is chunked.
    """

    def __init__(self, read_head: Callable[[bytes], int | None]) -> None:
        self._read_head = read_head
        self._part = _Part.HEAD
        self._skipped_bytes = 0
        self._text = bytearray()

    @property
    def is_at_boundary(self) -> bool:
        return self._part is _Part.HEAD and not self._skipped_bytes and not self._text

    def feed(self, data: bytes) -> None:
        position = 0
        while position + self._skipped_bytes < len(data):
            position, self._skipped_bytes = position + self._skipped_bytes, 0
            position = self._read_text(data, position)
        self._skipped_bytes -= len(data) - position

    def _read_text(self, data: bytes, start: int) -> int:
        """Consume data up to the end of the expected text, and return the next position."""
        if self.is_at_boundary and not data[start : start + 1].isalpha():
            raise _UnknownFramingError
        ending = b"\r\n\r\n" if self._part is _Part.HEAD else b"\r\n"
        overlap = bytes(self._text[1 - len(ending) :])
        if (found := (overlap + data[start : start + len(ending) - 1]).find(ending)) >= 0:
            end = start + found + len(ending) - len(overlap)
        elif (found := data.find(ending, start)) >= 0:
            end = found + len(ending)
        else:
            end = len(data)
        if len(self._text) + end - start > _HEAD_BYTES_MAX:
            raise _UnknownFramingError
        self._text += data[start:end]
        if found >= 0:
            self._interpret(bytes(self._text).lower())
            self._text.clear()
        return end

    def _interpret(self, text: bytes) -> None:
        if self._part is _Part.HEAD:
            if (length := self._read_head(text)) is None:
                self._part = _Part.CHUNK_SIZE
            else:
                self._skipped_bytes = length
        elif self._part is _Part.TRAILER:
            self._part = _Part.HEAD if text == b"\r\n" else _Part.TRAILER
        elif (match := _CHUNK_SIZE.match(text)) is None:
            raise _UnknownFramingError
        elif size := int(match[1], 16):
            self._skipped_bytes = size + len(b"\r\n")
        else:
            self._part = _Part.TRAILER


class Traffic:
    """The state of the exchange between one client and its node.

    Attributes:
        is_exact: Whether the boundaries are known instead of guessed.
        is_unused: Whether no data has passed yet.
    """

    def __init__(self) -> None:
        self.is_exact = self.is_unused = True
        self._has_client_sent_last = False
        self._requests = _Messages(self._read_request)
        self._responses = _Messages(self._read_response)
        self._unanswered_are_heads: deque[bool] = deque()

    @property
    def expects_request(self) -> bool:
        """Whether the client's next data starts a new request."""
        return self._requests.is_at_boundary if self.is_exact else not self._has_client_sent_last

    @property
    def is_busy(self) -> bool:
        """Whether a request or a response is incomplete."""
        if not self.is_exact:
            return self._has_client_sent_last
        is_answered = not self._unanswered_are_heads and self._responses.is_at_boundary
        return not (is_answered and self._requests.is_at_boundary)

    def from_client(self, data: bytes) -> None:
        """Record data that is forwarded to the node."""
        self._has_client_sent_last = True
        self._feed(self._requests, data)

    def from_node(self, data: bytes) -> None:
        """Record data that is forwarded to the client."""
        self._has_client_sent_last = False
        self._feed(self._responses, data)

    def _feed(self, messages: _Messages, data: bytes) -> None:
        self.is_unused = False
        if self.is_exact:
            try:
                messages.feed(data)
            except _UnknownFramingError:
                self.is_exact = False

    def _read_request(self, head: bytes) -> int | None:
        if len(self._unanswered_are_heads) == _PIPELINE_DEPTH_MAX:
            raise _UnknownFramingError
        self._unanswered_are_heads.append(head.startswith(b"head "))
        return _body_length(head, is_optional=True)

    def _read_response(self, head: bytes) -> int | None:
        if (status := _STATUS.match(head)) is None or not self._unanswered_are_heads:
            raise _UnknownFramingError
        if status[1] == b"100":
            return 0
        if self._unanswered_are_heads.popleft() or status[1] in _WITHOUT_BODY:
            return 0
        return _body_length(head, is_optional=False)


def _body_length(head: bytes, *, is_optional: bool) -> int | None:
    """Return the declared length, or None for a chunked body. An ambiguous head is not followed."""
    count = head.count(b"\ncontent-length") + head.count(b"\ntransfer-encoding")
    if not count and is_optional:
        return 0
    if count == 1 and (length := _LENGTH.search(head)):
        return int(length[1])
    if count == 1 and _CHUNKED.search(head):
        return None
    raise _UnknownFramingError
