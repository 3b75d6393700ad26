"""Runs the jobs of simulated processes, and checks that one which is paused begins no step."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from rucket.jobs.runner import Runner, RunnerPorts
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.jobs.runner import Job, StepResult
    from rucket.service.context import ServiceContext


class PausedJobRunsError(SimulationError):
    """A job does something though it is paused."""


class _Witness:
    """Stands for `JobMetrics` in a process."""

    def __init__(self) -> None:
        self.paused_names: set[str] = set()

    def begins(self, name: str) -> None:
        """See `JobMetrics.begins`."""

    def succeeded(self, name: str, now_ms: int) -> None:
        """See `JobMetrics.succeeded`."""

    def failed(self, name: str) -> None:
        """See `JobMetrics.failed`."""

    def paused(self, name: str, *, is_paused: bool) -> None:
        """See `JobMetrics.paused`."""
        (self.paused_names.add if is_paused else self.paused_names.discard)(name)


def run_jobs(gateway: ServiceContext, jobs: Sequence[Job]) -> None:
    """Has a process do its jobs, as `rucket.daemon.maintenance` does."""
    witness = _Witness()

    def watched(job: Job) -> Job:
        async def step() -> StepResult:
            if job.name in witness.paused_names:
                raise PausedJobRunsError(f"{job.title} is paused, and runs")
            return await job.step()

        return replace(job, step=step)

    ports = RunnerPorts(
        gateway.tasks, gateway.clock, gateway.random, gateway.index, gateway.cluster, witness
    )
    runner = Runner(ports)
    for job in jobs:
        gateway.tasks.spawn_essential(runner.run(watched(job)), job.title)
    gateway.tasks.spawn_essential(runner.follow_switches(), "job-switches")
