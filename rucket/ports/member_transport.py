"""The port for connections between cluster nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.ports.transport import Connection, Listener


class MemberTransport(Protocol):
    """Connects nodes by name. Connections are mutually authenticated and encrypted."""

    async def connect(self, member: str) -> Connection:
        """Opens a connection to a node.

        Raises:
            ConnectionLostError: the node is unreachable or failed authentication.
        """
        ...

    async def listen(self, handler: Callable[[Connection, str], Awaitable[None]]) -> Listener:
        """Runs `handler` as a task for each incoming connection, passing the peer's name."""
        ...
