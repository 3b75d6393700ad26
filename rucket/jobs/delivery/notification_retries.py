"""Sends a target's set-aside events again, in order per key and with a growing delay.

The job has its own connection and thread, so a slow event does not delay the target's other events.
An event is removed only after its acknowledgement. Until then,
`rucket.jobs.delivery.notification_delivery` queues the later events of the same key behind it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.jobs.delivery.notification_delivery import ERROR_LENGTH_MAX, FIRST_RETRY_MS
from rucket.jobs.runner import Job, StepResult
from rucket.model.errors import DeliveryFailedError
from rucket.model.names import ID_SIZE_BYTES
from rucket.ports.jobs import JobName
from rucket.service.bucket_replication.target_users import is_listed_owner
from rucket.service.commits import committed
from rucket.state.commands import UpdateSetAsideEvents
from rucket.state.delivery.notifications import notification_of
from rucket.state.set_aside import REQUESTED_MS, STARTED_MS, next_due_event, totals_of

if TYPE_CHECKING:
    from rucket.jobs.delivery.log_follower import FollowerPorts
    from rucket.jobs.delivery.notification_delivery import Destination
    from rucket.observe.metrics.notification_metrics import NotificationMetrics
    from rucket.service.context import ServiceSettings
    from rucket.state.commands import SetAsideEvent

_POLL_INTERVAL_S: Final = 1.0
_PAUSE_AFTER_FAILURE_S: Final = 0.1
_RETRY_MS_MAX: Final = 60 * 60 * 1000
_DOUBLINGS_MAX: Final = 20
_NOT_ALLOWED: Final = "the bucket's owner is no longer in the target's `users` setting"


class NotificationRetries:
    """Retries the set-aside events of a destination. Runs on the leader."""

    def __init__(
        self,
        destination: Destination,
        ports: FollowerPorts,
        settings: ServiceSettings,
        metrics: NotificationMetrics,
    ) -> None:
        self._destination = destination
        self._target = destination.target
        self._ports = ports
        self._settings = settings
        self._metrics = metrics
        self._is_connected = False

    def job(self) -> Job:
        """Returns the retry job."""
        return Job(
            name=JobName.NOTIFICATIONS,
            part=f"{self._target.id}/set-aside",
            step=self.step,
            leader_only=True,
            retry_s=_POLL_INTERVAL_S,
            stand_by=lambda: self._metrics.set_aside(0),
        )

    async def step(self) -> StepResult:
        """Sends the next event that is due, and commits the result."""
        ports, destination = self._ports, self._destination
        event, is_allowed = await ports.tasks.run_blocking(self._find_due)
        if event is None:
            if self._is_connected:
                self._is_connected = False
                await destination.tasks.run_blocking(destination.sink.close)
            return StepResult(_POLL_INTERVAL_S)
        if event.due_ms == REQUESTED_MS:  # This makes a request during the attempt recognizable.
            await self._update(event, STARTED_MS)
        error = await self._send(event) if is_allowed else _NOT_ALLOWED
        delay_ms = min(FIRST_RETRY_MS << min(event.failure_count, _DOUBLINGS_MAX), _RETRY_MS_MAX)
        if error is None:
            await self._update(event, None)
            return StepResult(0.0, 1)
        await self._update(event, ports.clock.wall_ms() + delay_ms, error)
        return StepResult(_PAUSE_AFTER_FAILURE_S)

    async def _update(self, event: SetAsideEvent, due_ms: int | None, error: str = "") -> None:
        commit_id = self._ports.random.token_bytes(ID_SIZE_BYTES)
        command = UpdateSetAsideEvents(commit_id, self._target.id, (event.name,), due_ms, error)
        committed(await self._ports.commits.commit(command))

    def _find_due(self) -> tuple[SetAsideEvent | None, bool]:
        """Returns a due event and whether its bucket may use the target. This call blocks."""
        with self._ports.index.snapshot() as snapshot:
            count = totals_of(snapshot, self._target.id).count
            self._metrics.set_aside(count)
            event = next_due_event(snapshot, self._target.id) if count else None
            # An impossibly long wait means that the clock has been set back.
            if event is None or 0 < event.due_ms - self._ports.clock.wall_ms() <= 2 * _RETRY_MS_MAX:
                return None, False
            users, owner_id = self._target.users, event.bucket_owner_id
            return event, is_listed_owner(self._settings, snapshot, users, owner_id)

    async def _send(self, event: SetAsideEvent) -> str | None:
        """Returns None if the target has acknowledged the event, and otherwise the error."""
        destination, self._is_connected = self._destination, True
        message = destination.encode(notification_of(event))
        try:
            await destination.tasks.run_blocking(destination.sink.send, [message])
        except DeliveryFailedError as error:
            self._metrics.failed()
            return str(error)[:ERROR_LENGTH_MAX]
        self._metrics.delivered(1)
        return None
