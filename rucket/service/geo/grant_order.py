"""Reports and records how far object changes have arrived, which releases held grants.

See `rucket.state.grants.holding`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.configurations import PLACEMENT
from rucket.model.feature_versions import RESTRICTIONS_VERSION
from rucket.model.grant_order import DeliveryProgress, GrantOrder
from rucket.model.holds import HOLDS_PER_JOB_MAX, Hold, HoldReason, Holds
from rucket.service.commits import committed, new_commit_id
from rucket.service.geo.full_sync import FullSync
from rucket.service.geo.pending import pending_versions
from rucket.service.geo.stream_notes import FULL_SYNC_KEY, STREAM_PREFIX
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import NoteStream, StreamNote
from rucket.state.grants.held_grants import (
    PROGRESS,
    PROGRESS_STREAM,
    held_grants,
    reported_progress,
)
from rucket.state.rules.stream_rules import REMOTE_LOG_PREFIX, stream_note, stream_position

if TYPE_CHECKING:
    from rucket.model.records import BucketState
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_PENDING_MAX: Final = 1000
_PREREQUISITES_KEPT_MAX: Final = 200


def catching_up_sync(snapshot: Snapshot, stream: str) -> FullSync | None:
    """Returns the stream's full sync, if that makes up for changes which the peer has missed.

    The first backfill does not count. The peer has no outdated objects, and later changes follow
    the log.
    """
    note = stream_note(snapshot, stream, FULL_SYNC_KEY)
    sync = None if note is None else FullSync.decode(note)
    return sync if sync is not None and sync.since_hlc < max(sync.told_from_hlc, 1) else None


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
    return GrantOrder(position.sequence_number, DeliveryProgress(hlc, unfinished))


def order_of_global_write(
    snapshot: Snapshot, peer: str, state: BucketState, hlc: int
) -> GrantOrder | None:
    """Lets a grant on a ``Global`` bucket take effect in the only other region before it returns.

    That region has confirmed every write since the bucket became ``Global``.
    """
    report = delivery_report(snapshot, STREAM_PREFIX + peer)
    if report is None or state.removed or cluster_version(snapshot) < RESTRICTIONS_VERSION:
        return None
    prerequisites = {hlc: state.changed.get(PLACEMENT, hlc)}
    progress = msgspec.structs.replace(report.progress, prerequisites=prerequisites)
    return msgspec.structs.replace(report, progress=progress)


async def record_progress(context: ServiceContext, region: str, order: GrantOrder) -> bool:
    """Stores a region's report. Returns False if this region lacks changes that it claims."""
    if context.cluster is not None:
        await context.cluster.read_barrier()
    with context.index.snapshot() as snapshot:
        received = stream_position(snapshot, REMOTE_LOG_PREFIX + region)
        stored = reported_progress(snapshot).get(region)
        if cluster_version(snapshot) < RESTRICTIONS_VERSION:
            return False
    is_reliable = received is not None and received.sequence_number >= order.confirmed_number
    basis = order.progress if is_reliable else stored
    if basis is None:
        return False
    # A change can also arrive after its report, for example if its bucket had to be deleted first.
    earlier = {} if stored is None else stored.prerequisites
    kept = dict(sorted(earlier.items())[-_PREREQUISITES_KEPT_MAX:])
    progress = msgspec.structs.replace(basis, prerequisites=kept | order.progress.prerequisites)
    if progress != stored:
        await _commit(context, StreamNote(region.encode(), PROGRESS.encode(progress)))
    return is_reliable


def grants_waiting_for(snapshot: Snapshot, region: str) -> list[Hold]:
    """Describes the oldest held grants that wait for object changes from a region."""
    holds, progress = Holds(), reported_progress(snapshot).get(region)
    for grant in held_grants(snapshot, HOLDS_PER_JOB_MAX).values():
        if progress is not None and any(
            each.region == region
            or (not each.region and progress.complete_hlc(grant.bucket) < each.hlc)
            for each in grant.awaited
        ):
            subject = f"bucket {grant.bucket}" if grant.bucket else "users, keys or roles"
            detail = f"new permissions of {subject} must follow object changes from region {region}"
            holds.add(Hold(HoldReason.REGION_BEHIND, detail, grant.bucket))
    return list(holds)


async def forget_removed_regions(context: ServiceContext) -> None:
    """Releases the grants that wait for a region which `geo.regions` no longer lists."""
    settings = context.settings
    if not settings.other_regions and settings.region_rank is None:
        return  # The `[geo]` settings are missing, and replication may resume.
    reported = context.index.read(reported_progress)
    if removed := [name for name in reported if name not in settings.other_regions]:
        await _commit(context, *(StreamNote(name.encode(), None) for name in removed))


async def _commit(context: ServiceContext, *notes: StreamNote) -> None:
    command = NoteStream(new_commit_id(context), PROGRESS_STREAM, None, notes)
    committed(await context.commits.commit(command))
