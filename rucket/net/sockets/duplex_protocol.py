"""Implements the `Duplex` port on an asyncio transport."""

from __future__ import annotations

import asyncio
import socket
import threading
from contextlib import suppress
from typing import TYPE_CHECKING, Final, override

from rucket.net.sockets.client_transports import close_transport, release_protocol
from rucket.ports.duplex import Duplex

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.disk import Buffer
    from rucket.ports.duplex import DuplexHandler

_READ_BYTES: Final = 512 * 1024
TCP_NOTSENT_LOWAT: Final = 25  # Linux has the option, but conda's Python builds lack the constant.
_UNSENT_BYTES_MAX: Final = 1024 * 1024
"""The maximum number of unsent bytes in the kernel's socket buffer. The buffer is limited because
urgent messages cannot overtake data that is already in it.
"""

_JOINED_BYTES_MAX: Final = 160 * 1024
"""Buffers up to this total size are joined before they are sent, because copying them is cheaper
than sending a separate TLS record for each frame header.
"""

_per_thread = threading.local()


def limit_send_delay(sock: socket.socket) -> None:
    """Sends small messages immediately, and limits the data that can be queued ahead of them."""
    with suppress(OSError):  # the connection may already be closed
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, _UNSENT_BYTES_MAX)


class DuplexProtocol(asyncio.BufferedProtocol, Duplex):
    """Takes over an open transport and passes its events to `handler`.

    Args:
        on_lost: called after the handler has been notified that the connection is closed.
    """

    def __init__(
        self,
        transport: asyncio.Transport,
        handler: DuplexHandler,
        on_lost: Callable[[], None] = lambda: None,
    ) -> None:
        self._transport = transport
        self._handler = handler
        self._on_lost = on_lost
        self._has_space = self._is_reading = self._is_open = True
        # The handler consumes the buffer immediately, so the connections of a loop can share it.
        if not hasattr(_per_thread, "buffer"):
            _per_thread.buffer = memoryview(bytearray(_READ_BYTES))
        self._buffer: memoryview = _per_thread.buffer
        limit_send_delay(transport.get_extra_info("socket"))
        transport.set_protocol(self)
        handler.opened(self)

    @override
    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    @override
    def buffer_updated(self, nbytes: int) -> None:
        self._handler.received(self._buffer[:nbytes])

    @override
    def eof_received(self) -> None:
        self._is_open = False

    @override
    def pause_writing(self) -> None:
        self._has_space = False

    @override
    def resume_writing(self) -> None:
        self._has_space = True
        # The TLS layer calls this in the middle of a write, and is not reentrant.
        asyncio.get_running_loop().call_soon(self._notify_writable)

    def _notify_writable(self) -> None:
        if self.is_writable:
            self._handler.writable()

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        self._is_open = False
        handler, on_lost = self._handler, self._on_lost
        del self._handler, self._on_lost  # Both refer back to this object.
        release_protocol(self._transport)
        try:
            handler.closed()
        finally:
            on_lost()

    @property
    @override
    def is_writable(self) -> bool:
        return self._has_space and self._is_open and not self._transport.is_closing()

    @override
    def write(self, buffers: Sequence[Buffer]) -> None:
        if sum(map(len, buffers)) <= _JOINED_BYTES_MAX:
            self._transport.write(b"".join(buffers))
        else:
            self._transport.writelines(buffers)

    @override
    def set_reading(self, *, enabled: bool) -> None:
        if enabled != self._is_reading and self._is_open:
            self._is_reading = enabled
            self._transport.resume_reading() if enabled else self._transport.pause_reading()

    @override
    def close(self) -> None:
        if self._is_open:
            self._is_open = False
            close_transport(self._transport)

    @override
    def abort(self) -> None:
        self._is_open = False
        self._transport.abort()
