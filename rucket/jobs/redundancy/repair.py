"""The job that runs replica repair, and decides its concurrency and its pauses.

::

    nothing is missing           one thread checks blobs at `CHECKING_BYTES_PER_S`
    every blob has a spare       the governor sets the pace (`rucket.jobs.pacing.governor`)
    a blob has no spare          all threads work, and never yield to clients

An operator can give all repairs that priority. An operator's rate limit replaces the governor. That
limit and the budget of all jobs always apply.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, Protocol

from rucket.jobs.pacing.concurrent_steps import advance_concurrently
from rucket.jobs.pacing.throttle import Pacer
from rucket.jobs.reclaiming.compaction import reporting_vanished_devices
from rucket.jobs.runner import Job, StepResult, no_work
from rucket.model.algorithms.work_queue import BYTES_PER_STEP
from rucket.ports.jobs import JobName

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.jobs.pacing.governor import Governor
    from rucket.jobs.pacing.throttle import Throttle
    from rucket.model.algorithms.work_queue import WorkQueue
    from rucket.model.jobs.holds import Hold
    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Tasks

CHECKING_BYTES_PER_S: Final = 64 * 1024 * 1024
"""The default rate of work that transfers no data. Checking a blob counts as 4 KiB."""

STEP_S: Final = 0.5


class Repairer(Protocol):
    """See `rucket.cluster.blobs.replica_repair.ReplicaRepairer`."""

    @property
    def queue(self) -> WorkQueue:
        """The work that the current pass is waiting for."""
        ...

    @property
    def repaired_bytes(self) -> int:
        """The total size of the replicas and fragments that repair has stored."""
        ...

    @property
    def is_repairing(self) -> bool:
        """Whether any blob is known to be missing."""
        ...

    @property
    def is_urgent(self) -> bool:
        """Whether a blob without a spare replica or fragment is waiting for repair."""
        ...

    def holds(self) -> Sequence[Hold]:
        """Returns the reasons why blobs stay missing. Thread-safe and non-blocking."""
        ...

    def step(self, concurrency: int = 1) -> int:
        """Does a bounded amount of work, and returns its cost in bytes. This call blocks."""
        ...


class RepairJob:
    """Runs a repairer's steps and its queued transfers.

    Args:
        tasks: Has a thread for each concurrent transfer.
        bytes_per_s_max: The limit on the bytes fetched from other nodes, or 0 for automatic pacing.
        idle_s: The pause after a pass.
        has_priority: Whether every repair is as urgent as that of a blob without a spare.
    """

    def __init__(
        self,
        tasks: Tasks,
        clock: Clock,
        repairer: Repairer,
        governor: Governor,
        throttle: Throttle,
        bytes_per_s_max: int,
        idle_s: float,
        *,
        has_priority: bool = False,
    ) -> None:
        self._tasks = tasks
        self._clock = clock
        self._repairer = repairer
        self._governor = governor
        self._idle_s = idle_s
        self._has_priority = has_priority
        self._is_automatic = not bytes_per_s_max
        self._pacer = Pacer(clock, bytes_per_s_max, throttle)
        self._checking_pacer = Pacer(clock, bytes_per_s_max or CHECKING_BYTES_PER_S, throttle)
        # Under a low rate limit, steps stay small so that the traffic does not come in bursts.
        limits = (bytes_per_s_max or math.inf, throttle.bytes_per_s_max or math.inf)
        self._step_bytes_max = min(limits) * STEP_S
        self._concurrency_max = max(
            1, int(min(governor.intensity_max, self._step_bytes_max / BYTES_PER_STEP))
        )

    def job(self, retry_s: float) -> Job:
        """Returns the repair job."""
        return Job(
            name=JobName.REPAIR,
            step=self.step,
            unit="bytes",
            retry_s=retry_s,
            corruption_retry_s=retry_s,
            yields=True,
            holds=self._repairer.holds,
        )

    async def step(self) -> StepResult:
        """Performs a bounded amount of work. Raises the same errors as `PacedCompaction.step`."""
        repairer, now_s = self._repairer, self._clock.monotonic_s
        started_s, before_bytes, concurrency = now_s(), repairer.repaired_bytes, self._concurrency()
        self._pacer.start()
        self._checking_pacer.start()

        def should_stop(cost_bytes: int) -> bool:
            is_over = now_s() - started_s >= STEP_S or cost_bytes >= self._step_bytes_max
            return is_over or self._concurrency() < concurrency

        with reporting_vanished_devices():
            cost_bytes = await self._tasks.run_blocking(repairer.step, concurrency)
        done_bytes = repairer.repaired_bytes - before_bytes
        if not (cost_bytes or repairer.queue):
            if done_bytes or repairer.is_repairing:
                return StepResult(self._idle_s, done_bytes, is_working=True)
            return no_work(self._idle_s)
        if concurrency > 1:
            cost_bytes += await advance_concurrently(
                self._tasks, repairer.queue, concurrency, should_stop
            )
        if not repairer.is_repairing:
            return StepResult(self._checking_pacer.pause_s(cost_bytes), done_bytes)
        pause_s = self._pacer.pause_s(cost_bytes)
        if self._is_governed():
            pause_s = max(pause_s, self._governor.pause_s(now_s() - started_s))
        may_yield = not (self._is_automatic or self._is_urgent())
        return StepResult(pause_s, done_bytes, may_yield=may_yield, is_working=True)

    def _is_urgent(self) -> bool:
        return self._has_priority or self._repairer.is_urgent

    def _is_governed(self) -> bool:
        return self._is_automatic and not self._is_urgent()

    def _concurrency(self) -> int:
        if not self._repairer.is_repairing:
            return 1
        if self._is_governed():
            return min(self._governor.concurrency, self._concurrency_max)
        return self._concurrency_max
