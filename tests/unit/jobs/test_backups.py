"""When scheduled backups are made."""

from __future__ import annotations

import asyncio

import pytest

from rucket.jobs.backups import POLL_INTERVAL_S, BackupSchedule
from rucket.model.errors import BackupTargetError
from tests.unit.fakes import FakeClock

HOUR_S = 3600.0


class Backups:
    """Stands for `Backups` and `BackupMetrics`."""

    def __init__(self, clock: FakeClock) -> None:
        self.times_ms: list[int] = []
        self.failed_count = 0
        self.is_unreachable = False
        self.is_full = False
        self._clock = clock

    async def newest_ms(self) -> int | None:
        if self.is_unreachable:
            raise BackupTargetError("it is away")
        return max(self.times_ms, default=None)

    async def create(self) -> None:
        if self.is_full:
            raise BackupTargetError("it is full")
        self.times_ms.append(max(self._clock.wall_ms(), *self.times_ms, 0) + 1)

    def failed(self) -> None:
        self.failed_count += 1


async def test_a_backup_is_made_when_the_newest_is_old_or_an_operator_wants_one() -> None:
    """Else the schedule looks again after a while."""
    clock = FakeClock()
    backups = Backups(clock)
    schedule = BackupSchedule(backups, clock, backups, HOUR_S)

    assert await schedule.step() == 0.0  # the first one
    assert await schedule.step() == POLL_INTERVAL_S
    clock.now_ms += 3_600_001
    assert await schedule.step() == 0.0
    schedule.run_now()
    assert await schedule.step() == 0.0
    assert await schedule.step() == POLL_INTERVAL_S
    assert len(backups.times_ms) == 3


def test_a_backup_that_an_operator_wants_is_made_once_the_target_is_back() -> None:
    """And what failed meanwhile is counted."""
    clock = FakeClock()
    backups = Backups(clock)
    schedule = BackupSchedule(backups, clock, backups, HOUR_S)
    asyncio.run(schedule.step())
    backups.is_unreachable = True
    schedule.run_now()
    with pytest.raises(BackupTargetError):
        asyncio.run(schedule.step())
    assert backups.failed_count == 1
    backups.is_unreachable = False
    asyncio.run(schedule.step())
    assert len(backups.times_ms) == 2


def test_a_backup_that_keeps_failing_is_attempted_a_few_times_per_hour() -> None:
    """Every attempt writes a lock, and a bucket with Object Lock retains every version of it."""
    clock = FakeClock()
    backups = Backups(clock)
    backups.is_full = True
    schedule = BackupSchedule(backups, clock, backups, HOUR_S)
    for _ in range(60):
        with pytest.raises(BackupTargetError, match="full"):
            asyncio.run(schedule.step())
        clock.now_ms += 60_000
    assert backups.failed_count == 6
    backups.is_full = False
    schedule.run_now()
    asyncio.run(schedule.step())
    assert len(backups.times_ms) == 1


async def test_the_job_counts_backups_but_not_polls() -> None:
    clock = FakeClock()
    backups = Backups(clock)
    job = BackupSchedule(backups, clock, backups, HOUR_S).job()

    assert [(await job.step()).done_count for _ in range(2)] == [1, 0]
