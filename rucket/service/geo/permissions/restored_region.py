"""Keeps grants pending in a region that was restored from a cluster backup, until it has caught up.

Such a backup has no stream positions. A peer therefore sends the same backfill as to an empty
region, and reports progress although the restored objects are still outdated.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.grant_order import DeliveryProgress
from rucket.service.commits import store_notes
from rucket.service.geo.progress.stream_notes import BACKFILLED, STREAM_PREFIX
from rucket.state.grants.pending_grants import reported_progress
from rucket.state.regions.delivery_progress import PROGRESS
from rucket.state.regions.restore_notes import is_restored_region

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

NO_PROGRESS: Final = DeliveryProgress(0)


def awaits_backfill(snapshot: Snapshot, peer: str) -> bool:
    """Returns whether this region has restored objects that a peer has not updated yet."""
    return is_restored_region(snapshot) and not BACKFILLED.exists(snapshot, STREAM_PREFIX + peer)


async def expect_backfills(context: ServiceContext) -> None:
    """Makes grants wait for every peer. This must precede the join, which admits their changes."""
    with context.index.snapshot() as snapshot:
        notes = [
            PROGRESS[peer].update(NO_PROGRESS)
            for peer in context.settings.other_regions
            if awaits_backfill(snapshot, peer) and peer not in reported_progress(snapshot)
        ]
    if notes:
        await store_notes(context, PROGRESS.stream, *notes)


async def record_backfill(context: ServiceContext, peer: str) -> None:
    """Records that a peer's backfill has ended, so that its next report can release grants."""
    with context.index.snapshot() as snapshot:
        if not awaits_backfill(snapshot, peer):
            return
    await store_notes(context, STREAM_PREFIX + peer, BACKFILLED.update(b""))
