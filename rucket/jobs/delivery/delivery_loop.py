"""The loop that delivers notifications from the log to a destination, at least once.

::

    follower ──> records ──> pending items ──> destination ──acknowledged──> follower

The position advances only after the destination has acknowledged all items before it, so a crash or
a leader election can cause redelivery. During an outage, the log retains undelivered records up to
a size limit. A longer outage loses records, and the loss is logged and counted.

The destinations are the targets in ``[notifications]``
(`rucket.jobs.delivery.notification_delivery`) and the built-in destination of ``[events]``
(`rucket.jobs.delivery.event_delivery`).
"""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from collections import deque
from typing import TYPE_CHECKING, Final

from rucket.model.errors import LogPositionLostError

if TYPE_CHECKING:
    from rucket.jobs.delivery.log_follower import LogFollower, RecordBatch


_STEP_S_MAX: Final = 0.5
"""A step stops sending after this time, so that the job runner can detect a change of leader."""


class Delivery[T](ABC):
    """Delivers items in log order. A subclass defines the items, the batches and the metrics."""

    def __init__(self, follower: LogFollower) -> None:
        self._follower = follower
        self._records: RecordBatch | None = None
        self._pending: deque[T] = deque()
        self._deadline_s = 0.0

    async def step(self) -> int:
        """Delivers the next items. Returns 0 if there was nothing to do.

        Raises:
            DeliveryFailedError: The destination is unavailable. The next step retries.
            CorruptionError: The log or the index is corrupt.
            OperatingError: The log cannot be read, or the position cannot be recorded.
        """
        try:
            records = await self._follower.next()
        except LogPositionLostError as error:
            last_delivered, last = sorted((error.after, error.first_sequence_number - 1))
            self._report_loss(error, last_delivered + 1, last)
            return 1
        if records is None:
            await self._idle()
            return 0
        if records is not self._records:
            self._pending = await self._select(records)
            self._records = records
        clock = self._follower.clock
        self._deadline_s = clock.monotonic_s() + _STEP_S_MAX
        self._report_backlog()
        while self._pending:
            await self._send_batch()
            if self._pending and clock.monotonic_s() >= self._deadline_s:
                return 1
        await self._follower.done()
        return records.count

    def _end_step(self) -> None:
        """Ends the step after the current batch, so that its success resets the retry delay."""
        self._deadline_s = -math.inf

    @abstractmethod
    async def _select(self, records: RecordBatch) -> deque[T]:
        """Returns the items to deliver for these records."""

    @abstractmethod
    async def _send_batch(self) -> None:
        """Sends the first pending items, and removes them once they are acknowledged."""

    @abstractmethod
    async def _idle(self) -> None:
        """Handles a step that found no new records."""

    @abstractmethod
    def _report_backlog(self) -> None:
        """Updates the backlog metrics."""

    @abstractmethod
    def _report_loss(self, error: LogPositionLostError, first: int, last: int) -> None:
        """Logs and counts the loss of the records from `first` to `last`."""
