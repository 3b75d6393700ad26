"""The children of a machine's supervisor: a supervisor for each node, and the metrics endpoint."""

from __future__ import annotations

import signal
from functools import partial
from typing import TYPE_CHECKING, Final, override

from rucket.config.tables.cluster import blob_address
from rucket.daemon.children.child import notify_supervisor
from rucket.daemon.children.handshake import READY, REFUSED, ExitCode, exit_code_of
from rucket.daemon.children.process_control import name_process
from rucket.daemon.machine.metadata_move import move_metadata
from rucket.daemon.machine.metrics import MachineMetrics
from rucket.daemon.machine.node_settings import forget_replaced_devices, node_settings
from rucket.daemon.server import run_server
from rucket.daemon.sharing.machine_board import Service
from rucket.daemon.sharing.port_sharing import SILENT_S, is_outdone
from rucket.daemon.sharing.sibling_stores import describe_store
from rucket.daemon.sharing.siblings import SIBLINGS, Listeners, Port, stop_listening
from rucket.daemon.supervising.process import ForkedProcess
from rucket.daemon.supervising.process_slot import ProcessSlot, describe_exit
from rucket.daemon.supervising.shutdown import KILL_WAIT_S
from rucket.datadir.machine_records import RECORD_NAME
from rucket.disk.os_disk import require_marker
from rucket.model.errors import OperatingError
from rucket.net.sockets.shared_ports import bind_shared
from rucket.observe.log import set_process_name, set_process_scope
from rucket.observe.metrics.endpoint import serve_metrics
from rucket.runtime.thread_states import is_exiting
from rucket.runtime.worker_threads import WorkerThreads

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable, Collection, Mapping

    from rucket.config.settings import Settings
    from rucket.daemon.machine.addresses import NodeAddresses
    from rucket.daemon.machine.node_settings import NodePlan
    from rucket.daemon.sharing.machine_board import MachineBoard
    from rucket.daemon.sharing.siblings import DrainBarrier
    from rucket.datadir.machine_records import Store
    from rucket.model.encoding.bind_address import BindAddress

_RESTART_DELAY_S_MAX: Final = 15.0


class Child(ProcessSlot):
    """A slot whose process can be stopped on its own, while the machine keeps running.

    Attributes:
        failure: why the last process ended, until another process has become ready.
        kill_at: when a process that was asked to stop is killed or, after that, abandoned.
    """

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.failure = ""
        self.kill_at: float | None = None
        self.is_killed = False
        self._delay_s = 0.0

    def fork(
        self, main: Callable[[Callable[[], None]], ExitCode], now: float, held: Collection[int] = ()
    ) -> None:
        """Runs `main` in a new process, with a function that reports that the process is ready.

        Raises:
            OSError: the system lacks the resources for another process.
        """
        self.launch(partial(ForkedProcess, partial(_run, self.name, main), held), now)

    @override
    def poll(self, now: float) -> int | None:
        code = super().poll(now)
        if self.is_ready:
            self.failure = ""
        if code is None and self.kill_at is not None and now >= self.kill_at:
            code = -signal.SIGKILL if self.is_killed else None  # It is stuck in disk I/O.
            self.kill(now)
        return code

    def stop(self, now: float, timeout_s: float) -> None:
        """Asks the process to stop, unless it is already stopping."""
        if self.process is not None and self.kill_at is None:
            self.kill_at = now + timeout_s
            self.signal(signal.SIGTERM)

    @override
    def kill(self, now: float) -> None:
        if self.process is not None and not self.is_killed:
            self.is_killed, self.kill_at = True, now + KILL_WAIT_S
            super().kill(now)

    @override
    def _schedule_restart(self, now: float, code: int, *, is_early: bool) -> None:
        if self.kill_at is None:
            self.failure = self.refusal or f"it ended with {describe_exit(code)}"
            is_early |= not self.is_ready
            self._delay_s = min(2 * self._delay_s + 1, _RESTART_DELAY_S_MAX) if is_early else 0.0
            self.start_at = now + self._delay_s
        self.kill_at, self.is_killed = None, False


