"""Bounds the data that the kernel accepts for a connection that is read slowly.

Linux grows a receive buffer to several MiB. A client that has filled the buffer sees no progress
until the server has read all of it, and can time out. Source: socket(7) and tcp(7).
"""

from __future__ import annotations

import socket
from typing import Final

BOUNDED_BYTES: Final = 384 * 1024
"""This size stays within the default of ``net.core.rmem_max``, which the kernel doubles."""

_SO_BUF_LOCK: Final = 72
"""Setting a size turns automatic tuning off. Since Linux 5.14, this option turns it on again."""


def excess_bytes(sock: socket.socket) -> int:
    """Returns how far earlier requests have grown a buffer beyond the bound.

    TCP cannot take back a window that it has offered, so a bound does not keep that data out.
    """
    try:
        return max(sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) - BOUNDED_BYTES, 0)
    except OSError:
        return 0


class BoundedBuffer:
    """The receive buffer of one socket, from the time at which it is bounded."""

    def __init__(self, sock: socket.socket) -> None:
        """Bounds the buffer. Raises OSError if the socket is closed."""
        self._socket = sock
        self._usual_bytes = sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF)
        self._resize(BOUNDED_BYTES)

    def restore(self) -> None:
        """Ends the bound. Raises OSError if the socket is closed, or if the kernel is too old."""
        self._resize(self._usual_bytes)
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_BUF_LOCK, 0)

    def _resize(self, size_bytes: int) -> None:
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size_bytes // 2)
