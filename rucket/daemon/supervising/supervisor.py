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

The supervisor has a single thread and no locks. It does no other work, which keeps it
reliable and makes forking safe (`rucket.daemon.supervising.process`). If the supervisor is killed,
the kernel kills its children (`process_control.exit_with_parent`).
"""

from __future__ import annotations

import mmap
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final, override

from rucket.daemon.children.child import ChildSpec
from rucket.daemon.children.handshake import FINAL_EXIT_CODES
from rucket.daemon.sharing.shared_limits import shared_token_buckets
from rucket.daemon.sharing.siblings import SIBLINGS
from rucket.daemon.supervising.process import ChildProcess, prepare_children
from rucket.daemon.supervising.process_slot import ProcessSlot, describe_exit
from rucket.daemon.supervising.shutdown import Shutdown
from rucket.daemon.supervising.subsystems import configured_modules
from rucket.daemon.supervising.supervision import Supervision, track_activity
from rucket.observe.log import get_logger
from rucket.observe.metrics.metric_directory import DIRECTORY, empty_metric_directory
from rucket.observe.metrics.metric_memory import MetricMemory
from rucket.runtime.thread_states import is_exiting
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from contextlib import ExitStack

    from rucket.config.settings import Settings
    from rucket.ports.clock import Clock

ROLE_MODULES: Final = {
    "node": "rucket.daemon.roles.node",
    "gateway": "rucket.daemon.roles.gateway",
    "maintenance": "rucket.daemon.roles.maintenance",
}
"""The module to run for each process role."""

CONSOLE_MODULE: Final = "rucket.daemon.roles.console"
"""The console process is a gateway with its own module, which is imported only if it is needed."""

START_ATTEMPTS_MAX: Final = 5
"""The server stops if a process exits this many times in a row without ever becoming ready."""

STUCK_EXIT_S: Final = 1.0
"""A machine's gateway that has been exiting for this long is stuck on a disk, and is replaced."""

_log = get_logger(__name__)


class Supervisor(Supervision[ProcessSlot]):
    """Runs the processes of a server.

    Args:
        lock_descriptor: the descriptor that holds the data directory lock.
        announce: called once, when all processes are ready for the first time.
        role_modules: the module to run for each process role.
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
        self._forks = {spec.name: partial(ChildProcess, spec, lock_descriptor) for spec in specs}
        super().__init__(clock, [ProcessSlot(spec.name, spec.role) for spec in specs], announce)
        self._node = self._slots[0]
        self._shutdown: Shutdown | None = None
        self._abandon_at: dict[str, float] = {}

    @override
    def _prepare(self, stack: ExitStack) -> None:
        empty_metric_directory(self._metrics_directory)
        stack.enter_context(track_activity(self._settings, self._forks))
        shared_token_buckets()
        prepare_children(self._modules)

    @override
    def _advance(self) -> bool:
        if self._shutdown is not None:
            return self._shutdown.advance()
        for slot in self._waiting_slots():
            if slot.start_at <= self._clock.monotonic_s():
                self._start(slot, partial(slot.launch, self._forks[slot.name]))
        if all(slot.is_ready for slot in self._slots):
            self._announce_once()
        return False

    @override
    def _wait_s(self) -> float | None:
        if self._shutdown is not None:
            deadlines = [self._shutdown.next_deadline]
        else:
            deadlines = [slot.start_at for slot in self._waiting_slots()]
            deadlines += self._abandon_at.values()
        return max(0.0, min(deadlines) - self._clock.monotonic_s()) if deadlines else None

    def _waiting_slots(self) -> list[ProcessSlot]:
        """Returns the slots that need a new process. The other roles are not started until the node
        process has become ready for the first time.
        """
        eligible = self._slots if self._node.was_ever_ready else [self._node]
        return [slot for slot in eligible if slot.process is None]

    @override
    def _watch(self, slot: ProcessSlot) -> None:
        """A machine's gateways use the disks of all nodes, so any hung disk can block their exit.

        The kernel does not report such an exit, so the machine's supervisor sends SIGCHLD. The
        stuck process keeps its locks, and runs no more code.
        """
        is_replaceable = SIBLINGS.machine and slot.role == "gateway" and self._shutdown is None
        if is_replaceable and slot.process is not None and is_exiting(slot.pid):
            now = self._clock.monotonic_s()
            if now >= self._abandon_at.setdefault(slot.name, now + STUCK_EXIT_S):
                slot.process.abandon()
        super()._watch(slot)

    @override
    def _handle_exit(self, slot: ProcessSlot, code: int) -> None:
        self._abandon_at.pop(slot.name, None)
        SIBLINGS.withdraw_dead(slot.name)
        pid, failure = slot.pid, f"the {slot.name} process can't run"
        self._metrics.remove_live_gauges(slot.name)
        if not self._record_exit(slot, code):
            return
        _log.error("a process ended", place=slot.name, pid=pid, how=describe_exit(code))
        if code in FINAL_EXIT_CODES:
            self._fail(code, f"{failure}: {slot.refusal or 'see the log for details'}")
        elif not slot.was_ever_ready and slot.early_exits >= START_ATTEMPTS_MAX:
            detail = f"it exited {slot.early_exits} times, most recently with {describe_exit(code)}"
            self._fail(code, f"{failure}: {detail}. See the log for details")

    @override
    def _stop_processes(self, now: float) -> None:
        timeout_s = self._settings.server.shutdown_timeout_s
        self._shutdown = Shutdown(self._slots, self._clock, timeout_s)

    @override
    def _kill_processes(self, now: float) -> None:
        assert self._shutdown is not None, "the shutdown has already started"
        self._shutdown.expedite()
