"""The supervisor, which starts, restarts and stops the processes of a server.

::

    node ──ready──> gateways, maintenance ──all ready──> announced
                          │ a process exits
                          ├─ with code 2 or 3 ────────> all stop, and the error is raised
                          ├─ five times in a row without
                          │  ever becoming ready ─────> all stop, and the error is raised
                          └─ otherwise ───────────────> restart (delayed after an early exit)

    SIGTERM, SIGINT ──> gateways drain ──> maintenance stops ──> node stops   (`Shutdown`)
                          a later second signal kills all processes immediately

The supervisor has a single thread, a selector and no locks. It does no other work, which keeps it
reliable and makes forking safe (`rucket.daemon.process`). If the supervisor is killed, the kernel
kills its children (`process_control.exit_with_parent`).
"""

from __future__ import annotations

import mmap
import selectors
import signal
import socket
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket.daemon.child import ChildSpec
from rucket.daemon.handshake import FINAL_EXIT_CODES, ExitCode
from rucket.daemon.process import prepare_children
from rucket.daemon.process_slot import ProcessSlot, describe_exit, exited_cleanly
from rucket.daemon.shutdown import Shutdown
from rucket.daemon.subsystems import configured_modules
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.observe.log import get_logger
from rucket.observe.metrics.metric_directory import DIRECTORY, empty_metric_directory
from rucket.observe.metrics.metric_memory import MetricMemory
from rucket.runtime.activity import ACTIVITY
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from rucket.config.settings import Settings
    from rucket.ports.clock import Clock

ROLE_MODULES: Final = {
    "node": "rucket.daemon.node",
    "gateway": "rucket.daemon.gateway",
    "maintenance": "rucket.daemon.maintenance",
}
"""The module to run for each process role."""

CONSOLE_MODULE: Final = "rucket.daemon.console"
"""The console process is a gateway with its own module, which is imported only if it is needed."""

START_ATTEMPTS_MAX: Final = 5
"""The server stops if a process exits this many times in a row without ever becoming ready."""

_log = get_logger(__name__)


