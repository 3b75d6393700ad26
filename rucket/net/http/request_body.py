"""Buffers for incoming request bodies.

The kernel reads a body of known length directly into the buffer that the application receives. The
buffer starts small and grows only as data arrives, so a large Content-Length alone costs no memory.
llhttp decodes chunked bodies. Source: RFC 9112 §6 and §7.
"""

from __future__ import annotations

from typing import Final, Protocol

import httptools
from typing_extensions import override

from rucket.model.encoding.raw_buffers import uninitialized

SMALL_BUFFER_BYTES: Final = 64 * 1024
LARGE_BUFFER_BYTES: Final = 1024 * 1024
FRAMING_BYTES_MAX: Final = 4 * 1024
"""The number of bytes by which the last buffer of a body may exceed the normal size.

This avoids an extra buffer when chunk signatures make a body slightly larger than a round size.
"""

_CHUNKED_HEAD = b"POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n"


class MalformedBodyError(Exception):
    """The chunked encoding of a body is invalid."""


class BufferBudget(Protocol):
    """The memory budget for large buffers."""

    def acquire(self, size_bytes: int) -> bool:
        """Tries to reserve memory for a buffer. A successful call must be followed by `release`."""
        ...

    def release(self, size_bytes: int) -> None:
        """Releases the reservation for a buffer that was handed over or discarded."""
        ...


class IncomingBody(Protocol):
    """A connection's interface to an incoming request body."""

    __slots__ = ()

    @property
    def is_ready(self) -> bool:
        """Whether it is time to call `take`, because the buffer is full or the body has ended."""
        ...

    @property
    def has_data(self) -> bool:
        """Whether `take` would return some bytes."""
        ...

    @property
    def has_ended(self) -> bool:
        """Whether the whole body has arrived, even if it has not been taken yet."""
        ...

    @property
    def has_trailing_data(self) -> bool:
        """Whether data after the body was discarded. If so, the connection cannot be reused."""
        ...

    def take(self) -> bytes | bytearray:
        """Returns the buffered bytes, which the caller then owns."""
        ...

    def feed(self, data: bytearray) -> None:
        """Consumes the leading bytes of `data`, up to the end of the body.

        Raises:
            MalformedBodyError: the body's framing is invalid.
        """
        ...

    def discard(self) -> None:
        """Discards the buffered bytes."""
        ...


class NoIncomingBody(IncomingBody):
    """An empty placeholder for requests without a body."""

    is_ready = True
    has_data = False
    has_ended = True
    has_trailing_data = False

    @override
    def take(self) -> bytes:
        return b""

    @override
    def feed(self, data: bytearray) -> None:
        """Consumes nothing, because all data belongs to the next request."""

    @override
    def discard(self) -> None:
        """Does nothing."""


class SizedBody(IncomingBody):
    """A body of known length.

    Args:
        size_bytes: the length, which must be positive.
        budget: the budget for large buffers. Small buffers are used when it is exhausted.
    """

    __slots__ = ("_budget", "_buffer", "_filled_bytes", "_is_large", "_remaining_bytes")

    has_trailing_data = False

    def __init__(self, size_bytes: int, budget: BufferBudget) -> None:
        self._remaining_bytes = size_bytes  # bytes not yet received
        self._budget = budget
        self._is_large = False
        self._buffer = bytearray()
        self._filled_bytes = 0

    @property
    @override
    def is_ready(self) -> bool:
        return self._remaining_bytes == 0 or (
            self._filled_bytes == len(self._buffer) and self._filled_bytes > 0
        )

    @property
    @override
    def has_data(self) -> bool:
        return self._filled_bytes > 0

    @property
    @override
    def has_ended(self) -> bool:
        return self._remaining_bytes == 0

    def space(self) -> memoryview:
        """Returns the unused part of the buffer.

        If no space is left, the buffered data is ready to be read.
        """
        if not self._buffer:
            self._buffer = bytearray(_buffer_size(self._remaining_bytes, SMALL_BUFFER_BYTES))
        return memoryview(self._buffer)[self._filled_bytes :]

    def advance(self, size_bytes: int) -> None:
        """Records that `size_bytes` bytes were read into `space`."""
        self._filled_bytes += size_bytes
        self._remaining_bytes -= size_bytes
        if self._remaining_bytes and self._filled_bytes == len(self._buffer) and not self._is_large:
            self._grow()

    def _grow(self) -> None:
        size_bytes = _buffer_size(self._filled_bytes + self._remaining_bytes, LARGE_BUFFER_BYTES)
        if not self._budget.acquire(size_bytes):
            return
        self._is_large = True
        grown = uninitialized(size_bytes)
        grown[: self._filled_bytes] = self._buffer
        self._buffer = grown

    @override
    def take(self) -> bytearray:
        is_full = self._filled_bytes == len(self._buffer)
        data = self._buffer if is_full else self._buffer[: self._filled_bytes]
        self.discard()
        return data

    @override
    def feed(self, data: bytearray) -> None:
        while data and not self.is_ready:
            if not self._buffer and len(data) >= self._remaining_bytes <= SMALL_BUFFER_BYTES:
                # The whole body arrived with the headers, as most small bodies do.
                self._buffer = data[: self._remaining_bytes]
                size_bytes = self._remaining_bytes
            else:
                with self.space() as space:
                    size_bytes = min(len(space), len(data))
                    space[:size_bytes] = memoryview(data)[:size_bytes]
            self.advance(size_bytes)
            del data[:size_bytes]

    @override
    def discard(self) -> None:
        if self._is_large:
            self._is_large = False
            self._budget.release(len(self._buffer))
        self._buffer = bytearray()
        self._filled_bytes = 0


def _buffer_size(remaining_bytes: int, default_bytes: int) -> int:
    return (
        remaining_bytes if remaining_bytes <= default_bytes + FRAMING_BYTES_MAX else default_bytes
    )


class ChunkedBody(IncomingBody):
    """A body with chunked transfer encoding.

    Pipelined data that arrives with the last chunk is discarded, because the parser does not report
    where it starts. A client can still reuse the connection if it waits for the response before
    sending its next request.
    """

    has_ended = False
    has_trailing_data = False

    def __init__(self) -> None:
        self._parser: httptools.HttpRequestParser | None = httptools.HttpRequestParser(self)
        self._parser.feed_data(_CHUNKED_HEAD)
        self._buffer = bytearray()

    @property
    @override
    def is_ready(self) -> bool:
        return self.has_ended or len(self._buffer) >= SMALL_BUFFER_BYTES

    @property
    @override
    def has_data(self) -> bool:
        return bool(self._buffer)

    def on_body(self, data: bytes) -> None:
        """Parser callback that buffers decoded body data."""
        if not self.has_ended:
            self._buffer += data

    def on_message_begin(self) -> None:
        """Parser callback for the start of a request, including a pipelined request."""
        self.has_trailing_data = self.has_ended

    def on_message_complete(self) -> None:
        """Parser callback for the end of the body."""
        self.has_ended = True

    @override
    def take(self) -> bytearray:
        data, self._buffer = self._buffer, bytearray()
        return data

    @override
    def feed(self, data: bytearray) -> None:
        if self.has_ended or not data or self._parser is None:
            return
        try:
            self._parser.feed_data(bytes(data))
        except httptools.HttpParserError as error:
            self.has_trailing_data = True
            if not self.has_ended:
                raise MalformedBodyError(str(error)) from error
        data.clear()

    @override
    def discard(self) -> None:
        self._parser = None  # Its callbacks refer back to this object.
        self._buffer = bytearray()
