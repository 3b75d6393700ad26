"""Scheduled backups, which run on the leader."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, Protocol

from rucket.jobs.runner import Cycles, Job, StepResult
from rucket.model.errors import OperatingError
from rucket.ports.jobs import JobCycle, JobName

if TYPE_CHECKING:
    from rucket.observe.metrics.job_metrics import BackupMetrics
    from rucket.ports.clock import Clock

POLL_INTERVAL_S: Final = 60.0
_MS_PER_S: Final = 1000
_ATTEMPTS_BEFORE_BACKOFF: Final = 3
_BACKOFF_S: Final = 15 * 60.0


class Backups(Protocol):
    """An interface for finding and creating this store's backups."""

    async def newest_ms(self) -> int | None:
        """Returns the time of the newest complete backup, or None if there is none.

        Raises:
            OperatingError: The backup target cannot be read.
        """
        ...

    async def create(self) -> None:
        """Creates a backup and expires the backups that exceed the retention count.

        Raises:
            OperatingError: The backup failed.
        """
        ...


class BackupSchedule:
    """Creates backups at a fixed interval.

    Args:
        interval_s: The time between backups.
    """

    def __init__(
        self, backups: Backups, clock: Clock, observer: BackupMetrics, interval_s: float
    ) -> None:
        self._backups = backups
        self._clock = clock
        self._observer = observer
        self._interval_s = interval_s
        self._last_backup_s = -math.inf
        self._newest_ms: int | None = None
        self._is_forced = False
        self._failure: OperatingError | None = None
        self._failure_count = 0
        self._failed_s = -math.inf

    def job(self) -> Job:
        """Returns the backup job."""
        retry_s = min(POLL_INTERVAL_S, self._interval_s)
        return Job(
            name=JobName.BACKUP,
            step=self._counted_step,
            unit="backups",
            leader_only=True,
            retry_s=retry_s,
            corruption_retry_s=retry_s,
            run_now=self.run_now,
            cycles=self._cycles,
        )

    def _cycles(self) -> Cycles:
        if self._newest_ms is None:
            return Cycles()
        due_ms = self._newest_ms + round(self._interval_s * _MS_PER_S)
        is_due = self._is_forced or due_ms <= self._clock.wall_ms()
        return Cycles(JobCycle(self._newest_ms, "backup complete"), None if is_due else due_ms)

    def run_now(self) -> None:
        """Forces the next step to create a backup, even if none is due."""
        self._is_forced = True
        self._failure_count = 0

    async def step(self) -> float:
        """Creates a backup if one is due, and returns the delay until the next step.

        Raises:
            OperatingError: The backup failed.
        """
        self._raise_during_backoff()
        try:
            newest_ms = self._newest_ms = await self._backups.newest_ms()
            if newest_ms is not None and not self._is_forced:
                # A backup dated in the future came from a wrong clock. Use this node's last backup
                # instead.
                age_s = (self._clock.wall_ms() - newest_ms) / _MS_PER_S
                if age_s < 0:
                    age_s = self._clock.monotonic_s() - self._last_backup_s
                if age_s < self._interval_s:
                    return min(POLL_INTERVAL_S, self._interval_s - age_s)
            await self._create()
        except OperatingError:
            self._observer.failed()
            raise
        self._is_forced, self._last_backup_s = False, self._clock.monotonic_s()
        return 0.0

    async def _counted_step(self) -> StepResult:
        pause_s = await self.step()
        return StepResult(pause_s, done_count=0 if pause_s else 1)

    async def _create(self) -> None:
        try:
            await self._backups.create()
        except OperatingError as error:
            self._failure, self._failed_s = error, self._clock.monotonic_s()
            self._failure_count += 1
            raise
        self._failure, self._failure_count = None, 0

    def _raise_during_backoff(self) -> None:
        """Raises the last error again if it is too early to retry a backup that keeps failing.

        Retries are limited because Object Lock on the target retains the data of every attempt.
        """
        if self._failure is not None and self._failure_count >= _ATTEMPTS_BEFORE_BACKOFF:
            age_s = self._clock.monotonic_s() - self._failed_s
            if age_s < min(_BACKOFF_S, self._interval_s):
                raise self._failure.with_traceback(None)
