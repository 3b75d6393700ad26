"""Measures what compression saves in each bucket, for metrics.

The index counts the savings only for the whole store. The leader therefore reads the rows of the
buckets that have changed. A store without compressed data reads nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn

from rucket.jobs.runner import RateLimitedErrorReporter
from rucket.model.errors import OperatingError
from rucket.ports.tasks import next_change_poll, wait_while_dormant
from rucket.service.admin.failure_tolerance import cluster_view
from rucket.state.compression_totals import compression_totals
from rucket.state.inspection.bucket_usage import (
    REPORTED_BUCKETS_MAX,
    VERSION_TABLES,
    buckets_by_size,
    read_savings,
)
from rucket.state.rows import bucket_prefix, prefix_end

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.records import BucketStatistics
    from rucket.ports.index import IndexReader, Snapshot
    from rucket.service.context import ServiceContext

INTERVAL_S: Final = 10.0
_PAUSE_FACTOR: Final = 49
"""The survey works for at most 2% of the time."""

_REPEAT_S: Final = 24 * 60 * 60
"""An overwrite can leave a bucket's counters unchanged, so every result expires."""


class SavingsSurvey:
    """Keeps the savings of the reported buckets up to date.

    Args:
        context: has a thread for the reads of `index`.
        publish: receives the savings by bucket ID. This call blocks.
    """

    def __init__(
        self, context: ServiceContext, index: IndexReader, publish: Callable[[dict[int, int]], None]
    ) -> None:
        self._context = context
        self._index = index
        self._publish = publish
        self._savings: dict[int, int] = {}
        self._measured: dict[int, tuple[BucketStatistics, float]] = {}

    async def run(self) -> NoReturn:
        """Repeats `update` while the store changes."""
        tasks = self._context.tasks
        error_reporter = RateLimitedErrorReporter("compression savings", self._context.clock)
        while True:
            await next_change_poll(tasks, INTERVAL_S)
            await wait_while_dormant(tasks)
            try:
                await self.update()
            except OperatingError as error:
                error_reporter.report(error)

    async def update(self) -> None:
        """Measures the buckets that have changed, starting with the smallest."""
        context, buckets = self._context, []
        if context.index.read(compression_totals).saved_bytes and await self._is_leader():
            buckets = (await self._read(buckets_by_size))[:REPORTED_BUCKETS_MAX]
        if gone := self._savings.keys() - {each.bucket_id for each in buckets}:
            for bucket_id in gone:
                del self._savings[bucket_id], self._measured[bucket_id]
            await context.tasks.run_blocking(self._publish, dict(self._savings))
        for _, bucket_id, statistics in reversed(buckets):
            now_s = context.clock.monotonic_s()
            known, known_s = self._measured.get(bucket_id, (None, now_s))
            if known != statistics or now_s - known_s >= _REPEAT_S:
                self._savings[bucket_id] = await self._measure(bucket_id)
                self._measured[bucket_id] = statistics, now_s
                await context.tasks.run_blocking(self._publish, dict(self._savings))

    async def _measure(self, bucket_id: int) -> int:
        prefix, total_bytes = bucket_prefix(bucket_id), 0
        for table in VERSION_TABLES:
            position: bytes | None = prefix
            while position is not None:
                saved_bytes, position = await self._read(
                    read_savings, table, position, prefix_end(prefix)
                )
                total_bytes += saved_bytes
        return max(0, total_bytes)

    async def _read[T, *A](self, read: Callable[[Snapshot, *A], T], *arguments: *A) -> T:
        tasks, now_s = self._context.tasks, self._context.clock.monotonic_s

        def read_timed() -> tuple[T, float]:
            started_s = now_s()
            with self._index.snapshot() as snapshot:
                return read(snapshot, *arguments), now_s() - started_s

        result, duration_s = await tasks.run_blocking(read_timed)
        await tasks.sleep(min(_PAUSE_FACTOR * duration_s, INTERVAL_S))
        return result

    async def _is_leader(self) -> bool:
        view = await cluster_view(self._context)
        return self._context.cluster is None or (view is not None and view.leader == view.node)
