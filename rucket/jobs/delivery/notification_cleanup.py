"""Removes the notification state that is no longer needed, and reports undefined targets.

A rule can refer to a target that this node's settings do not define, for example after the rule was
replicated from another region. Such a target is treated like a target that is down, so its events
wait and its backlog is reported. Its position is removed once no rule refers to it.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.jobs.delivery.log_follower import end_stream
from rucket.jobs.runner import Job, StepResult, no_work
from rucket.model.errors import DeliveryFailedError
from rucket.ports.jobs import JobName
from rucket.service.commits import store_notes
from rucket.service.notifications.set_aside import update_set_aside
from rucket.service.s3.buckets import iter_buckets
from rucket.state.delivery.notification_streams import (
    RULES_STREAM,
    SAVED_RULES,
    STREAM_PREFIX,
    current_rules,
    saved_rules,
    target_positions,
)
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.jobs.delivery.notification_delivery import NotificationDelivery
    from rucket.ports.notifications import Message
    from rucket.service.context import ServiceContext

END_AFTER_S: Final = 60 * 60.0
"""How long a cluster keeps a target that is missing from the settings.

The delay allows a rolling restart to bring new settings to every node.
"""

_INTERVAL_S: Final = 10.0
_NOTES_PER_STEP: Final = 256

_logger = logging.getLogger(__name__)


class UndefinedSink:
    """The `MessageSink` for a target that is missing from the settings."""

    def __init__(self, target: str) -> None:
        self._target = target

    def send(self, messages: Sequence[Message]) -> None:
        """Always raises `DeliveryFailedError`."""
        bucket = messages[0].key.partition("/")[0]
        raise DeliveryFailedError(
            f"bucket {bucket} has events for the notification target {self._target}, which this "
            "node's settings do not define. Add the target under [notifications], or remove the "
            "bucket's notification rules for that target"
        )

    def keep_alive(self) -> None:
        """Does nothing, because there is no connection."""

    def close(self) -> None:
        """Does nothing, because there is no connection."""


class NotificationCleanup:
    """Removes obsolete notification state and tracks undefined targets. Runs on the leader.

    Args:
        follow_undefined: Takes the ID of a target that is missing from the settings, and returns a
            `NotificationDelivery` that uses an `UndefinedSink`.
    """

    def __init__(
        self, context: ServiceContext, follow_undefined: Callable[[str], NotificationDelivery]
    ) -> None:
        self._context = context
        self._follow_undefined = follow_undefined
        self._defined = {target.id for target in context.settings.notification_targets}
        self._undefined: dict[str, tuple[NotificationDelivery, float]] = {}
        self._after = b""

    def job(self) -> Job:
        """Returns the notification cleanup job."""
        return Job(
            name=JobName.NOTIFICATIONS,
            step=self.step,
            leader_only=True,
            retry_s=_INTERVAL_S,
            leader_poll_s=_INTERVAL_S,
            stand_by=self._stand_by,
        )

    async def step(self) -> StepResult:
        """Prunes a page of saved rules and runs a delivery step for each undefined target.

        Raises:
            DeliveryFailedError: Events are waiting for an undefined target.
        """
        await self._remove_saved_rules()
        await self._update_undefined()
        is_busy, failure = bool(self._after), None
        for delivery, _ in self._undefined.values():
            try:
                is_busy |= await delivery.step() > 1
            except DeliveryFailedError as error:
                failure = error
        if failure is not None and not is_busy:
            raise failure
        return StepResult(0.0) if is_busy else no_work(_INTERVAL_S)

    def _stand_by(self) -> None:
        for delivery, _ in self._undefined.values():
            delivery.stand_by()
        self._undefined.clear()

    async def _remove_saved_rules(self) -> None:
        """Removes the saved rules that no target needs any more."""
        context = self._context
        with context.index.snapshot() as snapshot:
            page = saved_rules(snapshot, self._after, _NOTES_PER_STEP)
            if not page:
                self._after = b""
                return
            positions = target_positions(snapshot)
            applied, _ = applied_position(snapshot)
        self._after = page[-1][0] if len(page) == _NOTES_PER_STEP else b""
        if not self._defined <= positions.keys():
            return  # A new target is about to record a position, which may be the oldest.
        lowest_position = min(
            (each.sequence_number for each in positions.values()), default=applied
        )
        if notes := [SAVED_RULES[name].deletion() for name, end in page if end <= lowest_position]:
            await store_notes(context, RULES_STREAM, *notes)

    async def _update_undefined(self) -> None:
        """Tracks targets that are missing from the settings, and drops them once they are no longer
        used by any rule.
        """
        context = self._context
        found = context.index.read(target_positions).keys() - self._defined
        now_s = context.clock.monotonic_s()
        wait_s = 0.0 if context.cluster is None else END_AFTER_S
        for target in sorted(self._undefined.keys() - found):
            self._undefined.pop(target)[0].stand_by()
        for target in sorted(found - self._undefined.keys()):
            self._undefined[target] = self._follow_undefined(target), now_s + wait_s
        due = {target for target, (_, due_s) in self._undefined.items() if due_s <= now_s}
        if not due:
            return
        if context.cluster is not None:  # A stale leader may lack the rule that uses a target.
            await context.cluster.read_barrier()
        used = {
            rule.target
            async for bucket in iter_buckets(context)
            for rule in current_rules(bucket).rules
        }
        for target in sorted(due):
            delivery, _ = self._undefined[target]
            if target in used:
                self._undefined[target] = delivery, now_s + _INTERVAL_S
                continue
            _logger.warning(
                "Notification target %s is no longer in the settings, and no rule refers to it. "
                "Any events that were still waiting for it are discarded.",
                target,
            )
            await update_set_aside(context, target, discards=True)
            await end_stream(STREAM_PREFIX + target, context.index, context.commits, context.random)
            delivery.stand_by()
            del self._undefined[target]
