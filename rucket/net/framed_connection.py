"""A stream of bytes as a `Connection`: messages one behind the other.

Each message is a u32, little-endian, with the length of what follows, then that many bytes.
"""

from __future__ import annotations

import asyncio
import enum
import struct
from collections import deque
from typing import TYPE_CHECKING, cast

from rucket.ports.transport import MESSAGE_SIZE_BYTES_MAX, ConnectionLostError

if TYPE_CHECKING:
    from collections.abc import Callable

_LENGTH = struct.Struct("<I")
_RECEIVED_BYTES_MAX = 32 * 1024 * 1024
_UNSENT_BYTES_MAX = 256 * 1024 * 1024


@enum.unique
class FramingFault(enum.StrEnum):
    """The ways in which bytes can fail to be a message."""

    OVERSIZE = "the other side announced a message that is too large"
    TRUNCATED = "the other side was gone in the middle of a message"


class FramedConnection(asyncio.Protocol):
    """Splits what arrives into messages, and gathers what is sent in one turn into one write.

    Args:
        on_connected: called before anything arrives.

    Attributes:
        transport: None before there is a connection.
        fault: how the other side broke the framing, if that ended the connection.
    """

    def __init__(self, on_connected: Callable[[FramedConnection], None] | None = None) -> None:
        self._on_connected = on_connected
        self._loop = asyncio.get_running_loop()
        self.transport: asyncio.Transport | None = None
        self._partial = bytearray()
        self._received: deque[bytes] = deque()
        self._received_bytes = 0
        self._reading_paused = False
        self._waiter: asyncio.Future[None] | None = None
        self._unsent: list[bytes] = []
        self._lost = False
        self._is_closed = False
        self.fault: FramingFault | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """See `asyncio.BaseProtocol`."""
        # uvloop's transports have the methods, but not the base class.
        self.transport = cast("asyncio.Transport", transport)
        if self._is_closed:  # its handshake was given up in its last moment
            self.transport.abort()
        if self._on_connected is not None:
            self._on_connected(self)

    def data_received(self, data: bytes) -> None:
        """See `asyncio.Protocol`."""
        partial = self._partial
        partial += data
        size_bytes = len(partial)
        taken, start = 0, _LENGTH.size
        while start <= size_bytes:
            end = start + _LENGTH.unpack_from(partial, taken)[0]
            if end > size_bytes:
                if end - start > MESSAGE_SIZE_BYTES_MAX:
                    self.fault = FramingFault.OVERSIZE
                    self.abort()
                break
            self._received.append(bytes(partial[start:end]))
            taken, start = end, end + _LENGTH.size
        if taken:
            del partial[:taken]
            self._received_bytes += taken
            self._wake()
        if self._received_bytes > _RECEIVED_BYTES_MAX and not self._reading_paused:
            assert self.transport is not None
            self.transport.pause_reading()
            self._reading_paused = True

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's name
        """See `asyncio.BaseProtocol`."""
        self._lost = True
        if self._partial and not self._is_closed:
            self.fault = FramingFault.TRUNCATED
        self._wake()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def send(self, message: bytes) -> None:
        """See `Connection.send`."""
        if not self._unsent:
            self._loop.call_soon(self._flush)
        self._unsent += (_LENGTH.pack(len(message)), message)

    def _flush(self) -> None:
        """Writes what was sent in this turn. A peer that reads nothing for long is cut off."""
        transport, unsent = self.transport, self._unsent
        if transport is not None and unsent and not transport.is_closing():
            if transport.get_write_buffer_size() > _UNSENT_BYTES_MAX:
                self.abort()
            else:
                transport.write(b"".join(unsent))
        unsent.clear()

    async def receive(self) -> list[bytes]:
        """See `Connection.receive`."""
        while not self._received:
            if self._lost:
                raise ConnectionLostError(self.fault or "the other side is gone")
            self._waiter = self._loop.create_future()
            await self._waiter
        messages = list(self._received)
        self._received.clear()
        self._received_bytes = 0
        if self._reading_paused and self.transport is not None:
            self.transport.resume_reading()
            self._reading_paused = False
        return messages

    def put_back(self, messages: list[bytes]) -> None:
        """Has `receive` return these first."""
        self._received.extendleft(reversed(messages))
        self._received_bytes += sum(map(len, messages))

    def close(self) -> None:
        """See `Connection.close`."""
        self._is_closed = True
        if self.transport is not None:
            self._flush()
            self.transport.close()

    def abort(self) -> None:
        """Ends the connection at once, whatever is unsent."""
        self._is_closed = True
        if self.transport is not None:
            self.transport.abort()
