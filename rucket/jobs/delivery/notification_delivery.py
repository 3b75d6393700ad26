"""Delivers the bucket notifications of a single target, at least once and in order per key.

Each target follows the log from its own position and uses its own threads, so an outage at one
target does not delay the others. The position advances only after the target has acknowledged all
messages before it, apart from those that were set aside.

A broker can accept part of a batch. A batch therefore never contains two messages for the same key,
so that a later event cannot arrive before an earlier event has been acknowledged.

A message that the target does not accept is set aside in the index, along with the later events of
its key (`rucket.jobs.delivery.notification_retries`). This needs evidence that the target is up.
Either the target has blamed the message, or it has accepted a probe between two failures of the
message.
"""

from __future__ import annotations

import logging
import math
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice, takewhile
from typing import TYPE_CHECKING, Final

from rucket.jobs.delivery.delivery_loop import Delivery
from rucket.jobs.delivery.log_follower import LogFollower
from rucket.jobs.delivery.notification_probes import Probes, Unsent
from rucket.jobs.runner import Job, until_idle
from rucket.model.errors import DeliveryFailedError, LogPositionLostError, MessageRejectedError
from rucket.model.hlc import physical_ms_of
from rucket.model.names import ID_SIZE_BYTES
from rucket.ports.index import read_ahead
from rucket.ports.jobs import JobName
from rucket.service.bucket_replication.target_users import is_listed_owner
from rucket.service.commits import committed
from rucket.service.notifications.set_aside import EVENTS_PER_COMMAND
from rucket.state.commands import SetEventsAside
from rucket.state.delivery.notification_streams import LAST_LOSS_MS, STREAM_PREFIX
from rucket.state.delivery.notifications import notifications_for, stored_form
from rucket.state.set_aside import EVENT, first_event, totals_of

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.jobs.delivery.log_follower import FollowerPorts, RecordBatch
    from rucket.model.buckets.notifications import NotificationTarget
    from rucket.observe.metrics.notification_metrics import NotificationMetrics
    from rucket.ports.index import Snapshot
    from rucket.ports.notifications import Message, MessageSink
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceSettings
    from rucket.state.commands import SetAsideEvent
    from rucket.state.delivery.notifications import Notification

FIRST_RETRY_MS: Final = 5000
ERROR_LENGTH_MAX: Final = 300

_FAILURES_BEFORE_PROBING: Final = 3
_PROBES_PER_FAILURE: Final = 4
_ACCEPTED_PROBES_MAX: Final = 10_000
_SLOW_S: Final = 1.0
"""An attempt that takes this long is followed by a probe at once, and ends a series of probes."""

_RETRY_S_MIN: Final = 0.1
_RETRY_S_MAX: Final = 10.0
_REFUSAL_LOG_INTERVAL_S: Final = 60.0
_MS_PER_S: Final = 1000

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Destination:
    """A notification target and the components that send messages to it.

    Attributes:
        batch_size_max: The number of messages that may be unacknowledged at a time.
        tasks: Runs calls to the sink. It needs a dedicated thread, because a call may hang.
        has_minio_events: See `notifications_for`.
        set_aside_bytes_max: The size limit for set-aside events. 0 sets nothing aside.
    """

    target: NotificationTarget
    sink: MessageSink
    encode: Callable[[Notification], Message]
    batch_size_max: int
    tasks: Tasks
    has_minio_events: bool = False
    set_aside_bytes_max: int = 0


