"""Delivers the bucket notifications of a single target, at least once and in order per key.

Each target follows the log from its own position and uses its own threads, so an outage at one
target does not delay the others. The position advances only after the target has acknowledged all
messages before it.

A broker can accept part of a batch. A batch therefore never contains two messages for the same key,
so that a later event cannot arrive before an earlier event has been acknowledged.
"""

from __future__ import annotations

import logging
import math
from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.jobs.delivery import Delivery
from rucket.jobs.log_follower import LogFollower
from rucket.jobs.runner import Job, until_idle
from rucket.model.errors import DeliveryFailedError, LogPositionLostError
from rucket.model.feature_versions import NOTIFICATIONS_VERSION
from rucket.model.hlc import physical_ms_of
from rucket.ports.jobs import JobName
from rucket.service.bucket_replication.target_users import is_listed_owner
from rucket.state.cluster_version import cluster_version
from rucket.state.delivery.notification_streams import STREAM_PREFIX, last_loss_ms, loss_note
from rucket.state.delivery.notifications import notifications_for

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.jobs.log_follower import FollowerPorts, RecordBatch
    from rucket.model.notifications import NotificationTarget
    from rucket.observe.notification_metrics import NotificationMetrics
    from rucket.ports.notifications import Message, MessageSink
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceSettings
    from rucket.state.delivery.notifications import Notification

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
    """

    target: NotificationTarget
    sink: MessageSink
    encode: Callable[[Notification], Message]
    batch_size_max: int
    tasks: Tasks


class NotificationDelivery(Delivery[tuple["Notification", bool]]):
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
                STREAM_PREFIX + self._id, ports, lambda: (loss_note(ports.clock.wall_ms()),)
            )
        )
        self._refusal_logged_s = -math.inf
        self._finished = (0, 0)  # The position of the last notification that needs no retry.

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
        """See `Delivery.step`. Does nothing until the cluster supports notifications."""
        return await super().step() if await self._ports.tasks.run_blocking(self._poll) else 0

    def stand_by(self) -> None:
        """Resets the state while another node is responsible for delivery."""
        self._follower.stand_by()
        self._metrics.set_backlog(0, 0)

    def _poll(self) -> bool:
        """Returns whether the cluster supports notifications. This call blocks.

        Also updates the metric that shows when notifications were last lost.
        """
        with self._ports.index.snapshot() as snapshot:
            self._metrics.set_last_loss(last_loss_ms(snapshot, self._id) / _MS_PER_S)
            return cluster_version(snapshot) >= NOTIFICATIONS_VERSION

    async def _idle(self) -> None:
        self._metrics.set_backlog(0, 0)
        await self._destination.tasks.run_blocking(self._destination.sink.keep_alive)

    async def _select(self, records: RecordBatch) -> deque[tuple[Notification, bool]]:
        return await self._ports.tasks.run_blocking(self._unsent, records)

    def _unsent(self, records: RecordBatch) -> deque[tuple[Notification, bool]]:
        """Returns the unsent notifications. This call blocks.

        Each is paired with a flag that shows whether the bucket's owner may use the target.
        """
        users = self._destination.target.users
        with self._ports.index.snapshot() as snapshot:
            return deque(
                (each, is_listed_owner(self._settings, snapshot, users, each.bucket_owner_id))
                for each in notifications_for(self._id, records.entries, snapshot)
                if each.position > self._finished
            )

    async def _send_batch(self) -> None:
        destination = self._destination
        first, is_allowed = self._pending[0]
        if not is_allowed:
            self._report_refusal(first)
            self._finish(1)
            return
        batch: dict[str, Message] = {}
        for notification, is_allowed in self._pending:
            if not is_allowed or len(batch) == destination.batch_size_max:
                break
            message = destination.encode(notification)
            if message.key in batch:
                break
            batch[message.key] = message
        try:
            await destination.tasks.run_blocking(destination.sink.send, list(batch.values()))
        except DeliveryFailedError:
            self._metrics.failed()
            # Reading the log again reports a loss while the outage lasts, instead of afterwards.
            self._follower.discard_batch()
            raise
        self._metrics.delivered(len(batch))
        self._finish(len(batch))

    def _finish(self, count: int) -> None:
        for _ in range(count):
            self._finished = self._pending.popleft()[0].position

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
        if error.first_sequence_number <= error.after:  # The log reuses record numbers.
            self._finished = (0, 0)
        self._metrics.lost(last - first + 1)
        _logger.error(
            "Notifications for target %s are LOST, because the log no longer contains records %d "
            "to %d. Make sure that the target is reachable, and raise "
            "notifications.backlog_bytes_max to tolerate longer outages.",
            self._id,
            first,
            last,
        )
