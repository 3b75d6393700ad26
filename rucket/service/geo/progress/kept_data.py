"""Releases the data that this region has kept from overtaking deletions.

The data (`rucket.state.rules.overtaking_deletions`) is released once the earlier writes of the
deleting region have arrived, or when this region needs the space to receive them. If that region
is removed or loses data, the writes may never arrive. The data then expires like any conflict.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table, scan_table
from rucket.service.commits import committed, new_commit_id, store_notes
from rucket.state.commands import ForgetHistory, ForgottenRow
from rucket.state.notes import Note, unsigned
from rucket.state.rows import CONFLICT
from rucket.state.rules.overtaking_deletions import LAST_KEPT, overtaking_deletion

if TYPE_CHECKING:
    from rucket.model.records import Conflict
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.state.rules.overtaking_deletions import OvertakingDeletion

SETTLED: Final = Note("kept-data", b"settled/", unsigned(8), 0)
"""For each peer, the timestamp up to which kept data has been released, or left to expire."""

_ROWS_PER_STEP: Final = 1000


def has_kept_data(snapshot: Snapshot, region: str) -> bool:
    """Returns whether any data may be waiting for the writes of a peer."""
    return LAST_KEPT[region].read(snapshot) > SETTLED[region].read(snapshot)


def awaited_deletion(snapshot: Snapshot, conflict: Conflict) -> OvertakingDeletion | None:
    """Returns the deletion whose earlier writes will release a hidden version, if there is one."""
    deletion = overtaking_deletion(conflict.metadata)
    is_open = deletion is not None and conflict.noted_hlc > SETTLED[deletion.region].read(snapshot)
    return deletion if is_open else None


def is_obsolete(snapshot: Snapshot, conflict: Conflict) -> bool:
    """Returns whether a hidden version is kept data that is about to be released."""
    deletion = awaited_deletion(snapshot, conflict)
    return deletion is not None and deletion.is_in_order(snapshot)


async def release_kept_data(context: ServiceContext, region: str, *, is_full: bool = False) -> None:
    """Releases the data of a peer's deletions whose earlier writes have arrived.

    Args:
        is_full: Whether this region has run out of space, and so releases the other data too.
    """
    last_hlc, start, remaining_count = context.index.read(LAST_KEPT[region].read), b"", 0
    while True:
        rows = await context.index.query(scan_table, Table.CONFLICTS, start, None, _ROWS_PER_STEP)
        released = []
        with context.index.snapshot() as snapshot:
            for row_key, value in rows:
                deletion = awaited_deletion(snapshot, conflict := CONFLICT.decode(value))
                if deletion is None or deletion.region != region:
                    continue
                if is_full or deletion.is_in_order(snapshot):
                    released.append(ForgottenRow(row_key, conflict.noted_hlc))
                else:
                    remaining_count += 1
        if released:
            command = ForgetHistory(new_commit_id(context), conflicts=tuple(released))
            committed(await context.commits.commit(command))
        if len(rows) < _ROWS_PER_STEP:
            break
        start = rows[-1][0] + b"\0"
        await context.tasks.sleep(0)
    if not remaining_count:
        await store_notes(context, SETTLED.stream, SETTLED[region].update(last_hlc))


async def release_for_space(context: ServiceContext) -> None:
    """Releases all data that waits for writes, because a write has found the disk full."""
    for region in context.settings.other_regions:
        if context.index.read(lambda snapshot: has_kept_data(snapshot, region)):  # noqa: B023 -- called at once
            await release_kept_data(context, region, is_full=True)


async def keep_until_expiry(context: ServiceContext, region: str) -> None:
    """Stops waiting for the writes of a peer that may have lost them."""
    with context.index.snapshot() as snapshot:
        if not has_kept_data(snapshot, region):
            return
        last_hlc = LAST_KEPT[region].read(snapshot)
    await store_notes(context, SETTLED.stream, SETTLED[region].update(last_hlc))
