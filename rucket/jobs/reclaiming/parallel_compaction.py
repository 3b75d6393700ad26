"""The compaction job at its automatic rate, which compacts all devices at the same time.

Each device is compacted at `BYTES_PER_S_MIN`, or for half of the time if that is faster. The rate
therefore grows with the number and the speed of the devices, as the write rate does.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.jobs.reclaiming.compaction import IDLE_INTERVAL_S, RETRY_S, reporting_vanished_devices
from rucket.jobs.runner import Job, StepResult, no_work
from rucket.model.errors import OperatingError
from rucket.ports.jobs import JobName
from rucket.ports.tasks import for_each_concurrently

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.jobs.pacing.throttle import Throttle
    from rucket.jobs.reclaiming.compaction import Compaction
    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Tasks

BYTES_PER_S_MIN: Final = 32 * 1024 * 1024


class ParallelCompaction:
    """Runs rounds in which every device completes one pass.

    Args:
        tasks: Runs the blocking steps, and should have a thread for each device.
        compactions: One `Compaction` per device.
        throttle: The I/O budget shared with other jobs.
    """

    def __init__(
        self, tasks: Tasks, clock: Clock, compactions: Sequence[Compaction], throttle: Throttle
    ) -> None:
        self._tasks = tasks
        self._clock = clock
        self._compactions = compactions
        self._throttle = throttle
        self._due_s: dict[int, float] = {}
        self._error: OperatingError | None = None

    def job(self) -> Job:
        """Returns the compaction job."""
        return Job(
            name=JobName.COMPACTION,
            step=self.step,
            retry_s=IDLE_INTERVAL_S,
            corruption_retry_s=RETRY_S,
        )

    async def step(self) -> StepResult:
        """Advances each device whose pause has ended.

        Raises:
            OperatingError: The pass of a device has failed. The error is raised at the end of the
                round, so that it does not delay the other devices.
        """
        now_s = self._clock.monotonic_s()
        if not self._due_s:
            self._due_s = dict.fromkeys(range(len(self._compactions)), now_s)
        until_s = max(now_s, min(self._due_s.values(), default=now_s))
        due = [number for number, due_s in self._due_s.items() if due_s <= until_s]
        await for_each_concurrently(self._tasks, due, self._advance, len(due))
        if self._due_s:
            pause_s = max(0.0, min(self._due_s.values()) - self._clock.monotonic_s())
            return StepResult(pause_s, is_working=True)
        error, self._error = self._error, None
        if error is not None:
            raise error
        return no_work(IDLE_INTERVAL_S)

    async def _advance(self, number: int) -> None:
        started_s, size_bytes = self._clock.monotonic_s(), 0
        try:
            with reporting_vanished_devices():
                size_bytes = await self._tasks.run_blocking(self._compactions[number].step)
        except OperatingError as error:
            self._error = self._error or error
        if not size_bytes:
            del self._due_s[number]
            return
        now_s = self._clock.monotonic_s()
        elapsed_s = now_s - started_s
        pause_s = min(size_bytes / BYTES_PER_S_MIN - elapsed_s, elapsed_s)
        self._due_s[number] = now_s + max(pause_s, self._throttle.pause_s(size_bytes, elapsed_s))
