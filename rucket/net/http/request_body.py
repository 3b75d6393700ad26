"""Buffers for incoming request bodies.

The kernel or the TLS layer reads a body directly into the buffer that the application receives. The
buffer starts small and grows only as data arrives, so a large Content-Length alone costs no memory.
A client that fills a large buffer without a pause gets bulk buffers while memory is plentiful,
because each buffer costs several thread hand-offs. Source: RFC 9112 §6 and §7.
"""

from __future__ import annotations

from typing import Final, Protocol, override

from rucket.model.encoding.raw_buffers import uninitialized
from rucket.net.http.chunk_framing import ChunkFraming, MalformedBodyError

SMALL_BUFFER_BYTES: Final = 64 * 1024
LARGE_BUFFER_BYTES: Final = 1024 * 1024
BULK_BUFFER_BYTES: Final = 4 * 1024 * 1024
FRAMING_BYTES_MAX: Final = 4 * 1024
"""The number of bytes by which the last buffer of a body may exceed the normal size.

This avoids an extra buffer when chunk signatures make a body slightly larger than a round size.
"""

READ_AHEAD_BYTES_MAX: Final = 256 * 1024
"""How far a read may go beyond the current chunk, and therefore beyond the end of the body."""

_UNKNOWN_BYTES: Final = 1 << 80


