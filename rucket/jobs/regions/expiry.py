"""Expires old multi-region replication state: conflicts, tombstones and abandoned transfers."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.jobs.runner import Job, every
from rucket.model.errors import CorruptionError, OperatingError, UnknownFormatError
from rucket.model.jobs.holds import Hold, HoldReason, Holds
from rucket.ports.index import Table, scan_table
from rucket.ports.jobs import JobName
from rucket.service.commits import new_commit_id
from rucket.service.geo.comparison import notes
from rucket.service.geo.permissions.grant_order import lost_grant_holds
from rucket.service.geo.progress.kept_data import awaited_deletion
from rucket.service.geo.progress.watermarks import replicated_by_all
from rucket.state.commands import AbortMultipartUpload, ForgetHistory, ForgottenRow
from rucket.state.regions.causality import deletion_hlc
from rucket.state.rows import (
    CONFLICT,
    TOMBSTONE,
    TRANSFERS_ID,
    UPLOAD,
    bucket_prefix,
    key_of_upload_row,
    prefix_end,
)
from rucket.state.versions.late_versioning import is_preserved
from rucket.state.versions.tombstone_merging import other_owners_hlc
from rucket.state.versions.tombstones import decode_history_key

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.records import Tombstone
    from rucket.service.context import ServiceContext
    from rucket.service.geo.recovery.old_state import OldStateGuard

_ABANDONED_AFTER_MS: Final = 7 * 24 * 60 * 60 * 1000
"""If a region is unreachable for longer than this, it must restart its unfinished transfers."""

_INTERVAL_S: Final = 60 * 60.0
_ROWS_PER_STEP: Final = 1000

# A purge advances the horizon of the whole region, behind which every missing version becomes
# undecided. These holds therefore cannot be limited to a key.
_UNREPLICATED: Final = Hold(
    HoldReason.REGION_BEHIND, "a region may still send versions that old tombstones must reject"
)
_UNCOMPARED: Final = Hold(
    HoldReason.REGIONS_UNCOMPARED, "old tombstones are kept until a comparison has succeeded"
)


def history_job(
    context: ServiceContext, guard: OldStateGuard, conflict_ms: int, interval_s: float = _INTERVAL_S
) -> Job:
    """Returns the job that expires replication history.

    `conflict_ms` specifies how long the losing version of a conflict is kept. The job also lists
    the grants whose earlier changes were lost, because it still runs after the last peer's removal.
    """
    found = Holds()
    lost: list[Hold] = []

    def current_holds() -> list[Hold]:
        with suppress(OperatingError):  # The last list stays valid while the index is unreadable.
            lost[:] = context.index.read(lost_grant_holds)
        return [*found, *lost]

    async def expire() -> int:
        nonlocal found
        holds = Holds()
        count = await abort_abandoned_transfers(context, holds)
        count += await expire_history(context, guard, conflict_ms, holds)
        found = holds
        return count

    return Job(
        name=JobName.HISTORY,
        step=every(interval_s, expire),
        unit="rows",
        leader_only=True,
        initial_delay_s=interval_s,
        retry_s=interval_s,
        corruption_retry_s=interval_s,
        holds=current_holds,
    )


async def expire_history(
    context: ServiceContext, guard: OldStateGuard, conflict_ms: int, holds: Holds | None = None
) -> int:
    """Removes expired conflicts and obsolete tombstones. A tombstone is obsolete once no region can
    still send the deleted version, and a later comparison with every region has been clean.

    Returns the number of rows removed.

    Args:
        conflict_ms: How long the losing version of a conflict is kept.
        holds: Receives the reasons why old rows are kept.
    """
    holds = Holds() if holds is None else holds
    now_ms = context.clock.wall_ms()
    with context.index.snapshot() as snapshot:
        replicated_hlc = replicated_by_all(snapshot, context.settings.other_regions)
        confirmed_hlc = notes.confirmed_by_all(snapshot, context.settings.other_regions)
    conflict_cutoff_hlc = (now_ms - conflict_ms) << 16
    if not context.settings.other_regions:
        # No region can confirm a deletion, but replication may be switched on again.
        replicated_hlc = confirmed_hlc = conflict_cutoff_hlc
    tombstone_cutoff_hlc = min((now_ms - notes.TOMBSTONE_MS_MIN) << 16, confirmed_hlc + 1)
    overdue_hlc = (now_ms - notes.TOMBSTONE_MS_MIN) << 16

    def expired_conflict_hlc(value: bytes) -> int | None:
        conflict = CONFLICT.decode(value)
        is_expired = conflict.noted_hlc < conflict_cutoff_hlc and not is_preserved(conflict)
        awaited = is_expired and context.index.read(partial(awaited_deletion, conflict=conflict))
        if awaited and awaited.region in context.settings.other_regions:
            return None
        return conflict.noted_hlc if is_expired else None

    def expired_tombstone_hlc(value: bytes) -> int | None:
        tombstone = TOMBSTONE.decode(value)
        is_replicated = _last_deletion_hlc(tombstone) <= replicated_hlc
        if tombstone.noted_hlc < tombstone_cutoff_hlc and is_replicated:
            return tombstone.noted_hlc
        # Waiting for the next scheduled comparison is normal.
        if context.settings.other_regions and tombstone.noted_hlc < overdue_hlc:
            if not is_replicated:
                holds.add(_UNREPLICATED)
            elif not confirmed_hlc:
                holds.add(_UNCOMPARED)
        return None

    count = await _expire_rows(context, guard, Table.CONFLICTS, expired_conflict_hlc, holds)
    return count + await _expire_rows(
        context, guard, Table.TOMBSTONES, expired_tombstone_hlc, holds
    )


def _last_deletion_hlc(tombstone: Tombstone) -> int:
    """Returns the time of the last deletion that a purge of this tombstone forgets."""
    return max(deletion_hlc(tombstone), other_owners_hlc(tombstone))


async def _expire_rows(
    context: ServiceContext,
    guard: OldStateGuard,
    table: Table,
    expired_hlc_of: Callable[[bytes], int | None],
    holds: Holds,
) -> int:
    """Removes expired rows from a table.

    `expired_hlc_of` returns a row's timestamp if the row has expired, and None otherwise.
    """
    count = 0
    start = b""
    while True:
        rows = await context.index.query(scan_table, table, start, None, _ROWS_PER_STEP)
        candidates = [(key, _read_row(expired_hlc_of, value, holds)) for key, value in rows]
        old = _permitted(
            guard, [ForgottenRow(key, hlc) for key, hlc in candidates if hlc is not None], holds
        )
        if old and table is Table.TOMBSTONES:
            values = dict(rows)
            purged = (TOMBSTONE.decode(values[each.key]) for each in old)
            await notes.record_purge(context, max(map(_last_deletion_hlc, purged)))
        if old:
            commit_id = new_commit_id(context)
            field = "conflicts" if table is Table.CONFLICTS else "tombstones"
            await context.commits.commit(ForgetHistory(commit_id, **{field: old}))
            count += len(old)
        if len(rows) < _ROWS_PER_STEP:
            return count
        start = rows[-1][0] + b"\0"
        await context.tasks.sleep(0)


def _permitted(
    guard: OldStateGuard, rows: Sequence[ForgottenRow], holds: Holds
) -> tuple[ForgottenRow, ...]:
    """Returns the expired rows that old state cannot have made look obsolete."""
    if not rows:
        return ()
    if (hold := guard.hold()) is not None:
        holds.add(hold)
        return ()
    hold_on, permitted = guard.undecided_holds(), []
    for row in rows:
        if (hold := hold_on(*decode_history_key(row.key)[:2])) is None:
            permitted.append(row)
        else:
            holds.add(hold)
    return tuple(permitted)


def _read_row(read: Callable[[bytes], int | None], value: bytes, holds: Holds) -> int | None:
    """Returns None for a damaged row, which must not end the pass."""
    try:
        return read(value)
    except (CorruptionError, UnknownFormatError) as error:
        holds.add(Hold(HoldReason.INDEX_DAMAGED, f"a row cannot be read: {error}"))
        return None


async def abort_abandoned_transfers(context: ServiceContext, holds: Holds | None = None) -> int:
    """Aborts long-stalled transfers of large versions and returns how many were aborted."""
    cutoff_ms = context.clock.wall_ms() - _ABANDONED_AFTER_MS
    holds = Holds() if holds is None else holds
    prefix = bucket_prefix(TRANSFERS_ID)
    rows = await context.index.query(
        scan_table, Table.UPLOADS, prefix, prefix_end(prefix), _ROWS_PER_STEP
    )
    abandoned = [
        key_of_upload_row(row_key)
        for row_key, value in rows
        if (hlc := _read_row(lambda row: UPLOAD.decode(row).initiated_hlc, value, holds))
        is not None
        and hlc >> 16 < cutoff_ms
    ]
    for name, upload_id in abandoned:
        commit_id = new_commit_id(context)
        await context.commits.commit(AbortMultipartUpload(commit_id, TRANSFERS_ID, name, upload_id))
    return len(abandoned)