class Supervisor:
    """Runs the processes of a server.

    Args:
        lock_descriptor: the descriptor that holds the data directory lock.
        announce: called once, when all processes are ready for the first time.
        role_modules: the module to run for each process role.

    Attributes:
        was_signalled: whether SIGTERM or SIGINT has arrived. If so, the server must not restart.
    """

    def __init__(
        self,
        settings: Settings,
        clock: Clock,
        lock_descriptor: int,
        announce: Callable[[], None],
        role_modules: Mapping[str, str] = ROLE_MODULES,
    ) -> None:
        self._settings = settings
        self._clock = clock
        self._announce = announce
        self._announced = False
        self._metrics_directory = settings.storage.data_dir / DIRECTORY
        workers = [("gateway", f"gateway-{number}") for number in range(settings.server.workers)]
        processes = [("node", "node"), *workers, ("maintenance", "maintenance")]
        self._metrics = MetricMemory([*(name for _, name in processes), "console"])
        row_versions = RowVersions(mmap.mmap(-1, SIZE_BYTES))  # shared by all forked children
        specs = [
            ChildSpec(role_modules[role], role, name, settings, row_versions, self._metrics)
            for role, name in processes
        ]
        if settings.console.enabled:
            specs.append(replace(specs[1], module=CONSOLE_MODULE, name="console"))
        self._modules = [*(spec.module for spec in specs), *configured_modules(settings)]
        self._slots = [ProcessSlot(spec, lock_descriptor) for spec in specs]
        self._node = self._slots[0]
        self._selector = selectors.DefaultSelector()
        self._shutdown: Shutdown | None = None
        self._failure: OperatingError | None = None
        self._had_unclean_exit = False
        self.was_signalled = False

    def run(self) -> ExitCode:
        """Runs the server until it receives a stop signal or fails.

        Returns:
            DRAINED, or OPERATING_ERROR if a process had to be killed.

        Raises:
            OperatingError: the server cannot continue.
        """
        empty_metric_directory(self._metrics_directory)
        with ExitStack() as stack:
            stack.callback(self._selector.close)
            stack.callback(self._kill_all)
            signals = receive_signals(stack)
            self._selector.register(signals, selectors.EVENT_READ, None)
            stack.enter_context(track_activity(self._settings, [it.name for it in self._slots]))
            prepare_children(self._modules)
            while not self._advance():
                for key, _ in self._selector.select(self._wait_s()):
                    if key.data is None:
                        self._handle_signals(signals.recv(4096))
                    else:
                        self._read_reports(key.data)
                self._reap_children()
        if self._failure is not None:
            raise self._failure
        return ExitCode.OPERATING_ERROR if self._had_unclean_exit else ExitCode.DRAINED

    def _advance(self) -> bool:
        """Starts or stops any processes that are due, and returns whether the server has
        stopped.
        """
        if self._shutdown is not None:
            return self._shutdown.advance()
        for slot in self._waiting_slots():
            if slot.start_at <= self._clock.monotonic_s():
                self._start(slot)
        return False

    def _wait_s(self) -> float | None:
        """Returns the time until the next deadline, or None if there is no deadline."""
        if self._shutdown is not None:
            deadlines = [self._shutdown.next_deadline]
        else:
            deadlines = [slot.start_at for slot in self._waiting_slots()]
        return max(0.0, min(deadlines) - self._clock.monotonic_s()) if deadlines else None

    def _waiting_slots(self) -> list[ProcessSlot]:
        """Returns the slots that need a new process. The other roles are not started until the node
        process has become ready for the first time.
        """
        eligible = self._slots if self._node.was_ever_ready else [self._node]
        return [slot for slot in eligible if slot.process is None]

    def _start(self, slot: ProcessSlot) -> None:
        try:
            process = slot.start(self._clock.monotonic_s())
        except OSError as error:
            _log.error("cannot start a process", place=slot.name, reason=str(error))
            self._handle_exit(slot, ExitCode.OPERATING_ERROR)
            return
        self._selector.register(process.output_descriptor, selectors.EVENT_READ, slot)
        _log.debug("started a process", place=slot.name, pid=process.pid)

    def _handle_signals(self, signal_numbers: bytes) -> None:
        for number in signal_numbers:
            self.was_signalled |= number in (signal.SIGTERM, signal.SIGINT)
            match number:
                case signal.SIGTERM | signal.SIGINT if self._shutdown is None:
                    _log.info("shutting down", signal=signal.Signals(number).name)
                    self._begin_shutdown()
                case signal.SIGTERM | signal.SIGINT:
                    assert self._shutdown is not None, "the shutdown has already started"
                    self._shutdown.expedite()
                case signal.SIGHUP:
                    _log.info("ignored SIGHUP: settings are read only when the server starts")
                case _:
                    pass  # SIGCHLD only wakes the loop, and may stand for several children

    def _read_reports(self, slot: ProcessSlot) -> None:
        process = slot.process
        if process is None:
            return
        became_ready = slot.read_reports()
        if process.has_closed_pipe:
            self._selector.unregister(process.output_descriptor)
        if not became_ready or self._shutdown is not None:
            return
        if self._announced:
            _log.info("a process is ready", place=slot.name, pid=process.pid)
        elif all(each.is_ready for each in self._slots):
            self._announced = True
            self._announce()

    def _reap_children(self) -> None:
        for slot in self._slots:
            process = slot.process
            if process is None or (code := process.exit_code()) is None:
                continue
            if not process.has_closed_pipe:
                self._read_reports(slot)
            if not process.has_closed_pipe:
                self._selector.unregister(process.output_descriptor)
            self._metrics.remove_live_gauges(slot.name)
            self._handle_exit(slot, code, process.pid)

    def _handle_exit(self, slot: ProcessSlot, code: int, pid: int = 0) -> None:
        """Handles a process exit by scheduling a restart or stopping the server."""
        slot.record_exit(self._clock.monotonic_s())
        if self._shutdown is not None:
            if not exited_cleanly(code):
                self._had_unclean_exit = True
                _log.warning(
                    "a process did not shut down cleanly", place=slot.name, how=describe_exit(code)
                )
            return
        _log.error("a process ended", place=slot.name, pid=pid, how=describe_exit(code))
        if code in FINAL_EXIT_CODES:
            self._fail(slot, code, slot.refusal or "see the log for details")
        elif not slot.was_ever_ready and slot.early_exits >= START_ATTEMPTS_MAX:
            detail = f"it exited {slot.early_exits} times, most recently with {describe_exit(code)}"
            self._fail(slot, code, f"{detail}. See the log for details")

    def _fail(self, slot: ProcessSlot, code: int, reason: str) -> None:
        is_configuration_error = code == ExitCode.CONFIGURATION_ERROR
        error_class = ConfigurationError if is_configuration_error else OperatingError
        self._failure = error_class(f"the {slot.name} process can't run: {reason}")
        self._begin_shutdown()

    def _begin_shutdown(self) -> None:
        timeout_s = self._settings.server.shutdown_timeout_s
        if self._shutdown is None:
            self._shutdown = Shutdown(self._slots, self._clock, timeout_s)

    def _kill_all(self) -> None:
        """Kills any remaining children. Called whenever `run` exits, even after an error."""
        for slot in self._slots:
            slot.signal(signal.SIGKILL)


def track_activity(settings: Settings, processes: Iterable[str]) -> AbstractContextManager[None]:
    """Lets the named processes become idle together, as far as the kind of server allows."""
    if settings.database.is_enabled:  # The database changes without an event on this server.
        return nullcontext()
    has_remote_peers = (
        settings.cluster.is_enabled or settings.geo.is_enabled or settings.machine.peer_bind
    )
    return ACTIVITY.shared(processes, may_be_dormant=not has_remote_peers)


def receive_signals(stack: ExitStack) -> socket.socket:
    """Routes signal numbers to a socket, using no-op handlers.

    Once `stack` is closed, further signals are ignored, because the process is about to exit.
    """
    receiver, sender = socket.socketpair()
    for end in (receiver, sender):
        stack.enter_context(end)
        end.settimeout(0)
    previous = signal.set_wakeup_fd(sender.fileno(), warn_on_full_buffer=False)
    stack.callback(signal.set_wakeup_fd, previous)
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGCHLD):
        signal.signal(number, lambda *_: None)
        final_handler = signal.SIG_DFL if number == signal.SIGCHLD else signal.SIG_IGN
        stack.callback(signal.signal, number, final_handler)
    return receiver
