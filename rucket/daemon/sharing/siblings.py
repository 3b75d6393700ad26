"""What the gateways of one machine's nodes share, so that they act as one server.

The machine's supervisor creates all listening sockets of the gateways, and each gateway inherits
its own. The supervisor can therefore take a node off the ports even if its processes are stuck on a
disk and cannot be killed. The successor of a gateway listens on the same sockets. A gateway starts
to accept clients only when its node can serve requests.
"""

from __future__ import annotations

import mmap
import socket
from contextlib import suppress
from enum import Enum, auto
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from rucket.daemon.sharing.machine_board import BoardLink, gateway_name
from rucket.daemon.sharing.port_sharing import share_port
from rucket.service.health.health_checks import HealthChecks
from rucket.service.health.minority_reads import may_read_without_majority

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.daemon.children.child import StopSignal
    from rucket.daemon.sharing.machine_board import MachineBoard
    from rucket.net.http.server import HttpServer
    from rucket.ports.machine import Machine
    from rucket.ports.tasks import Task
    from rucket.service.context import GatewayContext

_POLL_INTERVAL_S: Final = 0.1
_LAYOUT_WAIT_S_MAX: Final = 10.0


class Port(Enum):
    """Who connects to a socket of a gateway. The console has a socket only for its clients."""

    CLIENTS = auto()
    NODES = auto()
    REGIONS = auto()


class Listeners(NamedTuple):
    """The position of a gateway in the `DrainBarrier`, and the gateway's bound sockets."""

    position: int
    sockets: dict[Port, socket.socket]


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
        self._listeners: Mapping[str, Listeners] = {}
        self._barrier: DrainBarrier | None = None
        self._board: MachineBoard | None = None
        self._node = ""
        self._sharing: Task[NoReturn] | None = None
        self.machine: Machine | None = None

    def prepare(
        self,
        node: str,
        listeners: Mapping[str, Listeners],
        barrier: DrainBarrier,
        board: MachineBoard,
    ) -> None:
        """Makes this process the supervisor of one of a machine's nodes.

        Args:
            listeners: the sockets of each gateway, by its name.
        """
        self._listeners, self._barrier = listeners, barrier
        self._node, self._board, self.machine = node, board, BoardLink(board, node)

    def descriptors_of(self, child: str) -> set[int]:
        """Returns the descriptors that a child process must keep open."""
        return {each.fileno() for each in self._sockets_of(child).values()}

    def listener(self, port: Port) -> socket.socket | None:
        """Returns a duplicate of this gateway's socket, if the gateway belongs to a machine."""
        return None if self._board is None else self._own().sockets[port].dup()

    def leave_port(self, port: Port) -> None:
        """Takes this gateway off a port, although other processes still have its socket open."""
        if self._board is not None:
            stop_listening(self._own().sockets[port])

    def withdraw_dead(self, child: str) -> None:
        """Sends nodes and regions to other gateways. Clients wait for the child's successor."""
        for port, listener in self._sockets_of(child).items():
            if port is not Port.CLIENTS:
                stop_listening(listener)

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
        self._barrier.set_serving(self._own().position, is_serving=True)
        return self.listener(Port.CLIENTS)

    def share_port(self, context: GatewayContext, server: HttpServer) -> None:
        """Starts `rucket.daemon.sharing.port_sharing` for a gateway that has begun to listen."""
        assert self._board is not None, "only the gateway of a machine gets a listener"
        sharing = share_port(context, server, self._board, (self._node, gateway_name()))
        self._sharing = context.tasks.spawn_essential(sharing, "port-sharing")

    def stop_listening(self) -> None:
        """Takes this gateway off the port for clients, and keeps it from returning."""
        if self._sharing is not None:
            self._sharing.cancel()
        if self._board is not None:
            self._board.readiness[self._node, gateway_name()].clear()
        self.leave_port(Port.CLIENTS)

    async def await_drained(self, context: GatewayContext, deadline_s: float) -> None:
        """Keeps this node available until the other gateways have finished their requests."""
        if self._barrier is None or self._board is None:
            return
        self._barrier.set_serving(self._own().position, is_serving=False)
        # Ctrl-C reaches this node at the same time as the machine's supervisor.
        await context.tasks.sleep(_POLL_INTERVAL_S)
        while context.clock.monotonic_s() < deadline_s and (
            self._barrier.is_draining or self._board.writers.are_writing_to(self._node)
        ):
            await context.tasks.sleep(_POLL_INTERVAL_S)

    def _sockets_of(self, child: str) -> Mapping[Port, socket.socket]:
        return self._listeners[child].sockets if child in self._listeners else {}

    def _own(self) -> Listeners:
        return self._listeners[gateway_name()]


def stop_listening(listener: socket.socket) -> None:
    """Makes a socket refuse connections in all processes. The socket can listen again later."""
    with suppress(OSError):  # The socket is not listening.
        listener.shutdown(socket.SHUT_RDWR)


SIBLINGS: Final = Siblings()
"""Forked processes inherit this object from their node's supervisor."""
