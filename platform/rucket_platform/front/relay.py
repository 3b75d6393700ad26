"""Two connections that are one: what comes in at one side goes out at the other one."""

from __future__ import annotations

import asyncio
import socket
import struct
from typing import TYPE_CHECKING, Final, cast

if TYPE_CHECKING:
    from collections.abc import Callable

Ends = tuple[tuple[str, int], tuple[str, int]]
"""Host and port of whoever is there, and our own."""

_UNSENT_BYTES_MAX: Final = 256 * 1024
"""Kept for a side that reads slowly, besides what came in at once; then the other one waits."""

_KEEPALIVE: Final = {
    socket.TCP_KEEPIDLE: 30,
    socket.TCP_KEEPINTVL: 10,
    socket.TCP_KEEPCNT: 3,
}
"""A machine that has vanished ends its connections in a minute; one that is silent keeps them."""

_RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)


class Side(asyncio.Protocol):
    """One of two connections.

    Args:
        on_made: Is called with this side as soon as it is connected.
        on_lost: Is called when it is no more.

    Attributes:
        has_ended: Whether it says no more. It may still listen.
        heard_s: When it has last said something, or was made, by the event loop's clock.
    """

    def __init__(self, on_made: Callable[[Side], None] | None, on_lost: Callable[[], None]) -> None:
        self.has_ended = False
        self._loop = asyncio.get_running_loop()
        self.heard_s = self._loop.time()
        self._on_made = on_made
        self._on_lost = on_lost
        self._transport: asyncio.Transport
        self._other: Side | None = None
        self._early: list[bytes] = []
        self._is_lost = False

    # --- what the event loop calls

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """It is connected."""
        self._transport = cast("asyncio.Transport", transport)  # uvloop's are no subclasses
        self._transport.set_write_buffer_limits(high=_UNSENT_BYTES_MAX)
        self._set(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in _KEEPALIVE.items():
            self._set(socket.IPPROTO_TCP, option, value)
        if self._on_made is not None:
            self._on_made(self)

    def data_received(self, data: bytes) -> None:
        """Pass it on, or keep it until there is somebody to pass it on to."""
        self.heard_s = self._loop.time()
        if self._other is not None:
            self._other.send(data)
        else:
            self._early.append(data)
            self.pause()

    def eof_received(self) -> bool:
        """Pass it on."""
        self.has_ended = True
        if self._other is not None:
            self._other.finish()
        return True  # it stays open: an answer may still be on its way to it

    def pause_writing(self) -> None:
        """Let the other side wait until this one has read more."""
        if self._other is not None:
            self._other.pause()

    def resume_writing(self) -> None:
        """Let the other side go on."""
        if self._other is not None:
            self._other.resume()

    def connection_lost(self, exc: Exception | None) -> None:
        """Break the other side off as well: an answer that was cut must not look whole."""
        del exc
        self._is_lost = True
        if self._other is not None and not (self.has_ended and self._other.has_ended):
            self._other.reset()
        self._on_lost()

    # --- what the other side and the listener call

    def join(self, other: Side) -> None:
        """Let the other side hear what this one says, and has said already. Both have to."""
        self._other = other
        if self._is_lost:
            other.reset()
            return
        for data in self._early:
            other.send(data)
        self._early.clear()
        if self.has_ended:
            other.finish()
        self.resume()

    def ends(self) -> Ends | None:
        """Its ends; None if it broke before they were known."""
        peer, own = map(self._transport.get_extra_info, ("peername", "sockname"))
        return (peer[:2], own[:2]) if peer and own else None

    def send(self, data: bytes) -> None:
        """Say something to this side."""
        self._transport.write(data)

    def finish(self) -> None:
        """Say that nothing more comes; if that was the last word of both, the connection ends."""
        if not self._is_lost:
            self._transport.write_eof()
        if self.has_ended and self._other is not None:
            self._transport.close()
            self._other.close()

    def close(self) -> None:
        """End it when all is sent."""
        self._transport.close()

    def reset(self) -> None:
        """Break it off, so that whoever is there knows that it was no regular end."""
        if not self._is_lost:
            self._set(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
            self._transport.abort()

    def pause(self) -> None:
        """Hear no more for now."""
        self._transport.pause_reading()

    def resume(self) -> None:
        """Hear again."""
        if not self.has_ended and not self._is_lost:
            self._transport.resume_reading()

    def _set(self, level: int, option: int, value: int | bytes) -> None:
        self._transport.get_extra_info("socket").setsockopt(level, option, value)