class Node(Child):
    """The place of a node.

    Args:
        gateways: the position in `barrier` and the address of each gateway, by its name.

    Attributes:
        plan: what the node was last started with.
    """

    def __init__(
        self,
        name: str,
        gateways: Mapping[str, tuple[int, BindAddress]],
        barrier: DrainBarrier,
        board: MachineBoard,
    ) -> None:
        super().__init__(name)
        self.plan: NodePlan | None = None
        self._gateways = gateways
        self._barrier = barrier
        self._board = board
        self._listeners: dict[str, Listeners] = {}

    def start(
        self, settings: Settings, store: Store, plan: NodePlan, addresses: NodeAddresses, now: float
    ) -> None:
        """Starts the node's supervisor.

        Raises:
            OSError: an address is in use, or the system lacks the resources for another process.
        """

        def main(notify_ready: Callable[[], None]) -> ExitCode:
            set_process_scope(self.name)
            SIBLINGS.prepare(self.name, self._listeners, self._barrier, self._board)
            WorkerThreads.inspects_threads = True
            for device in plan.devices:
                require_marker(device.parent / RECORD_NAME)
            if plan.previous_data_dir is not None:
                move_metadata(plan.previous_data_dir, plan.data_dir)
            forget_replaced_devices(store, plan)
            metrics = addresses.metrics[self.name]
            own = node_settings(settings, store, plan, addresses.peers, metrics)

            def offer_store(_: Settings) -> None:
                address = str(addresses.peers[self.name])
                self._board.offer_store(self.name, describe_store(own.storage, address, now))
                notify_ready()

            return run_server(own, offer_store)

        self.plan = plan
        self._board.forget_node(self.name)
        internal = {Port.NODES: blob_address(addresses.peers[self.name])}
        if settings.geo.is_enabled:
            internal[Port.REGIONS] = settings.region_address
        held: list[int] = []
        for name, (position, public) in self._gateways.items():
            own_addresses = {Port.CLIENTS: public, **({} if name == "console" else internal)}
            listeners = self._listeners[name] = Listeners(position, {})
            for port, address in own_addresses.items():
                is_dual_stack = settings.server.dual_stack and port is Port.CLIENTS
                listeners.sockets[port] = self._bind(address, is_dual_stack=is_dual_stack)
                held.append(listeners.sockets[port].fileno())
        self.fork(main, now, held)

    def _bind(self, address: BindAddress, *, is_dual_stack: bool) -> socket.socket:
        try:
            return bind_shared(address.host, address.port, is_dual_stack=is_dual_stack)
        except OSError as error:
            self.refusal = (
                f"can't listen on {address}: {error.strerror}. To fix this, stop the program that "
                "uses the port, or configure a free address of this machine"
            )
            raise

    def kill(self, now: float) -> None:
        """See `ProcessSlot.kill`. Clients are sent to the other nodes at once."""
        super().kill(now)
        self._close_listeners()

    def record_exit(self, now: float, code: int) -> None:
        """See `ProcessSlot.record_exit`."""
        super().record_exit(now, code)
        self._close_listeners()

    @property
    def process_names(self) -> list[str]:
        """The names of the node's processes."""
        return [f"{self.name}/{each}" for each in ("node", "maintenance", *self._gateways)]

    def is_healthy(self, now: float) -> bool:
        """Returns whether each gateway has recently found that the node can serve requests."""
        checks = (self._board.readiness[self.name, name].read() for name in self._gateways)
        return self.is_ready and all(
            each.service is not Service.NOTHING and now - each.checked_s < SILENT_S / 2
            for each in checks
        )

    def withdraw_frozen_gateways(self, now: float) -> None:
        """Takes each silent gateway off the port while another node answers.

        The gateway listens again as soon as it finishes a check.
        """
        for name, listeners in self._listeners.items():
            own = self._board.readiness[self.name, name].read()
            is_frozen = own.is_listening and now - own.checked_s > SILENT_S
            if is_frozen and is_outdone(
                Service.NOTHING, self._board.rivals_of((self.name, name)), now
            ):
                stop_listening(listeners.sockets[Port.CLIENTS])

    def report_stuck_exits(self) -> None:
        """Wakes the node's supervisor if a gateway has died but is stuck on a disk."""
        pids = (self._board.readiness[self.name, name].read().pid for name in self._gateways)
        if any(pid and is_exiting(pid) for pid in pids):
            self.signal(signal.SIGCHLD)

    def _close_listeners(self) -> None:
        self._board.forget_node(self.name, keeps_devices=True)
        while self._listeners:
            _, (position, sockets) = self._listeners.popitem()
            self._barrier.set_serving(position, is_serving=False)
            for listener in sockets.values():
                stop_listening(listener)
                listener.close()


def serve_machine_metrics(
    address: BindAddress, instances: Mapping[str, BindAddress], notify_ready: Callable[[], None]
) -> ExitCode:
    """Serves the metrics of all nodes until the process is terminated."""
    set_process_name("metrics")
    serve_metrics(address.host, address.port, [MachineMetrics(instances)])
    notify_ready()
    while True:
        signal.pause()


def _run(name: str, main: Callable[[Callable[[], None]], ExitCode], pipe: int) -> ExitCode:
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    name_process(f"of-{name}")
    try:
        return main(lambda: notify_supervisor(pipe, READY))
    except (OperatingError, OSError) as error:
        notify_supervisor(pipe, REFUSED + b" ".join(str(error).encode(errors="replace").split()))
        return (
            exit_code_of(error) if isinstance(error, OperatingError) else ExitCode.OPERATING_ERROR
        )
