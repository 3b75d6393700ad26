"""The port for message-oriented connections."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

MESSAGE_SIZE_BYTES_MAX = 64 * 1024 * 1024


class ConnectionLostError(Exception):
    """The peer disconnected or violated the framing. Sent messages may or may not have arrived."""


class Connection(Protocol):
    """A bidirectional connection."""

    def send(self, message: bytes) -> None:
        """Sends a message, preserving order.

        If the peer has disconnected, the message is lost and `receive` reports the disconnection.
        """
        ...

    async def receive(self) -> list[bytes]:
        """Waits for at least one message and returns all received messages in order.

        Raises:
            ConnectionLostError: the connection has ended.
        """
        ...

    def close(self) -> None:
        """Closes the connection. Closing twice is harmless."""
        ...


class Listener(Protocol):
    """An endpoint that accepts connections."""

    def close(self) -> None:
        """Stops accepting connections. Existing connections stay open."""
        ...


class Transport(Protocol):
    """Creates connections to named endpoints on the local machine."""

    async def connect(self, endpoint: str) -> Connection:
        """Opens a connection.

        Raises:
            ConnectionLostError: no process is listening on the endpoint, or file descriptors are
                exhausted.
        """
        ...

    async def listen(
        self, endpoint: str, handler: Callable[[Connection], Awaitable[None]]
    ) -> Listener:
        """Runs `handler` as a task for each incoming connection."""
        ...
