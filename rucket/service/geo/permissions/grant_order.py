"""Reports and records how far object changes have arrived, which releases pending grants.

See `rucket.state.grants.ordering`.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.configurations import PLACEMENT
from rucket.model.grant_order import DeliveryProgress, GrantOrder, PendingChanges
from rucket.model.hlc import physical_ms_of
from rucket.model.jobs.holds import HOLDS_PER_JOB_MAX, Hold, HoldReason, Holds
from rucket.service.commits import store_notes
from rucket.service.geo.comparison import notes as comparison_notes
from rucket.service.geo.permissions.restored_region import NO_PROGRESS, awaits_backfill
from rucket.service.geo.progress.pending import pending_versions
from rucket.service.geo.progress.stream_notes import (
    FULL_SYNC,
    OUTDATED,
    STREAM_PREFIX,
    SUPERSEDED,
    outdated_note,
)
from rucket.service.geo.progress.superseded import SupersededChanges
from rucket.state.grants.dependencies import regions_behind
from rucket.state.grants.grant_index import GrantIndex
from rucket.state.grants.pending_grants import (
    RELAYS,
    RelayedGrant,
    pending_grants,
    relay,
    relayed_grants,
    relays_between,
    reported_progress,
)
from rucket.state.regions.delivery_progress import PROGRESS
from rucket.state.regions.removals import last_removal_hlc
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import REMOTE_LOG_PREFIX, stream_position

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.model.messages.region_messages import Batch
    from rucket.model.records import BucketState, StreamPosition
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.progress.full_sync import FullSync
    from rucket.state.commands import StreamNote

_PENDING_MAX: Final = 1000
_PREREQUISITES_KEPT_MAX: Final = 200
_NOTES_PER_COMMAND: Final = 500
_LISTED_MAX: Final = 1000


def announced_position(snapshot: Snapshot, region: str) -> StreamPosition | None:
    """Returns a region's log position at its last report of a permission change.

    If a pending grant depends on a later position of that region, the result is that position.
    """
    progress = reported_progress(snapshot).get(region)
    positions = (
        None if progress is None else progress.announced,
        GrantIndex(snapshot).awaited_position(region),
    )
    return max((each for each in positions if each), key=lambda each: each.hlc, default=None)


def catching_up_sync(snapshot: Snapshot, stream: str) -> FullSync | None:
    """Returns the stream's full sync, if that makes up for changes which the peer has missed.

    The first backfill does not count. The peer has no outdated objects, and later changes follow
    the log.
    """
    sync = FULL_SYNC.read(snapshot, stream)
    return sync if sync is not None and sync.since_hlc < max(sync.told_from_hlc, 1) else None


def may_lack_removals(snapshot: Snapshot, stream: str) -> bool:
    """Returns whether a stream's first backfill has yet to deliver removals.

    A third region that lacks those removals may have sent the removed objects to the new peer.
    """
    sync = FULL_SYNC.read(snapshot, stream)
    is_first = sync is not None and 0 < sync.told_from_hlc <= sync.since_hlc
    return is_first and last_removal_hlc(snapshot, "") > 0


def delivery_report(
    snapshot: Snapshot, stream: str, recent: DeliveryProgress | None = None
) -> GrantOrder | None:
    """Returns what a stream has delivered, or None if the stream has never reached its region.

    Args:
        recent: The running stream's progress by bucket, taken before the snapshot. The stored
            position stays behind a long transfer, even for other buckets.
    """
    position = stream_position(snapshot, stream)
    if position is None:
        return None
    sync = catching_up_sync(snapshot, stream)
    recent = recent or DeliveryProgress(position.hlc)
    hlc = max(recent.hlc, position.hlc)
    hlc = hlc if sync is None else min(hlc, sync.since_hlc)
    pending = pending_versions(snapshot, stream, _PENDING_MAX)
    if len(pending) == _PENDING_MAX:
        hlc = min(hlc, max(0, pending[-1].version.hlc - 1))
    unfinished = dict(recent.unfinished)
    for each in pending:
        unfinished[each.bucket_name] = min(
            each.version.hlc, unfinished.get(each.bucket_name, hlc + 1)
        )
    superseded = SupersededChanges()
    superseded.restore(SUPERSEDED.read(snapshot, stream))
    progress = superseded.limit(DeliveryProgress(hlc, unfinished))
    return GrantOrder(position.sequence_number, progress, read_hlc=applied_position(snapshot)[1])


def order_of_global_write(
    snapshot: Snapshot, peer: str, state: BucketState, hlc: int
) -> GrantOrder | None:
    """Lets a grant on a ``Global`` bucket take effect in the only other region before it returns.

    That region has confirmed every write since the bucket became ``Global``.
    """
    report = delivery_report(snapshot, STREAM_PREFIX + peer)
    if report is None or state.removed:
        return None
    prerequisites = {hlc: state.changed.get(PLACEMENT, hlc)}
    progress = msgspec.structs.replace(report.progress, prerequisites=prerequisites)
    return msgspec.structs.replace(report, progress=progress, read_hlc=0)


async def record_progress(context: ServiceContext, region: str, order: GrantOrder) -> bool:
    """Stores a region's report. Returns False if this region lacks changes that it reports."""
    if context.cluster is not None:
        await context.cluster.read_barrier()
    with context.index.snapshot() as snapshot:
        received = stream_position(snapshot, REMOTE_LOG_PREFIX + region)
        stored = reported_progress(snapshot).get(region)
        # Only the lane checks that its region still has the changes for which grants wait.
        may_advance = bool(order.read_hlc) or not pending_grants(snapshot, 1)
        is_outdated = awaits_backfill(snapshot, region)
        announced = announced_position(snapshot, region) if order.lost else None
    if stored is not None and stored.is_final:
        stored = await _record_loss(context, region, stored, stored.resumed_hlc)
    elif stored is not None and order.lost and order.lost == announced:
        # The region may lack its own last revocations although it has the stream's last position.
        await comparison_notes.commit_notes(context, *comparison_notes.loss_notes(context))
        # The clock of the returning region may be behind, but no reported grant is newer.
        stored = await _record_loss(context, region, stored, max(order.resumed_hlc, order.lost.hlc))
    if stored is None and received is None and not is_outdated:
        return False  # A new region has no outdated objects.
    has_confirmed = received is not None and received.sequence_number >= order.confirmed_number
    is_reliable = has_confirmed and not is_outdated
    basis = order.progress if is_reliable and may_advance else stored or NO_PROGRESS
    # A change can also arrive after its report, for example if its bucket had to be deleted first.
    earlier = {} if stored is None else stored.prerequisites
    kept = dict(sorted(earlier.items())[-_PREREQUISITES_KEPT_MAX:])
    progress = msgspec.structs.replace(
        basis,
        prerequisites=kept | order.progress.prerequisites,
        announced=order.progress.announced or (stored and stored.announced),
    )
    if progress != stored:
        await store_notes(context, PROGRESS.stream, PROGRESS[region].update(progress))
    return is_reliable


