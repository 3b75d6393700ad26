"""Accepts connections, and backs off when the system runs out of descriptors or memory."""

from __future__ import annotations

import asyncio
import errno
import logging
import select
import socket
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

ACCEPT_RETRY_S: Final = 1.0
"""How long to stop accepting connections after running out of file descriptors or memory."""

ACCEPT_BATCH_SIZE: Final = 64

_OUT_OF_RESOURCES: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})

_logger = logging.getLogger(__name__)


class Acceptor:
    """Accepts connections on a socket, starting immediately.

    Args:
        listener: a non-blocking listening socket, which is closed by `close`.
        on_accept: called with each new connection, which is also non-blocking.
        batch_size: the most connections to accept in one iteration of the event loop.
        has_refused: may refuse and close a connection instead. It receives the client's address
            and a socket that is still blocking.
    """

    def __init__(
        self,
        listener: socket.socket,
        on_accept: Callable[[socket.socket], None],
        batch_size: int = ACCEPT_BATCH_SIZE,
        has_refused: Callable[[socket.socket, tuple[str, int]], bool] | None = None,
    ) -> None:
        self._has_refused = has_refused
        self._socket = listener
        self._batch_size = batch_size
        self._on_accept = on_accept
        self._loop = asyncio.get_running_loop()
        self._retry_timer: asyncio.TimerHandle | None = None
        self._listen()

    def close(self) -> None:
        """Stops accepting connections. Call only once."""
        if self._retry_timer is not None:
            self._retry_timer.cancel()
        self._loop.remove_reader(self._socket)
        self._socket.close()

    def pause(self) -> None:
        """Accepts the waiting connections, and then stops accepting until `resume` is called."""
        self._accept()
        if self._retry_timer is not None:
            self._retry_timer.cancel()
        self._loop.remove_reader(self._socket)

    def resume(self) -> None:
        """Accepts connections again. The socket must be listening."""
        self._listen()

    def _listen(self) -> None:
        self._retry_timer = None
        self._loop.add_reader(self._socket, self._accept)

    def _accept(self) -> None:
        for _ in range(self._batch_size):
            try:
                client, address = self._socket.accept()
            except BlockingIOError, InterruptedError:
                return
            except ConnectionAbortedError:
                continue
            except OSError as error:
                if error.errno == errno.EINVAL:  # Another process has shut the socket down.
                    self._loop.remove_reader(self._socket)
                    return
                if error.errno not in _OUT_OF_RESOURCES:
                    raise
                _logger.warning("cannot accept connections: %s", error)
                self._loop.remove_reader(self._socket)
                self._retry_timer = self._loop.call_later(ACCEPT_RETRY_S, self._listen)
                return
            if self._has_refused is None or not self._has_refused(client, address):
                client.settimeout(0)
                self._on_accept(client)


async def peek_first_bytes(client: socket.socket, count_max: int) -> bytes:
    """Waits for data and returns it without consuming it. Returns empty bytes on disconnect."""
    loop, readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(client, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(client)
    return client.recv(count_max, socket.MSG_PEEK)


def has_disconnected(client: socket.socket) -> bool:
    """Returns whether the client has closed the connection, even if unread data remains."""
    poller = select.poll()
    poller.register(client, getattr(select, "POLLRDHUP", select.POLLHUP))  # macOS lacks POLLRDHUP.
    return bool(poller.poll(0))


def detach_for_transport(client: socket.socket) -> socket.socket:
    """Detaches a socket, so that only its new transport can close it.

    Otherwise, cancelling a handshake that has just finished could close the descriptor of a live
    transport. If another connection then reused the descriptor, the transport would act on the
    wrong connection.
    """
    return socket.socket(client.family, client.type, client.proto, client.detach())
