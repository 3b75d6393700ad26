"""Lists the pending grants that the receiver of a batch must keep pending too. No I/O.

A batch lists only the grants among its own rows. A batch from the restriction lane also lists a
page of all pending grants, from which the receiver learns that a grant was released or lost.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.grant_order import EARLIER_ACCESS, PendingChanges
from rucket.model.messages.region_messages import SentAccessKey, SentEntity, SentUser
from rucket.state.grants.pending_grants import pending_grants, relayed_grants
from rucket.state.rows import applied_position, find_bucket

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.messages.region_messages import SentChange
    from rucket.model.records import BucketState
    from rucket.ports.index import Snapshot

PAGE_SIZE: Final = 500


def pending_changes(
    snapshot: Snapshot,
    buckets: Iterable[BucketState],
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
    awaited = [each for grant in pending_grants(snapshot).values() for each in grant.awaited]
    if not awaited:
        return None
    lost = {each.hlc for each in awaited if each.is_lost}
    waiting = {each.hlc for each in awaited if each.region or is_backup} - lost
    direct = {hlc for (hlc, _), each in relayed_grants(snapshot).items() if not each.is_indirect}
    indirect = ({each.hlc for each in awaited} & direct) - waiting - lost
    next_hlc = 0
    if page_from_hlc is not None:
        remaining = sorted(hlc for hlc in waiting | lost | indirect if hlc >= page_from_hlc)
        timestamps.update(remaining[:PAGE_SIZE])
        next_hlc = remaining[PAGE_SIZE] if len(remaining) > PAGE_SIZE else 0
    listed = [tuple(sorted(each & timestamps)) for each in (waiting, lost, indirect)]
    if page_from_hlc is None and not any(listed):
        return None
    read_hlc = applied_position(snapshot)[1]
    return PendingChanges(read_hlc, listed[0], listed[1], listed[2], page_from_hlc or 0, next_hlc)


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
