"""The connection of a client, whose next request can be held."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from rucket_platform.front.relay import RelayConnection
from rucket_platform.front.traffic import Traffic

if TYPE_CHECKING:
    from collections.abc import Callable

_QUIET_S: Final = 0.25
"""An encrypted response counts as complete once the node has been silent for this long."""


class Gate:
    """The state that all clients of a listener share.

    Attributes:
        is_open: Cleared while new requests are held.
        forwarded_count: How often data has passed between a client and a node.
    """

    def __init__(self) -> None:
        self.is_open = asyncio.Event()
        self.is_open.set()
        self.forwarded_count = 0


class ClientConnection(RelayConnection):
    """The client's side of a relay. While a request is held, only its first data is buffered."""

    def __init__(
        self,
        gate: Gate,
        on_connected: Callable[[RelayConnection], None],
        on_lost: Callable[[], None],
    ) -> None:
        super().__init__(on_connected, on_lost)
        self._gate = gate
        self._traffic = Traffic()

    @property
    def has_ended(self) -> bool:
        """Whether the connection is closed or closing."""
        return self._is_lost or self._transport.is_closing()

    @property
    def is_busy(self) -> bool:
        """Whether a request is in flight, as far as the traffic shows."""
        if self._other is None or self.has_ended:
            return False
        if self._traffic.is_busy or self._transport.get_write_buffer_size():
            return True
        is_quiet = self._loop.time() - self._other.last_received_s >= _QUIET_S
        return not (self._traffic.is_exact or self._buffered or is_quiet)

    def send(self, data: bytes) -> None:
        """Write the node's data to the client."""
        self._gate.forwarded_count += 1
        self._traffic.from_node(data)
        super().send(data)

    def release(self) -> None:
        """Forward the held request, if there is one."""
        if self._other is not None and self._buffered and not self.has_ended:
            self.join(self._other)

    def interrupt(self) -> None:
        """End the connection, unless it certainly has no request in flight."""
        if self.is_busy or not self._traffic.is_exact:
            self.evict()

    def evict(self) -> bool:
        """Disconnect from the node. Return whether the client now waits for another node.

        A request that has not reached the node can go to another node, unless it belongs to a TLS
        session. In all other cases, the client's connection ends too.
        """
        node, is_busy = self._other, self.is_busy
        if node is None or self.has_ended:
            return False
        self._other = None
        node.leave()
        is_waiting = self._traffic.is_unused or (self._traffic.is_exact and bool(self._buffered))
        if is_busy:
            self.reset()
        elif is_waiting and not node.received_eof:
            return True
        else:
            self.close()  # A reset would discard the end of the last response.
        return False

    def _may_forward(self) -> bool:
        return self._gate.is_open.is_set() or not self._traffic.expects_request

    def _forward(self, other: RelayConnection, data: bytes) -> None:
        self._gate.forwarded_count += 1
        self._traffic.from_client(data)
        other.send(data)
