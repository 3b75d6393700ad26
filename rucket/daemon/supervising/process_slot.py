"""A named slot in which a supervisor runs and restarts a child process."""

from __future__ import annotations

import signal
from typing import TYPE_CHECKING, Final

from rucket.daemon.children.handshake import READY, REFUSED, STOP_SIGNAL, ExitCode

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.daemon.supervising.process import ForkedProcess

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

    Attributes:
        name: the role, followed by a number if the role has several processes.
        refusal: why the last process refused to run, if it did.
        was_ever_ready: whether any process in this slot has become ready.
        start_at: the earliest time for the next start, in seconds on the monotonic clock.
        early_exits: the number of consecutive processes that exited soon after starting.
    """

    def __init__(self, name: str, role: str = "") -> None:
        self.role = role
        self.name = name
        self.process: ForkedProcess | None = None
        self.is_ready = False
        self.was_ever_ready = False
        self.refusal = ""
        self.start_at = 0.0
        self.early_exits = 0
        self._started_at = 0.0

    @property
    def pid(self) -> int:
        """The ID of the slot's process, or 0 if there is no process."""
        return 0 if self.process is None else self.process.pid

    def launch(self, fork: Callable[[], ForkedProcess], now: float) -> None:
        """Starts a process.

        Raises:
            OSError: the system lacks the resources for another process.
        """
        self._started_at = now
        self.refusal = ""
        self.process = fork()

    def poll(self, now: float) -> int | None:
        """Reads the process's reports, and returns its exit code if it has exited."""
        del now
        assert self.process is not None, "a process is running"
        self._read_reports(self.process)
        if (code := self.process.exit_code()) is not None:
            self._read_reports(self.process)  # The last report may have arrived just now.
        return code

    def _read_reports(self, process: ForkedProcess) -> None:
        for line in process.read_lines():
            if line == READY:
                self.is_ready = self.was_ever_ready = True
            elif line.startswith(REFUSED):
                self.refusal = line.removeprefix(REFUSED).decode(errors="replace")

    def signal(self, number: signal.Signals) -> None:
        """Sends a signal to the slot's process, if there is one."""
        if self.process is not None:
            self.process.send_signal(number)

    def kill(self, now: float) -> None:
        """Kills the slot's process, and thereby all of its children."""
        del now
        self.signal(signal.SIGKILL)

    def record_exit(self, now: float, code: int) -> None:
        """Records that the process has exited and schedules the next start."""
        if self.process is not None:
            self.process.close()
        self._schedule_restart(now, code, is_early=now - self._started_at < EARLY_EXIT_S)
        self.process, self.is_ready = None, False

    def _schedule_restart(self, now: float, code: int, *, is_early: bool) -> None:
        del code
        self.early_exits = self.early_exits + 1 if is_early else 0
        self.start_at = now + restart_delay_s(self.early_exits)


def exited_cleanly(code: int) -> bool:
    """Whether an exit code shows that a process stopped on request. The process either shut down
    gracefully or was terminated by the stop signal during startup.
    """
    return code in {ExitCode.DRAINED, -STOP_SIGNAL, -signal.SIGTERM}
