"""Joins a region to multi-region replication.

An empty region joins automatically. A region with existing data waits for an operator, who can
review the data first.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import InvalidRequest
from rucket.ports.index import Table
from rucket.service.commits import committed, new_commit_id, store_notes
from rucket.service.geo.membership.closing import close_region
from rucket.service.geo.membership.rejoining import record_empty_start
from rucket.service.geo.membership.unrecorded_changes import (
    record_bucket_settings,
    record_deleted_keys,
)
from rucket.service.geo.permissions.restored_region import expect_backfills
from rucket.service.identity.grant_upgrade import bind_legacy_grants
from rucket.state.commands import JoinRegions
from rucket.state.inspection.recount import all_rows
from rucket.state.regions.registers import RegisterKind, find_register
from rucket.state.regions.restore_notes import is_recorded_restore, may_rejoin
from rucket.state.regions.serving import CLOSURE, OPENING, SERVES_ALONE, Closure, Reason
from rucket.state.rows import BUCKET, USER
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings


class JoinResult(msgspec.Struct, frozen=True):
    """The existing buckets and users that a joining region contributes.

    Attributes:
        buckets: The buckets created before joining. Each is merged with any bucket of the same name
            and owner in other regions.
        is_planned: Whether this was a dry run.
    """

    region: str
    buckets: tuple[str, ...]
    users: tuple[str, ...]
    is_planned: bool


async def join_if_new(context: ServiceContext) -> bool:
    """Adds this region to multi-region replication if it has no existing data.

    Returns whether the region has joined, either now or earlier.
    """
    with context.index.snapshot() as snapshot:
        if joined_region_name(snapshot):
            return True
        if has_own_data(snapshot):
            return False
    await _join(context)
    await record_empty_start(context)
    return True


async def join(context: ServiceContext, *, is_planned: bool) -> JoinResult:
    """Adds this region and all of its existing data to multi-region replication.

    Raises:
        InvalidRequest: No other regions are configured, the region has already joined, or its
            grants cannot be bound to IDs until an upgrade is finalized.
    """
    if not context.settings.other_regions:
        raise InvalidRequest(
            "No other regions are configured on this server. Add a [geo] section to the settings."
        )
    with context.index.snapshot() as snapshot:
        if joined_region_name(snapshot):
            raise InvalidRequest("This region has already joined the other regions.")
        buckets, users = _preexisting_names(snapshot)
    if not is_planned:
        await bind_legacy_grants(context)  # A namesake in another region must not get them.
        await _join(context)
    return JoinResult(context.settings.region, buckets, users, is_planned)


def has_own_data(snapshot: Snapshot) -> bool:
    """Returns whether a region that has not joined must wait for an operator."""
    return any(_preexisting_names(snapshot))


def find_closure(snapshot: Snapshot, settings: ServiceSettings, now_ms: int) -> Closure | None:
    """Returns why this store serves no clients, also before its join has recorded that."""
    closure = CLOSURE.read(snapshot)
    if not settings.other_regions:
        return _closure_without_peers(snapshot, settings, closure, now_ms)
    if closure is not None or joined_region_name(snapshot) or OPENING.exists(snapshot):
        return closure
    if may_rejoin(snapshot, now_ms):
        return Closure(Reason.RESTORED.value, 0)
    # An administrator may create users in a closed region, but no buckets.
    has_data = snapshot.scan(Table.BUCKETS, b"", None, 1) or has_own_data(snapshot)
    return None if has_data else Closure(Reason.NEW.value, 0)


def _closure_without_peers(
    snapshot: Snapshot, settings: ServiceSettings, closure: Closure | None, now_ms: int
) -> Closure | None:
    if closure is not None and closure.reason == Reason.RESTORING:
        return closure
    if settings.region_rank is not None:
        return None  # The operator has removed all other regions.
    if closure is None and may_rejoin(snapshot, now_ms):
        closure = Closure(Reason.RESTORED.value, 0)  # Earlier releases stored no closure.
    return None if closure is None or SERVES_ALONE.read(snapshot) == closure.closed_ms else closure


def current_closure(context: ServiceContext) -> Closure | None:
    """Calls `find_closure` with the context's index."""
    settings, now_ms = context.settings, context.clock.wall_ms()
    return context.index.read(lambda snapshot: find_closure(snapshot, settings, now_ms))


async def _join(context: ServiceContext) -> None:
    closure = current_closure(context)
    if closure is not None and not closure.closed_ms:
        await close_region(context, Reason(closure.reason))
        # An operator's override may have reached the log just before this closure.
        if (opening := context.index.read(OPENING.read)) and opening.is_override:
            await store_notes(context, CLOSURE.stream, CLOSURE.deletion())
    if not context.index.read(is_recorded_restore):
        # An earlier release did not mark every store that it restored from a region's backup.
        await record_bucket_settings(context)
        await record_deleted_keys(context)
    await expect_backfills(context)
    commit_id = new_commit_id(context)
    committed(await context.commits.commit(JoinRegions(commit_id, context.settings.region)))


def _preexisting_names(snapshot: Snapshot) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Returns the buckets and users that were created without multi-region replication."""
    buckets = tuple(
        name
        for name in _names(snapshot, Table.BUCKETS)
        if find_register(snapshot, RegisterKind.BUCKET, name) is None
    )
    users = tuple(
        name
        for name in _names(snapshot, Table.USERS)
        if find_register(snapshot, RegisterKind.USER, name) is None
    )
    return buckets, users


def _names(snapshot: Snapshot, table: Table) -> list[str]:
    codec = BUCKET if table is Table.BUCKETS else USER
    return [codec.decode(value).name for _, value in all_rows(snapshot, table)]
