"""Implements `Connection` on a byte stream with length-prefixed messages.

Each message is a little-endian u32 length followed by that many bytes.
"""

from __future__ import annotations

import asyncio
import enum
import struct
from collections import deque
from typing import TYPE_CHECKING, cast

from rucket.net.sockets.client_transports import close_transport
from rucket.ports.transport import MESSAGE_SIZE_BYTES_MAX, ConnectionLostError

if TYPE_CHECKING:
    from collections.abc import Callable

_LENGTH = struct.Struct("<I")
_RECEIVED_BYTES_MAX = 32 * 1024 * 1024
_UNSENT_BYTES_MAX = 256 * 1024 * 1024


@enum.unique
class FramingFault(enum.StrEnum):
    """The ways in which a peer can violate the framing."""

    OVERSIZE = "the peer announced a message that is too large"
    TRUNCATED = "the other side disconnected in the middle of a message"


class FramedConnection(asyncio.Protocol):
    """Splits incoming bytes into messages.

    Messages that are sent in the same event loop iteration are combined into a single write.

    Args:
        on_connected: called when the connection is established, before any data arrives.

    Attributes:
        transport: None until the connection is established.
        fault: the framing violation that ended the connection, if any.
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
        # uvloop's transports implement the interface without inheriting from it.
        self.transport = cast("asyncio.Transport", transport)
        if self._is_closed:  # the handshake was cancelled just as it completed
            self.transport.abort()
        if self._on_connected is not None:
            self._on_connected(self)

    def data_received(self, data: bytes) -> None:
        """See `asyncio.Protocol`."""
        partial = self._partial
        partial += data
        size_bytes = len(partial)
        consumed, start = 0, _LENGTH.size
        while start <= size_bytes:
            end = start + _LENGTH.unpack_from(partial, consumed)[0]
            if end > size_bytes:
                if end - start > MESSAGE_SIZE_BYTES_MAX:
                    self.fault = FramingFault.OVERSIZE
                    self.abort()
                break
            self._received.append(bytes(partial[start:end]))
            consumed, start = end, end + _LENGTH.size
        if consumed:
            del partial[:consumed]
            self._received_bytes += consumed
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
        """Writes the queued messages.

        Disconnects a peer that lets too much unsent data accumulate.
        """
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
                raise ConnectionLostError(self.fault or "the peer has disconnected")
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
        """Pushes messages back, so that `receive` returns them first."""
        self._received.extendleft(reversed(messages))
        self._received_bytes += sum(map(len, messages))

    def close(self) -> None:
        """See `Connection.close`."""
        self._is_closed = True
        if self.transport is not None:
            self._flush()
            close_transport(self.transport)

    def abort(self) -> None:
        """Closes the connection immediately and discards unsent data."""
        self._is_closed = True
        if self.transport is not None:
            self.transport.abort()
