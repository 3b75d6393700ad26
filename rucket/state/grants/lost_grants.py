"""Decides when a grant whose earlier changes were lost has been replaced. No I/O.

No progress report can release such a grant. It ends when a client sets the permission again, and
the new change then waits for its own predecessors.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.grant_order import EARLIER_ACCESS
from rucket.ports.index import Table
from rucket.state.access.access_effects import may_grant, revokes
from rucket.state.credentials import service_keys
from rucket.state.grants.grant_index import GrantIndex
from rucket.state.grants.pending_grants import AwaitedChange
from rucket.state.iam import kinds, user_facts
from rucket.state.regions.entities import ENTITY, find_entity
from rucket.state.rules.bucket_merging import bucket_state, removed_hlc_of
from rucket.state.users.user_merging import access_key_changed_hlc

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket.model.entities import Entity
    from rucket.model.records import BucketInfo, BucketState
    from rucket.ports.index import Snapshot
    from rucket.state.grants.pending_grants import PendingGrant

_DELETIONS: Final = (user_facts.DELETION, kinds.DELETED, service_keys.SERVICE_KEY)


def document_timestamps(state: BucketState | None, names: Iterable[str]) -> set[int]:
    """Returns the timestamps of the changes that set or removed some of a bucket's documents."""
    if state is None or state.bucket is None:
        return set()
    # Deleting and recreating a bucket removes its documents without changing their timestamps.
    # The bucket's own timestamp may come from a merge, and then no region would announce the grant.
    removed_hlc = removed_hlc_of(state, state.bucket)
    return {max(state.changed.get(each, 0), removed_hlc) for each in names}


def has_lost_grant(snapshot: Snapshot, bucket: BucketInfo, name: str) -> bool:
    """Returns whether a bucket's document stays out of effect until a client sets it again."""
    return EARLIER_ACCESS in bucket.configurations and any(
        name in grant.documents and any(each.is_lost for each in grant.awaited)
        for grant in GrantIndex(snapshot).of_buckets([bucket.name]).values()
    )


def without_replaced_changes(
    grant: PendingGrant, lost: Collection[int], snapshot: Snapshot, *, keeps_deleted: bool
) -> PendingGrant:
    """Makes a grant wait for the changes that have replaced its lost changes.

    Args:
        lost: The timestamps of the lost changes of all pending grants.
        keeps_deleted: Whether the changes to a deleted group or policy stay pending. The earlier
            states of other pending grants may still use that group or policy.
    """
    if not any(each.is_lost for each in grant.awaited):
        return grant
    current = _current_timestamps(grant, snapshot, keeps_deleted=keeps_deleted)
    awaited = {each.hlc: each for each in grant.awaited}
    for change in grant.awaited:
        if change.is_lost and change.hlc not in current:
            del awaited[change.hlc]
            for hlc in current:
                if hlc > change.hlc:
                    awaited.setdefault(hlc, AwaitedChange(hlc, is_lost=hlc in lost))
    return msgspec.structs.replace(grant, awaited=tuple(awaited[hlc] for hlc in sorted(awaited)))


def _current_timestamps(
    grant: PendingGrant, snapshot: Snapshot, *, keeps_deleted: bool
) -> set[int]:
    if grant.bucket:
        return document_timestamps(bucket_state(snapshot, grant.bucket), grant.documents)
    timestamps = set()
    for row in grant.rows:
        if (value := snapshot.get(row.table, row.key)) is None:
            continue
        if row.table is Table.ACCESS_KEYS:
            timestamps.add(access_key_changed_hlc(snapshot, row.key.decode()))
        elif row.table is Table.ENTITIES:
            entity = ENTITY.decode(value)
            is_kept = keeps_deleted and _is_group_or_policy(entity.key.owner, snapshot)
            if may_grant(entity) and (is_kept or not _is_owner_deleted(entity, snapshot)):
                timestamps.add(entity.newest_hlc)
    return timestamps


def _is_group_or_policy(record_id: str, snapshot: Snapshot) -> bool:
    record = kinds.RECORD.get(snapshot, record_id)
    return record is not None and record.type in (kinds.RecordType.GROUP, kinds.RecordType.POLICY)


def _is_owner_deleted(entity: Entity, snapshot: Snapshot) -> bool:
    markers = (find_entity(snapshot, kind.key(entity.key.owner)) for kind in _DELETIONS)
    return any(
        each is not None and revokes(each) and each.newest_hlc >= entity.newest_hlc
        for each in markers
    )
