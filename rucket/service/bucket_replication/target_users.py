"""Restricts which users may replicate their buckets to another server.

The restriction is needed because objects are sent with the operator's credentials.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.state.rows import find_user_name

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings

EVERYBODY: Final = "*"


def may_use_target(
    settings: ServiceSettings, snapshot: Snapshot, target: str, owner_id: str
) -> bool:
    """Returns whether an owner's buckets may use a target. The root user is always allowed."""
    names = settings.replication_targets.get(target, frozenset())
    return is_listed_owner(settings, snapshot, names, owner_id)


def is_listed_owner(
    settings: ServiceSettings, snapshot: Snapshot, names: frozenset[str], owner_id: str
) -> bool:
    """Returns whether an owner is the root user or is included in a target's ``users`` setting."""
    if EVERYBODY in names:
        return True
    for user in settings.users:
        if user.canonical_id == owner_id:
            return user.is_root or user.name in names
    return find_user_name(snapshot, "canonical_id", owner_id) in names
