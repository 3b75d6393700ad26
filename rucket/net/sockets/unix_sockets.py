"""Implements the `Transport` port with Unix sockets, for the processes of a node.

An endpoint is the path of a socket. `rucket.net.sockets.framed_connection` defines the message
framing. Connections are accepted only from processes that run as the same user or as root,
regardless of the socket file's mode.
"""

from __future__ import annotations

import asyncio
import os
import socket
import struct
from pathlib import Path
from typing import TYPE_CHECKING, override

from rucket.net.sockets.framed_connection import FramedConnection
from rucket.ports.transport import Connection, ConnectionLostError, Transport

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

_PEER_CREDENTIALS = struct.Struct("3i")
_BACKLOG = 64


class UnixSockets(Transport):
    """Connects the processes of a node through Unix sockets."""

    def __init__(self) -> None:
        self._handlers: set[asyncio.Task[None]] = set()

    @override
    async def connect(self, endpoint: str) -> Connection:
        loop = asyncio.get_running_loop()
        try:
            with _ShortPath(endpoint) as path:
                _, connection = await loop.create_unix_connection(FramedConnection, path)
        except OSError as error:
            raise ConnectionLostError(f"can't connect to {endpoint}: {error}") from error
        return connection

    @override
    async def listen(
        self, endpoint: str, handler: Callable[[Connection], Awaitable[None]]
    ) -> asyncio.Server:
        """Listens on `endpoint`, replacing any stale socket file."""
        loop = asyncio.get_running_loop()

        def on_connected(connection: FramedConnection) -> None:
            if not _is_same_user(connection):
                connection.close()
                return
            task = loop.create_task(_handle(handler, connection))
            self._handlers.add(task)
            task.add_done_callback(self._handlers.discard)

        listener = _bind(endpoint)
        return await loop.create_unix_server(
            lambda: FramedConnection(on_connected),
            sock=listener,
            backlog=_BACKLOG,
            # The socket's path goes through a directory descriptor, which is already closed when
            # asyncio would remove the file.
            cleanup_socket=False,
        )


def _bind(endpoint: str) -> socket.socket:
    Path(endpoint).unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    with _ShortPath(endpoint) as path:
        listener.bind(path)
    Path(endpoint).chmod(0o600)
    return listener


async def _handle(
    handler: Callable[[Connection], Awaitable[None]], connection: FramedConnection
) -> None:
    try:
        await handler(connection)
    except ConnectionLostError:
        pass
    finally:
        connection.close()


def _is_same_user(connection: FramedConnection) -> bool:
    assert connection.transport is not None
    peer = connection.transport.get_extra_info("socket").getsockopt(
        socket.SOL_SOCKET, socket.SO_PEERCRED, _PEER_CREDENTIALS.size
    )
    _, user_id, _ = _PEER_CREDENTIALS.unpack(peer)
    return user_id in (0, os.geteuid())


class _ShortPath:
    """A short path to a socket through its directory's descriptor.

    A socket address is limited to 108 bytes, and data directory paths can be longer.
    """

    def __init__(self, path: str) -> None:
        self._directory, self._name = os.path.split(path)
        self._descriptor = -1

    def __enter__(self) -> str:
        self._descriptor = os.open(self._directory, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
        return f"/proc/self/fd/{self._descriptor}/{self._name}"

    def __exit__(self, *_: object) -> None:
        os.close(self._descriptor)
