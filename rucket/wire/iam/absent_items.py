"""Handles the removal of a policy, attachment or membership that this region does not have."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.geo.requests.setting_changes import is_retried_deletion
from rucket.service.repeated_requests import record_repetitions
from rucket.state.grants.setting_conflicts import NO_CONFLICT, find_setting_conflict
from rucket.state.regions.setting_requests import Setting
from rucket.wire.iam.admin_grants import authorize_removal

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.entities import EntityWrite
    from rucket.state.grants.setting_conflicts import SettingConflict
    from rucket.wire.iam.call import Call
    from rucket.wire.iam.subjects import Subject


def conflict_of(call: Call, removal: EntityWrite) -> SettingConflict:
    """Returns the conflict between regions that a removal would end."""
    setting = Setting.of_entity(removal.key)
    return call.context.index.read(lambda snapshot: find_setting_conflict(snapshot, setting))


def authorize_resolution(
    call: Call, holder: Subject, removal: EntityWrite, documents: Iterable[bytes]
) -> bool:
    """Returns whether a removal ends a conflict, which lifts the item's Deny statements."""
    if conflict_of(call, removal) == NO_CONFLICT:
        return False
    authorize_removal(call, holder, documents)
    return True


async def resolve_by_removal(
    call: Call, holder: Subject, removal: EntityWrite, documents: Iterable[bytes]
) -> bool:
    """Ends the conflict of an absent item. Returns False if the item has no conflict.

    A retry succeeds later, so it must also hold against a region that has added the item again.
    """
    has_conflict = authorize_resolution(call, holder, removal, documents)
    if has_conflict or is_retried_deletion():
        call.stop_if_dry_run()
        await record_repetitions(call.context, removal)
    return has_conflict
