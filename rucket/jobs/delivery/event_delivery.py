"""The built-in notification destination that ``[events]`` configures.

This destination needs no bucket rules and receives the events of all buckets in log order. A batch
is a single message, so it may contain several events for the same key. Consumers can detect
duplicates by the sequencer.
"""

from __future__ import annotations

import logging
from collections import deque
from itertools import islice
from typing import TYPE_CHECKING, Final, Protocol

from rucket.jobs.delivery.delivery_loop import Delivery
from rucket.jobs.delivery.log_follower import LogFollower, end_stream
from rucket.jobs.runner import Job, every, until_idle
from rucket.model.errors import DeliveryFailedError, LogPositionLostError
from rucket.ports.jobs import JobName
from rucket.state.delivery.events import event_of
from rucket.state.delivery.notification_streams import LAST_LOSS_MS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.jobs.delivery.log_follower import FollowerPorts, RecordBatch
    from rucket.observe.metrics.job_metrics import EventMetrics
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.state.delivery.events import Event

STREAM: Final = "events"
"""The name of the stream that stores the delivery position."""

_RETRY_S_MIN: Final = 0.1
_RETRY_S_MAX: Final = 30.0
_END_AFTER_S: Final = 60 * 60.0
_MS_PER_S: Final = 1000

_logger = logging.getLogger(__name__)


class EventSink(Protocol):
    """The receiver of events."""

    def deliver(self, events: Sequence[Event]) -> None:
        """Delivers events in order and waits until the sink has accepted them. This call blocks.

        Raises:
            DeliveryFailedError: The delivery failed or its outcome is unknown.
        """
        ...


def event_follower(ports: FollowerPorts) -> LogFollower:
    """Returns the follower of `STREAM`. It stores each loss, so that a later leader reports it."""
    return LogFollower(STREAM, ports, lambda: (LAST_LOSS_MS.update(ports.clock.wall_ms()),))


class EventDelivery(Delivery["Event"]):
    """Delivers events to a sink.

    Args:
        follower: See `event_follower`.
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
        super().__init__(follower)
        self._sink = sink
        self._observer = observer
        self._tasks = tasks
        self._events_per_delivery_max = events_per_delivery_max
        self._last_loss_ms = 0

    def job(self, poll_interval_s: float) -> Job:
        """Returns the event delivery job."""
        return Job(
            name=JobName.EVENTS,
            step=until_idle(poll_interval_s, self.step),
            leader_only=True,
            retry_s=_RETRY_S_MIN,
            retry_s_max=_RETRY_S_MAX,
            stand_by=self.stand_by,
        )

    def stand_by(self) -> None:
        """Resets the state while another node is responsible for delivery."""
        self._follower.stand_by()
        self._observer.is_behind_by(0)

    async def _select(self, records: RecordBatch) -> deque[Event]:
        return deque(event for event in map(event_of, records.entries) if event is not None)

    async def _send_batch(self) -> None:
        events = list(islice(self._pending, self._events_per_delivery_max))
        try:
            await self._tasks.run_blocking(self._sink.deliver, events)
        except DeliveryFailedError:
            self._observer.failed()
            raise
        self._observer.delivered(len(events))
        for _ in events:
            self._pending.popleft()

    async def _idle(self) -> None:
        self._report_backlog()

    def _report_backlog(self) -> None:
        self._observer.is_behind_by(self._follower.backlog_count)
        self._report_loss_time(self._follower.stored_loss_ms)

    def _report_loss_time(self, time_ms: int) -> None:
        if time_ms > self._last_loss_ms:
            self._last_loss_ms = time_ms
            self._observer.set_last_loss(time_ms / _MS_PER_S)

    def _report_loss(self, error: LogPositionLostError, first: int, last: int) -> None:
        self._observer.lost(last - first + 1)
        self._report_loss_time(self._follower.clock.wall_ms())
        _logger.error(
            "events for log records %d to %d are LOST, because the delivery backlog exceeded "
            "the log retention limit (events.backlog_bytes_max), or because every node that had "
            "these records was rebuilt or removed. Delivery continues with record %d",
            first,
            last,
            error.first_sequence_number,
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
