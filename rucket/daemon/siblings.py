"""What the gateways of one machine's nodes share, so that they act as one server.

The machine's supervisor creates the sockets for clients, and each gateway inherits its own. The
supervisor can therefore take a node off the port even if its processes are stuck on a disk and
cannot be killed. A gateway starts to listen only when its node can serve requests.

For the same reason, a node's supervisor creates each gateway's socket for the other nodes.
"""

from __future__ import annotations

import mmap
import socket
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.daemon.machine_board import BoardLink, gateway_name
from rucket.daemon.port_sharing import share_port
from rucket.net.sockets.shared_ports import bind_shared
from rucket.service.health_checks import HealthChecks
from rucket.service.minority_reads import may_read_without_majority

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.config.cluster import ClusterSettings
    from rucket.daemon.child import StopSignal
    from rucket.daemon.machine_board import MachineBoard
    from rucket.net.http.server import HttpServer
    from rucket.ports.machine import Machine
    from rucket.ports.tasks import Task
    from rucket.service.context import GatewayContext

_POLL_INTERVAL_S: Final = 0.1
_LAYOUT_WAIT_S_MAX: Final = 10.0


class DrainBarrier:
    """Records in shared memory which gateways of a machine may have requests in flight."""

    def __init__(self, gateway_count: int) -> None:
        self._memory = mmap.mmap(-1, 1 + gateway_count)

    def announce_shutdown(self) -> None:
        """Records that all nodes are about to stop."""
        self._memory[0] = 1

    def set_serving(self, gateway: int, *, is_serving: bool) -> None:
        """Records whether a gateway may have requests in flight."""
        self._memory[1 + gateway] = is_serving

    @property
    def is_draining(self) -> bool:
        """Whether the machine is stopping, and a gateway still needs the other nodes."""
        return bool(self._memory[0]) and any(self._memory[1:])


class Siblings:
    """A node's link to the other nodes of its machine. It has no effect before `prepare`.

    Attributes:
        machine: the link to the machine's supervisor, or None on any other server.
    """

    def __init__(self) -> None:
        self._listeners: Mapping[str, tuple[int, socket.socket]] = {}
        self._peer_listeners: dict[str, socket.socket] = {}
        self._barrier: DrainBarrier | None = None
        self._board: MachineBoard | None = None
        self._node = ""
        self._sharing: Task[NoReturn] | None = None
        self.machine: Machine | None = None

    def prepare(
        self,
        node: str,
        listeners: Mapping[str, tuple[int, socket.socket]],
        barrier: DrainBarrier,
        board: MachineBoard,
    ) -> None:
        """Makes this process the supervisor of one of a machine's nodes.

        Args:
            listeners: the position in `barrier` and the bound socket of each gateway, by name.
        """
        self._listeners, self._barrier = listeners, barrier
        self._node, self._board, self.machine = node, board, BoardLink(board, node)

    def descriptors_of(self, child: str) -> set[int]:
        """Returns the descriptors that a child process must keep open."""
        descriptors = {listener.fileno() for _, listener in self._listeners.values()}
        if child in self._peer_listeners:
            descriptors.add(self._peer_listeners[child].fileno())
        return descriptors

    def bind_peer_port(self, gateway: str, cluster: ClusterSettings) -> None:
        """Creates the socket on which a gateway that is about to start serves the other nodes.

        Raises:
            OSError: the address is in use.
        """
        if self._board is not None:
            address = cluster.blob_bind_address
            self._peer_listeners[gateway] = bind_shared(address.host, address.port)

    def peer_listener(self) -> socket.socket | None:
        """Returns this gateway's socket for the other nodes, if it belongs to a machine."""
        return None if self._board is None else self._peer_listeners[gateway_name()].dup()

    def close_peer_port(self, gateway: str) -> None:
        """Takes a gateway off the port for the other nodes, even if it is stuck on a disk."""
        if (listener := self._peer_listeners.pop(gateway, None)) is not None:
            stop_listening(listener)
            listener.close()

    async def await_listener(
        self, context: GatewayContext, stop: StopSignal, has_layout: Callable[[], bool]
    ) -> socket.socket | None:
        """Waits until the node has caught up, and returns this gateway's socket, if it has one.

        Args:
            has_layout: whether the nodes have agreed on their placement. Until they have, the
                first objects of a new store would be stored as replicas.
        """
        if self._barrier is None or self._board is None:
            return None
        health = HealthChecks(context)
        deadline_s = 0.0
        while not stop.is_set():
            if await health.has_caught_up():
                self._board.positions.record_barrier(self._node)
                deadline_s = context.clock.monotonic_s() + _LAYOUT_WAIT_S_MAX
                break
            if may_read_without_majority(context):
                break
            await context.tasks.sleep(_POLL_INTERVAL_S)
        while not (stop.is_set() or has_layout()) and context.clock.monotonic_s() < deadline_s:
            await context.tasks.sleep(_POLL_INTERVAL_S)
        position, listener = self._own()
        self._barrier.set_serving(position, is_serving=True)
        return listener.dup()

    def share_port(self, context: GatewayContext, server: HttpServer) -> None:
        """Starts `rucket.daemon.port_sharing` for a gateway that has begun to listen."""
        assert self._board is not None, "only the gateway of a machine gets a listener"
        sharing = share_port(context, server, self._board, (self._node, gateway_name()))
        self._sharing = context.tasks.spawn_essential(sharing, "port-sharing")

    def stop_listening(self) -> None:
        """Takes this gateway off the port, although other processes still have its socket open."""
        if self._sharing is not None:
            self._sharing.cancel()
        if self._board is not None:
            self._board.readiness[self._node, gateway_name()].clear()
            stop_listening(self._own()[1])

    async def await_drained(self, context: GatewayContext, deadline_s: float) -> None:
        """Keeps this node available until the other gateways have finished their requests."""
        if self._barrier is None or self._board is None:
            return
        self._barrier.set_serving(self._own()[0], is_serving=False)
        # Ctrl-C reaches this node at the same time as the machine's supervisor.
        await context.tasks.sleep(_POLL_INTERVAL_S)
        while context.clock.monotonic_s() < deadline_s and (
            self._barrier.is_draining or self._board.writers.are_writing_to(self._node)
        ):
            await context.tasks.sleep(_POLL_INTERVAL_S)

    def _own(self) -> tuple[int, socket.socket]:
        return self._listeners[gateway_name()]


def stop_listening(listener: socket.socket) -> None:
    """Makes a socket refuse connections in all processes. The socket can listen again later."""
    with suppress(OSError):  # The socket is not listening.
        listener.shutdown(socket.SHUT_RDWR)


SIBLINGS: Final = Siblings()
"""Forked processes inherit this object from their node's supervisor."""
