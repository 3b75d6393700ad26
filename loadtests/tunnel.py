"""Carries a worker's connection to the Locust master over the worker's standard streams.

SSH then authenticates and encrypts the connection. Unlike port forwarding, this works with any
sshd configuration, cannot expose a port, and ends the worker as soon as the master exits.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

import gevent

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable
    from typing import Any

LOOPBACK = "127.0.0.1"
_BLOCK_BYTES = 64 * 1024


def relay(connection: socket.socket, reader: Any, writer: Any) -> None:
    """Copy between a socket and two cooperative buffered files, until either side closes."""

    def write(block: bytes) -> None:
        writer.write(block)
        writer.flush()

    copies = [
        gevent.spawn(_copy, reader.read1, connection.sendall),
        gevent.spawn(_copy, connection.recv, write),
    ]
    with connection:
        try:
            gevent.wait(copies, count=1)
        finally:
            gevent.killall(copies)


def _copy(read: Callable[[int], bytes], write: Callable[[bytes], None]) -> None:
    with suppress(OSError):
        for block in iter(partial(read, _BLOCK_BYTES), b""):
            write(block)
