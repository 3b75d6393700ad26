"""Relays data in both directions between two TCP connections."""

from __future__ import annotations

import asyncio
import socket
import struct
from typing import TYPE_CHECKING, Final, cast

if TYPE_CHECKING:
    from collections.abc import Callable

AddressPair = tuple[tuple[str, int], tuple[str, int]]
"""The remote and the local address of a connection."""

_UNSENT_BYTES_MAX: Final = 256 * 1024
"""The write buffer size above which reading from the opposite connection is paused."""

_KEEPALIVE: Final = {
    socket.TCP_KEEPIDLE: 30,
    socket.TCP_KEEPINTVL: 10,
    socket.TCP_KEEPCNT: 3,
}
"""TCP keepalive settings that detect a dead peer within a minute and keep idle connections open."""

_RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)


class RelayConnection(asyncio.Protocol):
    """One of the two connections of a relay.

    Args:
        on_connected: Called with this side as soon as it is connected.
        on_lost: Called when the connection has closed.

    Attributes:
        received_eof: Whether the peer has sent EOF. The peer may still be reading.
        last_received_s: The event loop time at which data was last received. Initially, the time at
            which this object was created.
    """

    def __init__(
        self, on_connected: Callable[[RelayConnection], None] | None, on_lost: Callable[[], None]
    ) -> None:
        self.received_eof = False
        self._loop = asyncio.get_running_loop()
        self.last_received_s = self._loop.time()
        self._on_connected = on_connected
        self._on_lost = on_lost
        self._transport: asyncio.Transport
        self._other: RelayConnection | None = None
        self._buffered: list[bytes] = []
        self._is_lost = False

    # --- Event loop callbacks

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Configure the socket and call `on_connected`."""
        # uvloop transports are not subclasses.
        self._transport = cast("asyncio.Transport", transport)
        self._transport.set_write_buffer_limits(high=_UNSENT_BYTES_MAX)
        self._set_option(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in _KEEPALIVE.items():
            self._set_option(socket.IPPROTO_TCP, option, value)
        if self._on_connected is not None:
            self._on_connected(self)

    def data_received(self, data: bytes) -> None:
        """Forward the data, or buffer it until the other side is connected."""
        self.last_received_s = self._loop.time()
        if self._other is not None and self._may_forward():
            self._forward(self._other, data)
        else:
            self._buffered.append(data)
            self.pause()

    def eof_received(self) -> bool:
        """Forward the EOF to the other side."""
        self.received_eof = True
        if self._other is not None:
            self._other.send_eof()
        return True  # Keep the connection open, because a response may still be on its way.

    def pause_writing(self) -> None:
        """Pause reading from the other side until this side's write buffer drains."""
        if self._other is not None:
            self._other.pause()

    def resume_writing(self) -> None:
        """Resume reading from the other side."""
        if self._other is not None:
            self._other.resume()

    def connection_lost(self, exc: Exception | None) -> None:
        """Reset the other side, unless both directions have ended cleanly.

        The reset prevents a truncated response from appearing complete.
        """
        del exc
        self._is_lost = True
        if self._other is not None and not (self.received_eof and self._other.received_eof):
            self._other.reset()
        self._on_lost()

    # --- Methods for the other side and the listener

    def join(self, other: RelayConnection) -> None:
        """Forward buffered and future data to `other`. Must be called on both sides."""
        self._other = other
        if self._is_lost:
            other.reset()
            return
        for data in self._buffered:
            self._forward(other, data)
        self._buffered.clear()
        if self.received_eof:
            other.send_eof()
        self.resume()

    def leave(self) -> None:
        """Abort this side without affecting the other side."""
        self._other = None
        self.reset()

    def addresses(self) -> AddressPair | None:
        """Return the remote and local addresses, or None if the connection has already failed."""
        peer, local = map(self._transport.get_extra_info, ("peername", "sockname"))
        return (peer[:2], local[:2]) if peer and local else None

    def send(self, data: bytes) -> None:
        """Write data to this side's peer."""
        self._transport.write(data)

    def send_eof(self) -> None:
        """Send EOF to this side's peer. Close both connections if both directions have ended."""
        if not self._is_lost:
            self._transport.write_eof()
        if self.received_eof and self._other is not None:
            self._transport.close()
            self._other.close()

    def close(self) -> None:
        """Close the connection after flushing its write buffer."""
        self._transport.close()

    def reset(self) -> None:
        """Abort the connection with a TCP reset, so that the peer sees an error."""
        if not self._is_lost:
            self._set_option(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
            self._transport.abort()

    def pause(self) -> None:
        """Pause reading."""
        self._transport.pause_reading()

    def resume(self) -> None:
        """Resume reading."""
        if not (self.received_eof or self._is_lost or self._buffered):
            self._transport.resume_reading()

    def _may_forward(self) -> bool:
        return True

    def _forward(self, other: RelayConnection, data: bytes) -> None:
        other.send(data)

    def _set_option(self, level: int, option: int, value: int | bytes) -> None:
        self._transport.get_extra_info("socket").setsockopt(level, option, value)
