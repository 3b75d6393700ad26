"""Restricts which accounts may use a notification target.

The restriction is needed because messages are sent with the operator's credentials.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.bucket_replication.target_users import is_listed_owner

if TYPE_CHECKING:
    from rucket.model.buckets.notifications import NotificationTarget
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings


def usable_targets(
    settings: ServiceSettings, snapshot: Snapshot, owner_id: str
) -> list[NotificationTarget]:
    """Returns the targets that an owner's buckets may use."""
    return [
        target
        for target in settings.notification_targets
        if is_listed_owner(settings, snapshot, target.users, owner_id)
    ]
