"""Lists the pending grants that the receiver of a batch must keep pending too. No I/O.

A batch lists only the grants among its own rows. A batch from the restriction lane also lists a
page of all pending grants, from which the receiver learns that a grant was released or lost.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.grant_order import EARLIER_ACCESS, PendingChanges
from rucket.model.messages.region_messages import SentAccessKey, SentEntity, SentUser
from rucket.ports.index import read_ahead
from rucket.state.grants.grant_index import GrantIndex
from rucket.state.grants.lost_grants import document_timestamps
from rucket.state.grants.pending_grants import relayed_grants
from rucket.state.rows import applied_position, find_bucket
from rucket.state.rules.bucket_merging import bucket_state

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket.model.messages.region_messages import SentChange
    from rucket.model.records import BucketState
    from rucket.ports.index import Snapshot
    from rucket.state.grants.pending_grants import AwaitedChange, PendingGrant

PAGE_SIZE: Final = 20


def pending_changes(
    snapshot: Snapshot,
    buckets: Collection[BucketState],
    changes: Iterable[SentChange],
    *,
    page_from_hlc: int | None = None,
    is_backup: bool = False,
) -> PendingChanges | None:
    """Returns the list for a batch, or None if the list would say that nothing is pending.

    A grant of unknown origin is listed only while it is pending in a region that knows the origin.
    Otherwise, two regions would wait for each other.

    Args:
        page_from_hlc: The timestamp at which the page starts, if the batch comes from the lane.
        is_backup: Whether the snapshot is a backup, for which no region will ever wait.
    """
    timestamps = _timestamps_in(snapshot, buckets, changes)
    if not timestamps and page_from_hlc is None:
        return None
    index = GrantIndex(snapshot)
    if not index.summary().count:
        return None
    next_hlc = 0
    grants = index.of_buckets(each.name for each in buckets)
    if page_from_hlc is not None:  # A page that omitted a timestamp would release its grant.
        grants = index.of_all_buckets()
        names = read_ahead(
            snapshot, sorted({each.bucket for each in grants.values()}), bucket_state
        )
        buckets = [state for name in names if (state := bucket_state(snapshot, name))]
        repeated = (each.hlc for each in _with_repetitions(grants.values(), buckets))
        remaining = sorted(
            {*index.timestamps(page_from_hlc, PAGE_SIZE + 1)}.union(
                hlc for hlc in repeated if hlc >= page_from_hlc
            )
        )
        timestamps.update(remaining[:PAGE_SIZE])
        next_hlc = remaining[PAGE_SIZE] if len(remaining) > PAGE_SIZE else 0
    grants |= index.awaiting(timestamps)
    awaited = [
        each for each in _with_repetitions(grants.values(), buckets) if each.hlc in timestamps
    ]
    lost = {each.hlc for each in awaited if each.is_lost}
    waiting = {each.hlc for each in awaited if each.region or is_backup} - lost
    indirect = {
        hlc
        for hlc in {each.hlc for each in awaited} - waiting - lost
        if not all(each.is_indirect for each in relayed_grants(snapshot, hlc).values())
    }
    listed = [tuple(sorted(each)) for each in (waiting, lost, indirect)]
    if page_from_hlc is None and not any(listed):
        return None
    read_hlc = applied_position(snapshot)[1]
    return PendingChanges(read_hlc, listed[0], listed[1], listed[2], page_from_hlc or 0, next_hlc)


def _with_repetitions(
    grants: Collection[PendingGrant], buckets: Iterable[BucketState]
) -> list[AwaitedChange]:
    """Returns the awaited changes, and adds the later timestamps that they have in `buckets`.

    A document that is stored again gets a new timestamp, which is all that a receiver sees.
    Lost changes are exempt, because storing the document again confirms their grant.
    """
    awaited = [each for grant in grants for each in grant.awaited]
    known = {each.hlc for each in awaited if each.region or each.is_lost}
    states = {state.name: state for state in buckets}
    return awaited + [
        msgspec.structs.replace(each, hlc=hlc)
        for grant in grants
        for hlc in document_timestamps(states.get(grant.bucket), grant.documents) - known
        for each in grant.awaited
        if hlc > each.hlc and not each.is_lost
    ]


def _timestamps_in(
    snapshot: Snapshot, buckets: Iterable[BucketState], changes: Iterable[SentChange]
) -> set[int]:
    """Returns the timestamps under which a merge of these rows can record a pending grant."""
    timestamps: set[int] = set()
    for state in buckets:
        bucket = find_bucket(snapshot, state.name)
        if bucket is not None and EARLIER_ACCESS in bucket.configurations:
            timestamps.update(state.changed.values(), state.removed.values())
    for change in changes:
        if isinstance(change, SentEntity):
            timestamps.add(change.entity.newest_hlc)
        elif isinstance(change, SentUser | SentAccessKey):
            facts = change.facts if isinstance(change, SentUser) else ()
            timestamps.update([change.changed_hlc], (each.newest_hlc for each in facts))
    return timestamps