async def _record_loss(
    context: ServiceContext, region: str, stored: DeliveryProgress, resumed_hlc: int = 0
) -> DeliveryProgress:
    """Marks the grants that wait for a region as lost, and returns what remains of its report."""
    remaining = DeliveryProgress(stored.hlc, stored.unfinished, removals=stored.removals)
    final = msgspec.structs.replace(stored, is_final=True, resumed_hlc=resumed_hlc)
    for each in (final, remaining):
        await store_notes(context, PROGRESS.stream, PROGRESS[region].update(each))
    return remaining


async def record_relayed_grants(context: ServiceContext, batch: Batch) -> None:
    """Records the sender's pending grants. This must precede the merge of its batch."""
    lane_hlc = 0 if batch.order is None else batch.order.read_hlc
    if batch.pending is None and not lane_hlc:
        return
    pending = batch.pending or PendingChanges(0)
    # A backup has no name, and will never report that it has released a grant.
    listed = dict.fromkeys(pending.indirect, RelayedGrant(pending.read_hlc, is_indirect=True))
    listed |= dict.fromkeys(
        pending.waiting, RelayedGrant(pending.read_hlc, is_lost=not batch.region)
    )
    listed |= dict.fromkeys(pending.lost, RelayedGrant(pending.read_hlc, is_lost=True))
    with context.index.snapshot() as snapshot:
        page = pending.from_hlc, pending.next_hlc
        stored = relays_between(snapshot, batch.region, *page) if lane_hlc else {}
        stored |= {hlc: it for hlc in listed if (it := relay(hlc, batch.region).read(snapshot))}
    notes = [
        relay(hlc, batch.region).update(each)
        for hlc, each in listed.items()
        if hlc not in stored
        or each.is_lost > stored[hlc].is_lost
        or each.is_indirect < stored[hlc].is_indirect
    ]
    # Only the lane's batches arrive in order, so no other batch ends a relayed grant.
    notes += [
        relay(hlc, batch.region).deletion()
        for hlc, each in stored.items()
        if hlc not in listed and pending.covers(hlc) and each.read_hlc < lane_hlc
    ]
    await _store_relays(context, notes)


