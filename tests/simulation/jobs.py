"""Runs the jobs of simulated processes, and checks that a paused job begins no step."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket.jobs.runner import Runner, RunnerPorts
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.daemon.wiring.jobs import NodeJobs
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

    def held(self, name: str, reason: str, duration_s: float) -> None:
        """See `JobMetrics.held`."""

    def paused(self, name: str, *, is_paused: bool) -> None:
        """See `JobMetrics.paused`."""
        (self.paused_names.add if is_paused else self.paused_names.discard)(name)


def hurried(job: Job, pause_s_max: float) -> Job:
    """Limits all pauses of a job. The job still decides whether any work is due."""

    async def step() -> StepResult:
        result = await job.step()
        is_too_long = pause_s_max < result.pause_s < math.inf
        return result._replace(pause_s=pause_s_max) if is_too_long else result

    pauses = ("retry_s", "retry_s_max", "corruption_retry_s", "initial_delay_s", "leader_poll_s")
    return replace(
        job, step=step, **{name: min(getattr(job, name), pause_s_max) for name in pauses}
    )


def run_jobs(
    gateway: ServiceContext, work: NodeJobs, on_step: Callable[[Job, StepResult], None]
) -> None:
    """Starts the jobs as the maintenance process does, and reports each successful step."""
    witness = _Witness()

    def watched(job: Job) -> Job:
        async def step() -> StepResult:
            if job.name in witness.paused_names:
                raise PausedJobRunsError(f"{job.title} is paused, and runs")
            result = await job.step()
            on_step(job, result)
            return result

        return replace(job, step=step)

    ports = RunnerPorts(
        gateway.tasks, gateway.clock, gateway.random, gateway.index, gateway.cluster, witness
    )
    replace(work, jobs=[watched(job) for job in work.jobs]).start(gateway.tasks, Runner(ports))
