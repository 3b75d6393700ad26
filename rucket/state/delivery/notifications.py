"""Selects the events that a bucket's rules send to a target. This module performs no I/O."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.model.buckets.notifications import MINIO_EVENT_NAMES
from rucket.state.commands import EventName, SetAsideEvent
from rucket.state.delivery.events import Event, EventKind, event_of
from rucket.state.delivery.minio_events import minio_name, with_object_details
from rucket.state.delivery.notification_streams import rules_at

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.model.buckets.notifications import NotificationRule
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry

_EXPIRATIONS: Final = {
    EventKind.OBJECT_DELETED: "LifecycleExpiration:Delete",
    EventKind.DELETE_MARKER_CREATED: "LifecycleExpiration:DeleteMarkerCreated",
}


@dataclass(frozen=True, slots=True)
class Notification:
    """An event that matched a notification rule.

    Attributes:
        name: The event name, without the ``s3:`` prefix.
        bucket_owner_id: The canonical ID of the bucket's owner at the time of the event.
        position: The sequence number of the log record, and the event's index within that record.
    """

    event: Event
    name: str
    rule_id: str
    bucket_owner_id: str
    position: tuple[int, int]

    @property
    def path(self) -> str:
        """``BUCKET/KEY``. The notifications of a path are delivered in order."""
        return f"{self.event.bucket}/{self.event.key}"


def notifications_for(
    target: str, entries: Sequence[LogEntry], snapshot: Snapshot, *, has_minio_events: bool = False
) -> Iterator[Notification]:
    """Yields a target's notifications in log order.

    Only log entries that were applied and took effect produce notifications.

    Changes from other regions are skipped, because the region that made a change reports it.

    Args:
        has_minio_events: Whether the rules also select what they would select in MinIO.
    """
    for entry in entries:
        event = event_of(entry, includes_locks=True)
        if event is None or not event.key or event.is_replicated:
            continue
        active_rules = rules_at(snapshot, event.bucket, entry.sequence_number)
        rules = [rule for rule in active_rules.rules if rule.target == target]
        for index, s3_event in enumerate(event.as_s3_events() if rules else ()):
            for rule in rules:
                if _selects(rule, s3_event, has_minio_events=has_minio_events):
                    full = with_object_details(s3_event, snapshot) if has_minio_events else s3_event
                    position = entry.sequence_number, index
                    yield Notification(
                        full, _name_of(full), rule.id, active_rules.owner_id, position
                    )
                    break


def _selects(rule: NotificationRule, event: Event, *, has_minio_events: bool) -> bool:
    alias = minio_name(event)
    uses_alias = has_minio_events or (alias in MINIO_EVENT_NAMES and alias in rule.events)
    return rule.matches(f"s3:{_name_of(event)}", event.key) or (
        uses_alias and rule.matches(alias, event.key)
    )


def stored_form(notification: Notification, error: str = "", due_ms: int = 0) -> SetAsideEvent:
    """Converts a notification so that it can be set aside. Data keys are left out."""
    event, metadata = notification.event, notification.event.metadata
    if metadata is not None:
        metadata = replace(
            metadata, tags={}, parts=(), streams=(), acl=None, encryption=None, history=None
        )
    return SetAsideEvent(
        name=EventName(notification.path, event.hlc),
        kind=event.kind.value,
        commit_id=event.commit_id,
        rule_id=notification.rule_id,
        bucket_owner_id=notification.bucket_owner_id,
        size_bytes=event.size_bytes,
        etag=event.etag,
        version_id=event.version_id,
        origin=event.origin,
        is_expiration=event.is_expiration,
        metadata=metadata,
        changes=event.changes and replace(event.changes, acl=None, tags=None),
        due_ms=due_ms,
        error=error,
        failure_count=1 if error else 0,
    )


def notification_of(stored: SetAsideEvent) -> Notification:
    """Reverses `stored_form`, except that the result has no position in the log."""
    bucket, _, key = stored.name.path.partition("/")
    event = Event(
        EventKind(stored.kind),
        0,
        stored.name.hlc,
        stored.commit_id,
        bucket,
        key,
        stored.size_bytes,
        stored.etag,
        version_id=stored.version_id,
        origin=stored.origin,
        is_expiration=stored.is_expiration,
        metadata=stored.metadata,
        changes=stored.changes,
    )
    return Notification(event, _name_of(event), stored.rule_id, stored.bucket_owner_id, (0, 0))


def _name_of(event: Event) -> str:
    """Returns the event name. As in S3, an expiration is not an ``ObjectRemoved`` event."""
    if event.is_expiration:
        return _EXPIRATIONS.get(event.kind, event.kind.value)
    return event.kind.value
