"""A simulated scheduler with a single process."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tests.simulator.process import Process, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    from collections.abc import Coroutine


class Run:
    """A scheduler with one process."""

    def __init__(self, seed: int = 1) -> None:
        self.trace = Trace()
        self.scheduler = Scheduler(seed, self.trace)
        self.process = Process(self.scheduler, "process")
        self.tasks = SimulatedTasks(self.process)

    def run(self, main: Coroutine[Any, Any, Any]) -> Any:
        """Runs `main` to its end."""
        try:
            return self.scheduler.run(self.process, main)
        finally:
            self.scheduler.close()
