"""A simulated machine: one disk, one index, one clock, and the processes that use them.

The machine also knows where to crash: a *crash point* is passed before every disk and index
operation, and whoever arms the machine has it crash there, in the middle of what a process does.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.simulator.activity import SimulatedActivity
from tests.simulator.disk import SimulatedDevice
from tests.simulator.index import SimulatedIndexFile
from tests.simulator.process import Process, SimulatedClock

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.simulator.scheduler import Scheduler


class SimulatedMachine:
    """What processes have in common, and what a power cut takes from them.

    Args:
        scheduler: runs the processes.
        name: names them, too.
        clock_step_ms_max: how far off the wall clock may be.
        start_count: how many processes others had that it stands for: names are given once.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        name: str,
        clock_step_ms_max: int = 0,
        start_count: int = 0,
    ) -> None:
        self.scheduler = scheduler
        self.name = name
        self.clock = SimulatedClock(scheduler, name, clock_step_ms_max)
        self.activity = SimulatedActivity(scheduler)
        self.device = SimulatedDevice(scheduler, self.clock, name)
        self.index_file = SimulatedIndexFile(scheduler, name)
        self.device.crash_point = self.pass_crash_point
        self.index_file.crash_point = self.pass_crash_point
        self._processes: list[Process] = []
        self.start_count = start_count
        self._countdown = 0
        self._crash: Callable[[], None] | None = None
        self._crash_word = ""

    def start(self, name: str) -> Process:
        """A new process."""
        self.start_count += 1
        process = Process(self.scheduler, f"{name}.{self.start_count}")
        process.activity = self.activity
        self.activity.note()
        self._processes = [*(known for known in self._processes if known.alive), process]
        return process

    def cut_power(self) -> None:
        """Ends all processes, and what wasn't durable is lost."""
        self._crash = None
        for process in self._processes:
            process.kill()
        self.device.cut_power()
        self.index_file.cut_power()

    def copy_onto(self, other: SimulatedMachine) -> None:
        """Has another machine, which is new, find all files and rows as they are here now: as on a
        snapshot of the volume.
        """
        self.device.copy_onto(other.device)
        self.index_file.copy_onto(other.index_file)

    def crash_at_operation(self, count: int, crash: Callable[[], None], word: str = "") -> None:
        """Calls `crash` right before the disk or index operation that is `count` ahead; only those
        with `word` in what they do are counted."""
        self._countdown, self._crash, self._crash_word = count, crash, word

    def forget_crash(self) -> None:
        """Takes that back."""
        self._crash = None

    def pass_crash_point(self, what: str) -> None:
        """Crashes, if it is time for that, right before `what` is done."""
        if self._crash is None or self._crash_word not in what:
            return
        self._countdown -= 1
        if self._countdown <= 0:
            crash, self._crash = self._crash, None
            self.scheduler.trace.add(self.scheduler.now_s, self.name, f"crashes before {what}")
            crash()
