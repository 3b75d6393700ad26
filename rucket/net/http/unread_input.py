"""Detects input that a client has sent in time, but that a busy event loop has not read yet."""

from __future__ import annotations

import asyncio
import fcntl
import termios
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import socket
    from collections.abc import AsyncIterator

_GRACE_S: Final = 1.0
_ZERO: Final = bytes(4)


def has_unread_input(descriptor: int) -> bool:
    """Whether bytes are waiting in a socket's receive buffer. A closed socket has none."""
    try:
        return fcntl.ioctl(descriptor, termios.FIONREAD, _ZERO) != _ZERO
    except OSError, ValueError:
        return False


@asynccontextmanager
async def input_timeout(client: socket.socket, timeout_s: float) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, but is extended once if the client's input is waiting."""
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(None) as timeout:

        def expire() -> None:
            grace_s = _GRACE_S if has_unread_input(client.fileno()) else 0
            timeout.reschedule(loop.time() + grace_s)

        timer = loop.call_later(timeout_s, expire)
        try:
            yield
        finally:
            timer.cancel()