def lost_grant_holds(snapshot: Snapshot) -> list[Hold]:
    """Describes the oldest grants whose earlier changes were lost."""
    holds = Holds()
    for grant in pending_grants(snapshot, _LISTED_MAX).values():
        if lost := [each.hlc for each in grant.awaited if each.is_lost]:
            subject = f"bucket {grant.bucket}" if grant.bucket else "users, keys or roles"
            time = datetime.fromtimestamp(physical_ms_of(lost[0]) // 1000, UTC)
            detail = (
                f"the permissions of {subject} were changed at {time:%Y-%m-%d %H:%M:%S} UTC, and "
                "earlier object changes may have been lost. Delete any objects that must not be "
                "exposed, and then set the permissions again"
            )
            holds.add(Hold(HoldReason.CHANGES_LOST, detail, grant.bucket))
    return list(holds)


def grants_waiting_for(snapshot: Snapshot, region: str) -> list[Hold]:
    """Describes the oldest pending grants that wait for object changes from a region."""
    holds, reported = Holds(), reported_progress(snapshot)
    progress = reported.get(region)
    for grant in pending_grants(snapshot, HOLDS_PER_JOB_MAX).values():
        if any(
            region in regions_behind(each, grant.bucket, reported, snapshot)
            if each.dependencies is not None
            else each.region == region
            if each.region
            else (progress is not None and progress.complete_hlc(grant.bucket) < each.hlc)
            or (each.hlc, region) in relayed_grants(snapshot, each.hlc)
            for each in grant.awaited
            if not each.is_lost
        ):
            subject = f"bucket {grant.bucket}" if grant.bucket else "users, keys or roles"
            detail = f"new permissions of {subject} must follow object changes from region {region}"
            holds.add(Hold(HoldReason.REGION_BEHIND, detail, grant.bucket))
    return list(holds)


def late_losses(snapshot: Snapshot, peers: Collection[str]) -> list[StreamNote]:
    """Builds the notes that mark grants as lost which arrived after their region's removal.

    Like the holds, the result covers only the oldest grants.
    """
    reported = reported_progress(snapshot)
    return [
        relay(change.hlc, name).update(RelayedGrant(change.hlc, is_lost=True))
        for grant in pending_grants(snapshot, HOLDS_PER_JOB_MAX).values()
        for change in grant.awaited
        if change.dependencies and not change.is_lost
        for name in regions_behind(change, grant.bucket, reported, snapshot)
        # A region that is being added may not be in the settings of this node yet.
        if name not in peers and OUTDATED.exists(snapshot, STREAM_PREFIX + name)
    ]


async def forget_removed_regions(context: ServiceContext) -> None:
    """Marks the grants as lost that wait for a region which `geo.regions` no longer lists.

    Such a region must catch up if it is added again.
    """
    settings = context.settings
    if not settings.other_regions and settings.region_rank is None:
        return  # The `[geo]` settings are missing, and replication may resume.
    notes = [
        relay(hlc, name).update(RelayedGrant(each.read_hlc, is_lost=True))
        for (hlc, name), each in context.index.read(relayed_grants).items()
        if name not in settings.other_regions and not each.is_lost
    ]
    notes += context.index.read(lambda snapshot: late_losses(snapshot, settings.other_regions))
    await _store_relays(context, notes)
    for name, progress in context.index.read(reported_progress).items():
        if name not in settings.other_regions:
            await _record_loss(context, name, progress)
            await store_notes(context, STREAM_PREFIX + name, outdated_note(context.clock.wall_ms()))
            await store_notes(context, PROGRESS.stream, PROGRESS[name].deletion())


async def _store_relays(context: ServiceContext, notes: list[StreamNote]) -> None:
    for start in range(0, len(notes), _NOTES_PER_COMMAND):
        await store_notes(context, RELAYS.stream, *notes[start : start + _NOTES_PER_COMMAND])
