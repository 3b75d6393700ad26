"""The body of a request on its way in.

A body of known length is read by the kernel straight into the buffer that the application gets.
That one begins small and grows only for those who really send: announcing costs us nothing. One in
chunks is taken apart by llhttp. Source: RFC 9112 §6 and §7.
"""

from __future__ import annotations

from typing import Final, Protocol

import httptools
from typing_extensions import override

SMALL_PIECE_BYTES: Final = 64 * 1024
LARGE_PIECE_BYTES: Final = 1024 * 1024

_CHUNKED_HEAD = b"POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n"


class MalformedBodyError(Exception):
    """The chunks of a body aren't chunks."""


class BufferRoom(Protocol):
    """The memory budget of large buffers."""

    def acquire(self, size_bytes: int) -> bool:
        """Whether there may be another one; then `release` has to follow."""
        ...

    def release(self, size_bytes: int) -> None:
        """One has been handed over, or given up."""
        ...


class IncomingBody(Protocol):
    """A body, as a connection sees it."""

    __slots__ = ()

    @property
    def is_ready(self) -> bool:
        """Whether `take` should be called: there is a full piece, or the end."""
        ...

    @property
    def has_some(self) -> bool:
        """Whether `take` would return some bytes."""
        ...

    @property
    def has_ended(self) -> bool:
        """Whether all of it has come in, taken or not."""
        ...

    @property
    def is_followed(self) -> bool:
        """Whether something came right behind it, and is lost: the connection can't go on."""
        ...

    def take(self) -> bytes | bytearray:
        """The bytes that have come in since; the caller's from now on."""
        ...

    def feed(self, data: bytearray) -> None:
        """Takes what belongs to the body from the beginning of `data`, and removes it there.

        Raises:
            MalformedBodyError: it can't be what it should.
        """
        ...

    def discard(self) -> None:
        """Gives up what has come in."""
        ...


class NoIncomingBody(IncomingBody):
    """Of a request without one."""

    is_ready = True
    has_some = False
    has_ended = True
    is_followed = False

    @override
    def take(self) -> bytes:
        return b""

    @override
    def feed(self, data: bytearray) -> None:
        """Leaves all of it to the next request."""

    @override
    def discard(self) -> None:
        """There is nothing."""


class SizedBody(IncomingBody):
    """A body of known length.

    Args:
        size_bytes: more than 0.
        room: for large buffers; where there is none, the bytes come in small ones.
    """

    __slots__ = ("_buffer", "_filled_bytes", "_is_large", "_left_bytes", "_room")

    is_followed = False

    def __init__(self, size_bytes: int, room: BufferRoom) -> None:
        self._left_bytes = size_bytes  # beyond what is in the buffer
        self._room = room
        self._is_large = False
        self._buffer = bytearray()
        self._filled_bytes = 0

    @property
    @override
    def is_ready(self) -> bool:
        return self._left_bytes == 0 or (
            self._filled_bytes == len(self._buffer) and self._filled_bytes > 0
        )

    @property
    @override
    def has_some(self) -> bool:
        return self._filled_bytes > 0

    @property
    @override
    def has_ended(self) -> bool:
        return self._left_bytes == 0

    def space(self) -> memoryview:
        """Where the next bytes belong; not empty while the body hasn't ended and isn't ready."""
        if not self._buffer:
            self._buffer = bytearray(min(self._left_bytes, SMALL_PIECE_BYTES))
        return memoryview(self._buffer)[self._filled_bytes :]

    def advance(self, size_bytes: int) -> None:
        """So many bytes have come into `space`."""
        self._filled_bytes += size_bytes
        self._left_bytes -= size_bytes
        if self._left_bytes and self._filled_bytes == len(self._buffer) and not self._is_large:
            self._grow()

    def _grow(self) -> None:
        size_bytes = min(self._filled_bytes + self._left_bytes, LARGE_PIECE_BYTES)
        if not self._room.acquire(size_bytes):
            return
        self._is_large = True
        grown = bytearray(size_bytes)
        grown[: self._filled_bytes] = self._buffer
        self._buffer = grown

    @override
    def take(self) -> bytearray:
        is_whole = self._filled_bytes == len(self._buffer)
        piece = self._buffer if is_whole else self._buffer[: self._filled_bytes]
        self.discard()
        return piece

    @override
    def feed(self, data: bytearray) -> None:
        while data and not self.is_ready:
            if not self._buffer and len(data) >= self._left_bytes <= SMALL_PIECE_BYTES:
                # All of it came with the head, as that of most small ones does.
                self._buffer = data[: self._left_bytes]
                size_bytes = self._left_bytes
            else:
                with self.space() as space:
                    size_bytes = min(len(space), len(data))
                    space[:size_bytes] = data[:size_bytes]
            self.advance(size_bytes)
            del data[:size_bytes]

    @override
    def discard(self) -> None:
        if self._is_large:
            self._is_large = False
            self._room.release(len(self._buffer))
        self._buffer = bytearray()
        self._filled_bytes = 0


class ChunkedBody(IncomingBody):
    """A body in chunks. What comes with its end, before the answer, isn't looked at: the parser
    doesn't say where it begins. Clients wait for the answer, and may go on then.
    """

    has_ended = False
    is_followed = False

    def __init__(self) -> None:
        self._parser = httptools.HttpRequestParser(self)
        self._parser.feed_data(_CHUNKED_HEAD)
        self._piece = bytearray()

    @property
    @override
    def is_ready(self) -> bool:
        return self.has_ended or len(self._piece) >= SMALL_PIECE_BYTES

    @property
    @override
    def has_some(self) -> bool:
        return bool(self._piece)

    def on_body(self, data: bytes) -> None:
        """Called by the parser."""
        if not self.has_ended:
            self._piece += data

    def on_message_begin(self) -> None:
        """Called by the parser, for what it takes for the next request as well."""
        self.is_followed = self.has_ended

    def on_message_complete(self) -> None:
        """Called by the parser."""
        self.has_ended = True

    @override
    def take(self) -> bytearray:
        piece, self._piece = self._piece, bytearray()
        return piece

    @override
    def feed(self, data: bytearray) -> None:
        if self.has_ended or not data:
            return
        try:
            self._parser.feed_data(bytes(data))
        except httptools.HttpParserError as error:
            self.is_followed = True
            if not self.has_ended:
                raise MalformedBodyError(str(error)) from error
        data.clear()

    @override
    def discard(self) -> None:
        self._piece = bytearray()
