"""Processes of the simulated machine that are started again whenever they end."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from rucket.cluster.log.consensus_state import RestartRequiredError
from rucket.model.errors import DeviceError, LogFailedError, StorageFullError
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from tests.simulation.world_settings import WorldSettings
    from tests.simulator.machine import SimulatedMachine
    from tests.simulator.process import Process
    from tests.simulator.scheduler import Scheduler

_RESTART_DELAY_S_MAX = 0.2
_FAILURES_IN_A_ROW_MAX = 20
_EXPECTED_ENDS = (LogFailedError, DeviceError, RestartRequiredError, StorageFullError)


class ProcessFailedError(SimulationError):
    """A process ended with an exception that nothing in the run explains."""


class Supervised(Protocol):
    """The world, as far as a role needs it."""

    settings: WorldSettings
    machine: SimulatedMachine
    scheduler: Scheduler

    def may_start(self, role: Role) -> bool:
        """Whether a role's process may start now."""
        ...


class Role:
    """A process that is started again whenever it ends.

    Args:
        world: where it runs.
        name: of its processes.
        run: starts what a process does until an essential task of it fails.
    """

    def __init__(
        self, world: Supervised, name: str, run: Callable[[Process], Awaitable[None]]
    ) -> None:
        self.name = name
        self._failure_count = 0
        self.process: Process | None = None
        self._world = world
        self._run = run

    def start(self) -> None:
        """Starts a process, as soon as the supervisor would."""
        if not self._world.may_start(self):
            return
        process = self.process = self._world.machine.start(self.name)
        process.at_end(self._start_again)
        self._world.scheduler.spawn(process, self._live(process), "life")

    def _start_again(self) -> None:
        self.process = None
        delay_s = self._world.scheduler.random.random() * _RESTART_DELAY_S_MAX
        self._world.scheduler.call_later(delay_s, self.start_unless_running)

    def start_unless_running(self) -> None:
        """Starts a process if there is none."""
        if self.process is None:
            self.start()

    async def _live(self, process: Process) -> None:
        try:
            await self._run(process)
            await process.failure
        except _EXPECTED_ENDS as error:
            self._failure_count += 1
            is_expected = self._world.settings.processes_may_fail
            if not is_expected or self._failure_count > _FAILURES_IN_A_ROW_MAX:
                raise ProcessFailedError(f"{process.name} failed: {error!r}") from error
        except Exception as error:
            raise ProcessFailedError(f"{process.name} failed: {error!r}") from error
        process.kill()

    def is_ready(self) -> None:
        """Says that its process does what it is there for."""
        self._failure_count = 0

    def kill(self) -> None:
        """Kills the process, if one is running."""
        if self.process is not None:
            self.process.kill()
