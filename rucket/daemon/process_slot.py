"""A named slot in which the supervisor runs and restarts a child process."""

from __future__ import annotations

import signal
from typing import TYPE_CHECKING, Final

from rucket.daemon.handshake import READY, REFUSED, STOP_SIGNAL, ExitCode
from rucket.daemon.process import ChildProcess

if TYPE_CHECKING:
    from rucket.daemon.child import ChildSpec

EARLY_EXIT_S: Final = 10.0
"""A process that exits within this time of starting is restarted only after a delay."""

RESTART_DELAY_S_MIN: Final = 0.1
RESTART_DELAY_S_MAX: Final = 5.0

_DOUBLINGS_MAX: Final = 16


def restart_delay_s(early_exits: int) -> float:
    """Returns the restart delay after the given number of consecutive early exits."""
    if early_exits == 0:
        return 0.0
    doublings = min(early_exits - 1, _DOUBLINGS_MAX)
    return min(RESTART_DELAY_S_MAX, RESTART_DELAY_S_MIN * 2.0**doublings)


def describe_exit(code: int) -> str:
    """Describes an exit code or signal for a log message."""
    if code < 0:
        try:
            return f"signal {signal.Signals(-code).name}"
        except ValueError:  # a real-time signal
            return f"signal {-code}"
    return f"exit code {code}"


class ProcessSlot:
    """Tracks the current process in a slot and when it may be restarted.

    Args:
        held_descriptor: see `ChildProcess`.

    Attributes:
        name: the role, followed by a number if the role has several processes.
        was_ever_ready: whether any process in this slot has become ready.
        start_at: the earliest time for the next start, in seconds on the monotonic clock.
        early_exits: the number of consecutive processes that exited soon after starting.
    """

    def __init__(self, spec: ChildSpec, held_descriptor: int) -> None:
        self.role = spec.role
        self.name = spec.name
        self.process: ChildProcess | None = None
        self.is_ready = False
        self.was_ever_ready = False
        self.refusal = ""
        self.start_at = 0.0
        self.early_exits = 0
        self._spec = spec
        self._held_descriptor = held_descriptor
        self._started_at = 0.0

    def start(self, now: float) -> ChildProcess:
        """Starts a process.

        Raises:
            OSError: the system lacks the resources for another process.
        """
        self._started_at = now
        self.refusal = ""
        self.process = ChildProcess(self._spec, self._held_descriptor)
        return self.process

    def read_reports(self) -> bool:
        """Reads the process's reports and returns whether it has just become ready."""
        assert self.process is not None, "a process is running"
        became_ready = False
        for line in self.process.read_lines():
            if line == READY:
                became_ready = self.is_ready = self.was_ever_ready = True
            elif line.startswith(REFUSED):
                self.refusal = line.removeprefix(REFUSED).decode(errors="replace")
        return became_ready

    def signal(self, number: signal.Signals) -> None:
        """Sends a signal to the slot's process, if there is one."""
        if self.process is not None:
            self.process.send_signal(number)

    def record_exit(self, now: float) -> None:
        """Records that the process has exited and schedules the next start."""
        if self.process is not None:
            self.process.close()
        self.process = None
        self.is_ready = False
        self.early_exits = self.early_exits + 1 if now - self._started_at < EARLY_EXIT_S else 0
        self.start_at = now + restart_delay_s(self.early_exits)


def exited_cleanly(code: int) -> bool:
    """Whether an exit code shows that a process stopped on request. The process either shut down
    gracefully or was terminated by the stop signal during startup.
    """
    return code in {ExitCode.DRAINED, -STOP_SIGNAL, -signal.SIGTERM}
