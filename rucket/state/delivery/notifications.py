"""Selects the events that a bucket's rules send to a target. This module performs no I/O."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model.notifications import LIFECYCLE_EXPIRATION
from rucket.state.delivery.events import EventKind, event_of
from rucket.state.delivery.notification_streams import rules_at

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry
    from rucket.state.delivery.events import Event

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


def notifications_for(
    target: str, entries: Sequence[LogEntry], snapshot: Snapshot
) -> Iterator[Notification]:
    """Yields a target's notifications in log order.

    Only log entries that were applied and took effect produce notifications.

    Changes from other regions are skipped, because the region that made a change reports it.
    """
    for entry in entries:
        event = event_of(entry)
        if event is None or not event.key or event.is_replicated:
            continue
        active_rules = rules_at(snapshot, event.bucket, entry.sequence_number)
        rules = [rule for rule in active_rules.rules if rule.target == target]
        for index, s3_event in enumerate(event.as_s3_events() if rules else ()):
            name = _name_of(s3_event)
            # Rules for the same target never overlap.
            rule = next((rule for rule in rules if rule.matches(f"s3:{name}", s3_event.key)), None)
            if rule is not None:
                position = entry.sequence_number, index
                yield Notification(s3_event, name, rule.id, active_rules.owner_id, position)


def _name_of(event: Event) -> str:
    """Returns the event name. As in S3, an expiration is not an ``ObjectRemoved`` event."""
    if event.origin is not None and event.origin.operation == LIFECYCLE_EXPIRATION:
        return _EXPIRATIONS.get(event.kind, event.kind.value)
    return event.kind.value
