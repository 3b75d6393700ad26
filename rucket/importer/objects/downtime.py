"""Estimates how long the writers must stop for the last pass."""

from __future__ import annotations

from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final

from rucket.importer.objects.source import ChangedError, UncopyableError
from rucket.importer.objects.workers import drain
from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from rucket.importer.objects.listing import Listed
    from rucket.importer.objects.report import BucketReport
    from rucket.importer.objects.target import TargetBucket

_SAMPLES_PER_TRANSFER: Final = 4


class Downtime:
    """Measures the stages that the last pass repeats for every version.

    The estimate excludes the time to copy later changes, which the command cannot predict.
    """

    def __init__(self, target: TargetBucket, report: BucketReport, concurrency: int) -> None:
        self._target = target
        self._report = report
        self._concurrency = concurrency
        self._clock = target.connection.clock
        self._seconds = {"listing": 0.0, "confirmation": 0.0, "recheck": 0.0, "rucket": 0.0}
        self._sample: list[Listed] = []

    @contextmanager
    def timing(self, stage: str) -> Iterator[None]:
        """Adds a block's duration to the stage ``listing``, ``confirmation`` or ``recheck``."""
        started_s = self._clock.monotonic_s()
        yield
        self._seconds[stage] += self._clock.monotonic_s() - started_s

    def offer(self, version: Listed) -> None:
        """Keeps a few versions on which `estimate` can time the comparison of tags and locks."""
        if len(self._sample) < _SAMPLES_PER_TRANSFER * self._concurrency:
            self._sample.append(version)

    async def estimate(
        self, recheck: Callable[[Listed], Awaitable[object]], *, has_bucket: bool
    ) -> None:
        """Writes both estimates to the report. `recheck` reads a version's tags and locks."""
        report, seconds = self._report, self._seconds
        listing_s = seconds["listing"] + seconds["confirmation"]
        if has_bucket:
            # This pass may have listed an emptier bucket, and the last pass lists changes again.
            with self.timing("rucket"):
                count = len((await self._target.first_page()).versions)
            listing_s += (
                seconds["rucket"] * (report.versions + report.delete_markers) / max(1, count)
            )
        rechecked_count = report.rechecked
        if rechecked_count < len(self._sample):

            async def try_recheck(version: Listed) -> None:
                with suppress(OperatingError, ChangedError, UncopyableError):
                    await recheck(version)

            seconds["recheck"], rechecked_count = 0.0, len(self._sample)
            with self.timing("recheck"):
                tasks = self._target.connection.tasks
                await drain(tasks, iter(self._sample), try_recheck, self._concurrency)
        recheck_s = seconds["recheck"] * report.versions / max(1, rechecked_count)
        report.downtime_without_recheck_s = round(listing_s, 3)
        report.downtime_s = round(listing_s + recheck_s, 3)
