"""A bounded queue of request records for one sink. Requests never wait for the sink."""

from __future__ import annotations

import logging
from collections import deque
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import DeliveryFailedError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.observe.metrics.audit_metrics import AuditMetrics
    from rucket.ports.audit import AuditSink
    from rucket.ports.tasks import Tasks

LINES_PER_DELIVERY_MAX: Final = 500
BYTES_PER_DELIVERY_MAX: Final = 1_000_000
"""Large records must not add up to a request that the receiver keeps rejecting."""

_INTERVAL_S: Final = 0.2
_RETRY_S_MAX: Final = 10.0

_logger = logging.getLogger(__name__)


class RequestQueue:
    """Buffers lines and delivers them in order. When the buffer is full, new lines are dropped.

    Args:
        tasks: runs deliveries in a dedicated thread, because the sink may hang.
        report_length: receives the number of queued lines after every change.
    """

    def __init__(
        self,
        sink: AuditSink,
        metrics: AuditMetrics,
        tasks: Tasks,
        size_bytes_max: int,
        report_length: Callable[[int], None] = lambda _: None,
    ) -> None:
        self._report_length = report_length
        self._sink = sink
        self._metrics = metrics
        self._tasks = tasks
        self._size_bytes_max = size_bytes_max
        self._lines: deque[bytes] = deque()
        self._size_bytes = 0

    def add(self, line: bytes) -> None:
        """Queues a line. If the queue is full, drops the line and counts it in the metrics."""
        if self._size_bytes + len(line) > self._size_bytes_max:
            self.count_dropped()
            return
        self._lines.append(line)
        self._size_bytes += len(line)
        self._report_length(len(self._lines))

    def count_dropped(self) -> None:
        """Counts a record that will never be delivered."""
        self._metrics.dropped(1)

    async def run(self) -> NoReturn:
        """Delivers lines until it is cancelled, and retries with backoff while the sink fails."""
        pause_s = _INTERVAL_S
        while True:
            await self._tasks.sleep(pause_s)
            try:
                await self.flush()
            except DeliveryFailedError as error:
                if pause_s == _INTERVAL_S:
                    _logger.warning(
                        "Audit records could not be delivered and remain queued: %s", error
                    )
                pause_s = min(2 * pause_s, _RETRY_S_MAX)
            else:
                pause_s = _INTERVAL_S

    async def flush(self) -> None:
        """Delivers all queued lines.

        Raises:
            DeliveryFailedError: the sink failed. The undelivered lines stay in the queue.
        """
        while batch := self._next_batch():
            try:
                await self._tasks.run_blocking(partial(self._sink.write, batch, are_changes=False))
            except DeliveryFailedError:
                self._metrics.failed()
                raise
            for _ in batch:
                self._size_bytes -= len(self._lines.popleft())
            self._report_length(len(self._lines))
            self._metrics.delivered("request", len(batch))

    def _next_batch(self) -> list[bytes]:
        batch: list[bytes] = []
        size_bytes = 0
        for line in islice(self._lines, LINES_PER_DELIVERY_MAX):
            size_bytes += len(line)
            if batch and size_bytes > BYTES_PER_DELIVERY_MAX:
                break
            batch.append(line)
        return batch

    async def close(self, timeout_s: float) -> None:
        """Tries one last delivery, and counts the remaining lines as dropped."""
        try:
            await self._tasks.within(timeout_s, self.flush())
        except (DeliveryFailedError, TimeoutError) as error:
            self._metrics.dropped(len(self._lines))
            self._report_length(0)
            _logger.warning("Dropped %d audit records at shutdown: %r", len(self._lines), error)
