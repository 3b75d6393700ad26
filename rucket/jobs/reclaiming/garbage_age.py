"""Measures how long garbage has been waiting to be removed.

Every node measures the age from its own index, so the metric also rises when the leader's
maintenance process is stuck or the garbage job is paused.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn

from rucket.jobs.runner import RateLimitedErrorReporter
from rucket.model.errors import OperatingError
from rucket.model.hlc import physical_ms_of
from rucket.ports.index import Table, scan_table
from rucket.ports.tasks import next_change_poll
from rucket.state.rows import garbage_since_hlc

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.observe.metrics.job_metrics import GarbageMetrics
    from rucket.service.context import ServiceContext

INTERVAL_S: Final = 5.0

_ROWS_PER_SCAN: Final = 1000
_SCAN_PAUSE_S: Final = 0.05
_MS_PER_S: Final = 1000


async def measure_garbage(context: ServiceContext) -> tuple[int, float]:
    """Returns the number of garbage blobs and the age of the oldest in seconds (0 if none)."""
    count, position = 0, b""
    oldest_ms = now_ms = context.clock.wall_ms()
    while True:
        rows = await context.index.query(scan_table, Table.GARBAGE, position, None, _ROWS_PER_SCAN)
        count += len(rows)
        oldest_ms = min([oldest_ms, *(physical_ms_of(garbage_since_hlc(row)) for _, row in rows)])
        if len(rows) < _ROWS_PER_SCAN:
            return count, (now_ms - oldest_ms) / _MS_PER_S
        position = rows[-1][0] + b"\0"
        await context.tasks.sleep(_SCAN_PAUSE_S)


async def watch_garbage(
    context: ServiceContext, metrics: GarbageMetrics, is_current: Callable[[], bool]
) -> NoReturn:
    """Keeps the metrics up to date. They are NaN while this node's index is not current."""
    error_reporter = RateLimitedErrorReporter("garbage metrics", context.clock)
    while True:
        try:
            if context.cluster is None or is_current():
                count, age_s = await measure_garbage(context)
                metrics.measured(count, age_s)
                if count:  # Collection needs fresh watermarks from all processes.
                    context.tasks.note_activity()
            else:
                metrics.unknown()
        except OperatingError as error:
            metrics.unknown()
            error_reporter.report(error)
        await next_change_poll(context.tasks, INTERVAL_S)
