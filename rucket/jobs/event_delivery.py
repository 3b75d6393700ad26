"""Delivers events for the changes in the log to a sink, in order and at least once.

::

    follower ──> effective commands ──> events ──> sink ──acknowledged──> follower

The position advances only after the sink has accepted the events, so a crash or leader election can
cause redelivery. Each batch is delivered before the next is read, so the events of a key arrive in
order. Consumers can detect duplicates by the sequencer.

While the sink is unavailable, the log retains undelivered events up to a size limit. A longer
outage loses events, and the loss is logged and counted.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import TYPE_CHECKING, Final, Protocol

from rucket.jobs.log_follower import end_stream
from rucket.jobs.runner import Job, every, until_idle
from rucket.model.errors import DeliveryFailedError, LogPositionLostError
from rucket.ports.jobs import JobName
from rucket.state.delivery.events import event_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.jobs.log_follower import LogFollower, RecordBatch
    from rucket.observe.job_metrics import EventMetrics
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.state.delivery.events import Event

STREAM: Final = "events"
"""The name of the stream that stores the delivery position."""

_RETRY_S_MIN: Final = 0.1
_RETRY_S_MAX: Final = 30.0
_END_AFTER_S: Final = 60 * 60.0

_logger = logging.getLogger(__name__)


class EventSink(Protocol):
    """The receiver of events."""

    def deliver(self, events: Sequence[Event]) -> None:
        """Delivers events in order and waits until the sink has accepted them. This call blocks.

        Raises:
            DeliveryFailedError: The delivery failed or its outcome is unknown.
        """
        ...


class EventDelivery:
    """Delivers events to a sink.

    Args:
        follower: The log follower for the stream `STREAM`.
        sink: The receiver, which is called in the worker threads of `tasks`.
        events_per_delivery_max: Maximum number of events per delivery.
    """

    def __init__(
        self,
        follower: LogFollower,
        sink: EventSink,
        observer: EventMetrics,
        tasks: Tasks,
        events_per_delivery_max: int,
    ) -> None:
        self._follower = follower
        self._sink = sink
        self._observer = observer
        self._tasks = tasks
        self._events_per_delivery_max = events_per_delivery_max
        self._records: RecordBatch | None = None
        self._events: deque[Event] = deque()

    def job(self, poll_interval_s: float, prepare: Callable[[], Awaitable[None]]) -> Job:
        """Returns the event delivery job."""
        return Job(
            name=JobName.EVENTS,
            step=until_idle(poll_interval_s, self.step),
            leader_only=True,
            retry_s=_RETRY_S_MIN,
            retry_s_max=_RETRY_S_MAX,
            prepare=prepare,
            stand_by=self.stand_by,
        )

    async def step(self) -> int:
        """Delivers the next batch of events, if any. In a cluster, this runs on the leader.

        Returns:
            The number of log records processed, or 0 if there are no new records.

        Raises:
            DeliveryFailedError: The sink is unavailable. The next step retries the same events.
            CorruptionError: The log or the index is corrupt. Delivery is blocked until it is
                repaired.
            OperatingError: The log cannot be read, or the position cannot be recorded.
        """
        try:
            records = await self._follower.next()
        except LogPositionLostError as error:
            self._report_loss(error)
            return 1
        self._observer.is_behind_by(self._follower.backlog_count)
        if records is None:
            return 0
        if records is not self._records:
            self._records = records
            events = (event_of(entry) for entry in records.entries)
            self._events = deque(event for event in events if event is not None)
        while self._events:
            count = min(self._events_per_delivery_max, len(self._events))
            await self._deliver([self._events[index] for index in range(count)])
            for _ in range(count):
                self._events.popleft()
        self._records = None
        await self._follower.done()
        return records.count

    def stand_by(self) -> None:
        """Resets the state while another node is responsible for delivery."""
        self._follower.stand_by()
        self._observer.is_behind_by(0)

    async def _deliver(self, events: Sequence[Event]) -> None:
        try:
            await self._tasks.run_blocking(self._sink.deliver, events)
        except DeliveryFailedError:
            self._observer.failed()
            raise
        self._observer.delivered(len(events))

    def _report_loss(self, error: LogPositionLostError) -> None:
        next_record = error.first_sequence_number
        last_delivered, last = sorted((error.after, next_record - 1))
        self._observer.lost(last - last_delivered)
        _logger.error(
            "events for log records %d to %d are LOST, because the delivery backlog exceeded "
            "the log retention limit (events.backlog_bytes_max). Delivery continues with "
            "record %d",
            last_delivered + 1,
            last,
            next_record,
        )


def end_event_stream_job(context: ServiceContext) -> Job:
    """Returns a job that releases the retained log once event delivery has been disabled.

    In a cluster, the job starts after a delay, because a rolling restart takes time to apply the
    new settings to every node.
    """

    async def end() -> int:
        await end_stream(STREAM, context.index, context.commits, context.random)
        return 0

    return Job(
        name=JobName.EVENTS,
        step=every(_END_AFTER_S, end),
        leader_only=True,
        initial_delay_s=0.0 if context.cluster is None else _END_AFTER_S,
        retry_s=_RETRY_S_MAX,
    )