class BufferBudget(Protocol):
    """The memory budget for large buffers."""

    def acquire(self, size_bytes: int) -> bool:
        """Tries to reserve memory for a buffer. A successful call must be followed by `release`."""
        ...

    def acquire_spare(self, size_bytes: int) -> bool:
        """Like `acquire`, but succeeds only while much of the budget is unused."""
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

    def take(self) -> bytes | bytearray:
        """Returns the buffered bytes, which the caller then owns."""
        ...

    def feed(self, data: bytearray) -> None:
        """Consumes the leading bytes of `data`, up to the end of the body.

        If `data` has bytes left although the body is not ready, let the event loop run and call
        this method again.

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

    @override
    def take(self) -> bytes:
        return b""

    @override
    def feed(self, data: bytearray) -> None:
        """Consumes nothing, because all data belongs to the next request."""

    @override
    def discard(self) -> None:
        """Does nothing."""


class BufferedBody(IncomingBody):
    """A body that the kernel or the TLS layer reads directly into its buffer.

    Args:
        size_bytes: an upper bound for the length.
        budget: the budget for large and bulk buffers. Without it, all buffers are small.
    """

    __slots__ = (
        "_budget",
        "_buffer",
        "_filled_bytes",
        "_is_fast",
        "_is_large",
        "_lent_bytes",
        "_may_grow",
        "_remaining_bytes",
    )

    def __init__(self, size_bytes: int, budget: BufferBudget | None) -> None:
        self._remaining_bytes = size_bytes  # bytes not yet received
        self._budget = budget
        self._may_grow = True
        self._is_large = False  # whether the buffer is charged to the budget
        self._is_fast = False  # whether the client has filled the previous large buffer
        self._lent_bytes = 0  # the charge for a bulk buffer that the application has taken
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
        if not self._buffer and self._is_fast:
            self._grow()
        if not self._buffer:
            self._buffer = bytearray(_buffer_size(self._remaining_bytes, SMALL_BUFFER_BYTES))
        return memoryview(self._buffer)[self._filled_bytes :]

    def advance(self, size_bytes: int) -> bytes:
        """Records that `size_bytes` bytes were read into `space`.

        Returns:
            The bytes that were not consumed. They belong to the next request if the body has
            ended. Otherwise, pass them to `feed` before any further input.
        """
        self._filled_bytes += size_bytes
        self._remaining_bytes -= size_bytes
        if self._remaining_bytes and self._filled_bytes == len(self._buffer) and not self._is_large:
            self._grow()
        return b""

    def use_small_buffers(self) -> None:
        """Keeps all further buffers small, because the application reads slowly."""
        self._may_grow = False

    def _grow(self) -> None:
        if self._budget is None or not self._may_grow:
            return
        wanted_bytes = self._filled_bytes + self._remaining_bytes
        size_bytes = _buffer_size(wanted_bytes, BULK_BUFFER_BYTES)
        if not (self._is_fast and self._budget.acquire_spare(size_bytes)):
            size_bytes = _buffer_size(wanted_bytes, LARGE_BUFFER_BYTES)
            if not self._budget.acquire(size_bytes):
                self._is_fast = False
                return
        self._is_large = True
        grown = uninitialized(size_bytes)
        grown[: self._filled_bytes] = self._buffer
        self._buffer = grown

    @override
    def take(self) -> bytearray:
        if self._lent_bytes:
            self._release()
        data, size_bytes = self._buffer, len(self._buffer)
        self._is_fast = self._is_large and self._filled_bytes == size_bytes
        if self._is_large:
            # Not every application counts the buffers that it takes. A bulk buffer therefore stays
            # charged until the application asks for more data.
            self._is_large = False
            self._lent_bytes = size_bytes
            if size_bytes <= LARGE_BUFFER_BYTES + FRAMING_BYTES_MAX:
                self._release()
        if self._filled_bytes < size_bytes:
            try:
                del data[self._filled_bytes :]
            except BufferError:  # The event loop or a traceback still has a view of the buffer.
                data = data[: self._filled_bytes]
        self._buffer = bytearray()
        self._filled_bytes = 0
        return data

    @override
    def discard(self) -> None:
        if self._lent_bytes:
            self._release()
        if self._is_large:
            self._is_large = False
            self._lent_bytes = len(self._buffer)
            self._release()
        self._buffer = bytearray()
        self._filled_bytes = 0

    def _release(self) -> None:
        assert self._budget is not None, "the buffer was charged to the budget"
        self._budget.release(self._lent_bytes)
        self._lent_bytes = 0


class SizedBody(BufferedBody):
    """A body of known length, which must be positive."""

    __slots__ = ()

    @override
    def feed(self, data: bytearray) -> None:
        if self._lent_bytes:
            self._release()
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


def _buffer_size(remaining_bytes: int, default_bytes: int) -> int:
    return (
        remaining_bytes if remaining_bytes <= default_bytes + FRAMING_BYTES_MAX else default_bytes
    )


class ChunkedBody(BufferedBody):
    """A body with chunked transfer encoding.

    The framing is read into the buffer together with the data, and is removed after each read. Only
    the data that follows a size line in the same read is moved.
    """

    __slots__ = ("_error", "_framing")

    def __init__(self, budget: BufferBudget | None = None) -> None:
        super().__init__(_UNKNOWN_BYTES, budget)
        self._framing = ChunkFraming()
        self._error: str | None = None

    @property
    @override
    def is_ready(self) -> bool:
        return (
            self._remaining_bytes == 0
            or 0 < self._filled_bytes == len(self._buffer)
            or self._error is not None
        )

    @override
    def space(self) -> memoryview:
        return super().space()[: self._framing.data_bytes + READ_AHEAD_BYTES_MAX]

    @override
    def advance(self, size_bytes: int) -> bytes:
        """See `BufferedBody.advance`. The next call of `feed` reports invalid framing."""
        start = self._filled_bytes
        end = start + size_bytes
        try:
            data_end, consumed_end = self._framing.strip(self._buffer, start, end)
        except MalformedBodyError as error:
            self._error = str(error)
            return b""
        rest = bytes(self._buffer[consumed_end:end]) if consumed_end < end else b""
        if self._framing.has_ended:
            self._filled_bytes, self._remaining_bytes = data_end, 0
        else:
            super().advance(data_end - start)
        return rest

    @override
    def feed(self, data: bytearray) -> None:
        if self._lent_bytes:
            self._release()
        while data and not self.is_ready:
            with self.space() as space:
                size_bytes = min(len(space), len(data))
                space[:size_bytes] = memoryview(data)[:size_bytes]
            rest = self.advance(size_bytes)
            del data[: size_bytes - len(rest)]
            if rest:
                break
        if self._error is not None:
            raise MalformedBodyError(self._error)