class NotificationDelivery(Delivery[Unsent]):
    """Delivers notifications to a destination."""

    def __init__(
        self,
        destination: Destination,
        ports: FollowerPorts,
        settings: ServiceSettings,
        metrics: NotificationMetrics,
    ) -> None:
        self._destination = destination
        self._id = destination.target.id
        self._ports = ports
        self._settings = settings
        self._metrics = metrics
        super().__init__(
            LogFollower(
                STREAM_PREFIX + self._id,
                ports,
                lambda: (LAST_LOSS_MS.update(ports.clock.wall_ms()),),
            )
        )
        self._refusal_logged_s = -math.inf
        self._finished = (0, 0)  # The position of the last notification that needs no retry.
        self._batch_size = destination.batch_size_max
        self._may_set_aside = destination.set_aside_bytes_max > 0
        self._probes: Probes | None = None
        self._accepted_probes: set[tuple[int, int]] = set()
        self._newly_blocked: set[str] = set()  # The paths set aside since the batch was selected.
        self._set_aside_logged_s = -math.inf

    def job(self, poll_interval_s: float) -> Job:
        """Returns the delivery job."""
        return Job(
            name=JobName.NOTIFICATIONS,
            part=self._id,
            step=until_idle(poll_interval_s, self.step),
            leader_only=True,
            retry_s=_RETRY_S_MIN,
            retry_s_max=_RETRY_S_MAX,
            stand_by=self.stand_by,
        )

    async def step(self) -> int:
        """See `Delivery.step`."""
        await self._ports.tasks.run_blocking(self._report_last_loss)
        return await super().step()

    def stand_by(self) -> None:
        """Resets the state while another node is responsible for delivery."""
        self._follower.stand_by()
        self._probes = None
        self._accepted_probes.clear()
        self._metrics.set_backlog(0, 0)

    def _report_last_loss(self) -> None:
        """Updates the metric that shows when notifications were last lost. This call blocks."""
        with self._ports.index.snapshot() as snapshot:
            loss_ms = LAST_LOSS_MS.read(snapshot, STREAM_PREFIX + self._id)
            self._metrics.set_last_loss(loss_ms / _MS_PER_S)

    async def _idle(self) -> None:
        self._metrics.set_backlog(0, 0)
        await self._destination.tasks.run_blocking(self._destination.sink.keep_alive)

    async def _select(self, records: RecordBatch) -> deque[Unsent]:
        unsent = await self._ports.tasks.run_blocking(self._unsent, records)
        self._newly_blocked.clear()
        return unsent

    async def _select_probes(self, records: RecordBatch) -> list[Unsent]:
        unsent = await self._ports.tasks.run_blocking(self._unsent, records)
        return [each for each in unsent if each.notification.position not in self._accepted_probes]

    def _unsent(self, records: RecordBatch) -> deque[Unsent]:
        """Returns the unsent notifications. This call blocks."""
        users, is_minio = self._destination.target.users, self._destination.has_minio_events
        with self._ports.index.snapshot() as snapshot:
            has_set_aside = totals_of(snapshot, self._id).count > 0
            found = notifications_for(
                self._id, records.entries, snapshot, has_minio_events=is_minio
            )

            def is_blocked(rows: Snapshot, notification: Notification) -> bool:
                return has_set_aside and first_event(rows, self._id, notification.path) is not None

            unsent = [each for each in found if each.position > self._finished]
            return deque(
                Unsent(
                    each,
                    is_listed_owner(self._settings, snapshot, users, each.bucket_owner_id),
                    is_blocked(snapshot, each),
                )
                for each in read_ahead(snapshot, unsent, is_blocked)
            )

    def _is_due(self, unsent: Unsent) -> bool:
        return unsent.is_allowed and unsent.notification.position not in self._accepted_probes

    def _must_wait(self, unsent: Unsent) -> bool:
        is_blocked = unsent.is_blocked or unsent.notification.path in self._newly_blocked
        return is_blocked and self._is_due(unsent)

    async def _send_batch(self) -> None:
        first = self._pending[0]
        try:
            if not self._is_due(first):
                if not first.is_allowed:
                    self._report_refusal(first.notification)
                self._finish(1)
            elif self._must_wait(first):
                waiting = islice(takewhile(self._must_wait, self._pending), EVENTS_PER_COMMAND)
                await self._set_aside([stored_form(each.notification) for each in waiting])
            else:
                await self._deliver(self._next_batch())
        except DeliveryFailedError:
            # Reading the log again reports a loss while the outage lasts, instead of afterwards.
            self._follower.discard_batch()
            raise

    def _next_batch(self) -> list[Notification]:
        batch: dict[str, Notification] = {}
        for each in islice(self._pending, self._batch_size):
            if not self._is_due(each) or self._must_wait(each) or each.notification.path in batch:
                break
            batch[each.notification.path] = each.notification
        return list(batch.values())

    async def _deliver(self, batch: Sequence[Notification]) -> None:
        """Sends the first pending notifications, or sets the first one aside."""
        started_s = self._ports.clock.monotonic_s()
        try:
            await self._send(batch)
        except DeliveryFailedError as error:
            self._batch_size = 1  # Only a batch of one shows which message fails.
            if len(batch) > 1 or not self._may_set_aside:
                raise
            if isinstance(error, MessageRejectedError):
                await self._reject(batch[0], error)
                return
            if len(self._accepted_probes) >= _ACCEPTED_PROBES_MAX or not await self._accepts_probe(
                batch[0], started_s
            ):
                raise
            try:
                await self._send(batch)  # An outage may have ended just before the probe.
            except DeliveryFailedError as repeated:
                await self._reject(batch[0], repeated)
                return
        self._batch_size = min(2 * self._batch_size, self._destination.batch_size_max)
        self._probes = None
        self._finish(len(batch))

    async def _send(self, batch: Sequence[Notification]) -> None:
        destination = self._destination
        messages = [destination.encode(each) for each in batch]
        try:
            await destination.tasks.run_blocking(destination.sink.send, messages)
        except DeliveryFailedError:
            self._metrics.failed()
            raise
        self._metrics.delivered(len(batch))

    async def _accepts_probe(self, failing: Notification, started_s: float) -> bool:
        """Counts a failure, and returns whether the target accepts an event of another key."""
        if self._probes is None or self._probes.position != failing.position:
            self._probes = Probes(failing, self._follower, self._select_probes)
        probes, now_s = self._probes, self._ports.clock.monotonic_s
        probes.failure_count += 1
        if probes.failure_count < _FAILURES_BEFORE_PROBING and now_s() - started_s < _SLOW_S:
            return False
        deadline_s = now_s() + _SLOW_S
        for number in range(_PROBES_PER_FAILURE):
            probe = await probes.take(may_repeat=number == 0)
            if probe is None:
                break
            with suppress(DeliveryFailedError):
                await self._send([probe])
                self._accepted_probes.add(probe.position)
                self._probes = None
                return True
            if now_s() >= deadline_s:
                break
        return False

    async def _reject(self, notification: Notification, error: DeliveryFailedError) -> None:
        clock, reason = self._ports.clock, str(error)[:ERROR_LENGTH_MAX]
        await self._set_aside([stored_form(notification, reason, clock.wall_ms() + FIRST_RETRY_MS)])
        self._newly_blocked.add(notification.path)
        self._end_step()
        if clock.monotonic_s() - self._set_aside_logged_s >= _REFUSAL_LOG_INTERVAL_S:
            self._set_aside_logged_s = clock.monotonic_s()
            _logger.warning(
                "The event for %r was set aside, because target %s did not accept it: %s. Run "
                "`rucket admin event list` to see all such events.",
                notification.path,
                self._id,
                reason,
            )

    async def _set_aside(self, events: Sequence[SetAsideEvent]) -> None:
        """Durably stores the first pending notifications, and then passes them."""
        ports, limit = self._ports, self._destination.set_aside_bytes_max
        totals = await ports.tasks.run_blocking(
            ports.index.read, lambda rows: totals_of(rows, self._id)
        )
        if totals.size_bytes + sum(len(EVENT.encode(each)) for each in events) > limit:
            raise DeliveryFailedError(
                f"no more events of target {self._id} can be set aside. Retry or discard events "
                "with `rucket admin event`, or raise notifications.set_aside_bytes_max"
            )
        command = SetEventsAside(ports.random.token_bytes(ID_SIZE_BYTES), self._id, tuple(events))
        committed(await ports.commits.commit(command))
        self._finish(len(events))

    def _finish(self, count: int) -> None:
        for _ in range(count):
            self._finished = self._pending.popleft()[0].position
            self._accepted_probes.discard(self._finished)

    def _report_backlog(self) -> None:
        age_ms = 0
        if self._pending:
            age_ms = self._ports.clock.wall_ms() - physical_ms_of(self._pending[0][0].event.hlc)
        self._metrics.set_backlog(self._follower.backlog_count, max(0, age_ms) / _MS_PER_S)

    def _report_refusal(self, notification: Notification) -> None:
        self._metrics.refused()
        now_s = self._ports.clock.monotonic_s()
        if now_s - self._refusal_logged_s >= _REFUSAL_LOG_INTERVAL_S:
            self._refusal_logged_s = now_s
            _logger.warning(
                "Notifications from bucket %s to target %s are dropped, because the bucket's "
                "owner is not allowed to use the target. Add the owner to the target's `users` "
                "setting, or remove the bucket's rule.",
                notification.event.bucket,
                self._id,
            )

    def _report_loss(self, error: LogPositionLostError, first: int, last: int) -> None:
        self._probes = None
        self._accepted_probes.clear()
        if error.first_sequence_number <= error.after:  # The log reuses record numbers.
            self._finished = (0, 0)
        self._metrics.lost(last - first + 1)
        _logger.error(
            "Notifications for target %s are LOST, because the log no longer contains records %d "
            "to %d. Either the backlog exceeded notifications.backlog_bytes_max, or every node "
            "that had these records was rebuilt or removed. Make sure that the target is "
            "reachable.",
            self._id,
            first,
            last,
        )
