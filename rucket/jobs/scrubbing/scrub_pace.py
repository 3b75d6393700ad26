"""Chooses the rate at which the scrubber completes a cycle in time."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.jobs.scrubbing.row_scrubbing import OPEN_COST_BYTES, ROW_COST_BYTES
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.ports.index import Table
from rucket.state.inspection.recount import all_rows
from rucket.state.rows import STATISTICS

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.jobs.pacing.throttle import Throttle
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.tasks import Tasks

AUTOMATIC_BYTES_PER_S_MIN: Final = 16 * 1024 * 1024

_PLANNED_SHARE: Final = 0.75
"""The automatic rate does the estimated work in this share of a cycle. The rest is for delays."""

_LATE_SHARE: Final = 0.8
_LATE_FACTOR: Final = 4
"""A cycle that is still running after `_LATE_SHARE` of its time speeds up by this factor."""

_VERSION_COST_BYTES: Final = 2 * ROW_COST_BYTES + 2 * OPEN_COST_BYTES
"""A version has a row and a reference count. Each of the two stages opens its blob."""

_ESTIMATE_INTERVAL_S_MAX: Final = 10 * 60.0
_ESTIMATES_PER_CYCLE_MIN: Final = 30


@dataclass(frozen=True, slots=True)
class ScrubPace:
    """The schedule and rate limit of the scrubber.

    Attributes:
        cycle_s: The time between the starts of consecutive cycles.
        bytes_per_s_max: The read rate limit. Each row and each opened file also counts toward the
            limit as a fixed number of bytes. If the limit is 0, it follows from `used_bytes` and
            from the number of versions.
        throttle: The I/O budget shared with other jobs.
        used_bytes: Returns the used space of all devices. This call blocks.
    """

    cycle_s: float
    bytes_per_s_max: int
    throttle: Throttle | None = None
    used_bytes: Callable[[], int] = lambda: 0


class ScrubRate:
    """Follows the amount of stored data."""

    def __init__(self, pace: ScrubPace, index: IndexReader, tasks: Tasks, clock: Clock) -> None:
        self._pace = pace
        self._index = index
        self._tasks = tasks
        self._clock = clock
        self._cost_bytes, self._estimated_s = 0, float("-inf")

    async def bytes_per_s(self, elapsed_s: float) -> float:
        """Returns the configured rate, or else a rate that completes the cycle in time.

        Args:
            elapsed_s: The time since the start of the cycle.
        """
        pace, now_s = self._pace, self._clock.monotonic_s()
        if pace.bytes_per_s_max:
            return pace.bytes_per_s_max
        interval_s = min(_ESTIMATE_INTERVAL_S_MAX, pace.cycle_s / _ESTIMATES_PER_CYCLE_MIN)
        if now_s - self._estimated_s >= interval_s:
            self._estimated_s = now_s
            self._cost_bytes = await self._tasks.run_blocking(self._estimate_cost_bytes)
        rate = max(AUTOMATIC_BYTES_PER_S_MIN, self._cost_bytes / (_PLANNED_SHARE * pace.cycle_s))
        return rate * _LATE_FACTOR if elapsed_s > _LATE_SHARE * pace.cycle_s else rate

    def _estimate_cost_bytes(self) -> int:
        cost_bytes = self._pace.used_bytes()
        try:
            with self._index.snapshot() as snapshot:
                for _, value in all_rows(snapshot, Table.BUCKET_STATISTICS, b""):
                    counts = STATISTICS.decode(value)
                    version_count = counts.object_count + counts.noncurrent_count
                    cost_bytes += version_count * _VERSION_COST_BYTES
                    cost_bytes += counts.delete_marker_count * ROW_COST_BYTES
        except CorruptionError, UnknownFormatError:
            return max(cost_bytes, self._cost_bytes)  # The scan of the rows reports the damage.
        return cost_bytes
