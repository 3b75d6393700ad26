"""Merges buckets from other regions. No I/O.

No region has authority over the rest, so buckets can be created, deleted and configured during a
network partition. All regions then converge by these rules:

- A bucket is identified by its name. For each configuration document and for versioning, the last
  write wins. A bucket with Object Lock always has versioning enabled.
- Buckets created in two regions with the same name and owner become a single bucket. If the owners
  differ, the older bucket keeps the name. The newer bucket is renamed to NAME-REGION and keeps its
  objects.
- A deleted bucket stays deleted, unless it had objects that the deleting region had not seen. The
  bucket is then restored in all regions. If it was recreated in the meantime, those objects appear
  in the new bucket. The new bucket's settings apply, except that Object Lock is retained.
- A restored bucket gets the most recent access settings from any region
  (`rucket.state.last_access_settings`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.configurations import OBJECT_LOCK
from rucket.model.records import BucketState, BucketStatistics, Register
from rucket.ports.index import Table
from rucket.state.entities import has_entities
from rucket.state.last_access_settings import (
    ACCESS_DOCUMENTS,
    LAST_ACCESS_SETTING,
    corrected_documents,
    is_carried_over,
    last_settings,
    newer_settings,
    settings_in,
)
from rucket.state.object_versions import VERSIONING_ENABLED
from rucket.state.outcomes import Committed, Conflicted, Outcome
from rucket.state.quota_counters import adopt_quota
from rucket.state.registers import (
    Kind,
    changes_noted,
    find_register,
    forget_bucket,
    put_register,
)
from rucket.state.rows import (
    BUCKET,
    JOINED_AS,
    TRANSFERS_ID,
    find_bucket,
    find_statistics,
    owner_prefix,
    put_statistics,
    take_bucket_id,
)
from rucket.state.rules import bucket_rules
from rucket.state.rules.bucket_rules import remove_empty_bucket

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import DeleteBucket, JoinRegions, MergeBucket
    from rucket.state.deferred_deletions import Removal

_NAME_LENGTH_MAX = 63


def join_regions(command: JoinRegions, hlc: int, transaction: Transaction) -> Outcome:
    """Records the region's name and creates the pseudo-bucket for chunked transfers."""
    if not command.name:
        transaction.delete(Table.META, JOINED_AS)
        return Committed(hlc)
    transaction.put(Table.META, JOINED_AS, command.name.encode())
    if find_statistics(transaction, TRANSFERS_ID) is None:
        put_statistics(transaction, TRANSFERS_ID, BucketStatistics())
    return Committed(hlc)


def joined_as(snapshot: Snapshot) -> str:
    """Returns this region's name in multi-region replication, or an empty string if not joined."""
    return (snapshot.get(Table.META, JOINED_AS) or b"").decode()


def bucket_state(snapshot: Snapshot, name: str) -> BucketState | None:
    """Returns the state of a bucket as sent to other regions, or None if the bucket is unknown."""
    bucket = find_bucket(snapshot, name)
    register = find_register(snapshot, Kind.BUCKET, name)
    removed = changes_noted(snapshot, Kind.REMOVAL, name)
    settings = last_settings(snapshot, name) if removed else {}
    if bucket is None:
        if register is None or not register.is_removed:
            return None
        return BucketState(name, None, register.hlc, removed=removed, last_access_settings=settings)
    made = register is not None and not register.is_removed
    hlc = register.hlc if register is not None and made else bucket.created_hlc
    versioning = find_register(snapshot, Kind.VERSIONING, name)
    versioning_hlc = bucket.created_hlc if bucket.versioning else 0
    changed = dict.fromkeys(bucket.configurations, bucket.created_hlc)
    changed |= changes_noted(snapshot, Kind.DOCUMENT, name)
    return BucketState(
        name,
        bucket,
        hlc,
        versioning_hlc if versioning is None else versioning.hlc,
        dict(sorted(changed.items())),
        removed,
        settings,
    )


def removed_hlc_of(state: BucketState, bucket: BucketInfo) -> int:
    """Returns when a bucket with the same name and owner was last deleted, or 0 if never."""
    return state.removed.get(bucket.owner_id, 0)


def is_news(snapshot: Snapshot, state: BucketState, *, is_needed: bool) -> bool:
    """Returns whether merging `state` would change anything. If not, callers can skip it."""
    here = bucket_state(snapshot, state.name)
    if _changes_bucket(here, state, is_needed=is_needed):
        return True
    if here is None or not here.removed or not has_entities(snapshot):
        return False
    is_stale = here.bucket is not None and corrected_documents(here) != here.bucket.configurations
    return is_stale or bool(newer_settings(snapshot, (here, state)))


def _changes_bucket(here: BucketState | None, state: BucketState, *, is_needed: bool) -> bool:
    if here is None or _latest(here.removed, state.removed) != here.removed:
        return True
    if state.bucket is None:
        return here.bucket is None and state.hlc > here.hlc
    if state.hlc <= removed_hlc_of(here, state.bucket) and not is_needed:
        return False
    if here.bucket is None or here.bucket.owner_id != state.bucket.owner_id:
        return True
    return _merged(here, state)[0] != here


def _latest(ours: dict[str, int], theirs: dict[str, int]) -> dict[str, int]:
    return {name: max(ours.get(name, 0), theirs.get(name, 0)) for name in sorted({*ours, *theirs})}


def delete_bucket(
    command: DeleteBucket, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Deletes a bucket, and keeps its access settings in case another region restores it."""
    is_kept = bool(command.region) and has_entities(transaction)
    state = bucket_state(transaction, command.name) if is_kept else None
    outcome = bucket_rules.delete_bucket(command, hlc, transaction, removal)
    if state is not None and isinstance(outcome, Committed):
        for entity in settings_in(state):
            LAST_ACCESS_SETTING.merge(transaction, entity)
    return outcome


def merge_bucket(
    command: MergeBucket, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Merges another region's state of a bucket into the local state."""
    state = command.state
    if max(state.hlc, state.versioning_hlc, *state.changed.values(), 0) >= hlc:
        return Conflicted()
    if not is_news(transaction, state, is_needed=command.is_needed):
        return Committed(hlc, existed=True)
    if not has_entities(transaction):
        return _merge_state(command, hlc, transaction, removal)
    here = bucket_state(transaction, state.name)
    for entity in newer_settings(transaction, (state,) if here is None else (here, state)):
        LAST_ACCESS_SETTING.merge(transaction, entity)
    if _changes_bucket(here, state, is_needed=command.is_needed):
        _merge_state(command, hlc, transaction, removal)
    merged = bucket_state(transaction, state.name)
    if merged is not None and merged.bucket is not None:
        adopt_quota(merged.bucket, transaction)
        documents = corrected_documents(merged)
        if documents != merged.bucket.configurations:
            documents = dict(sorted(documents.items()))
            _write(
                merged,
                msgspec.structs.replace(merged.bucket, configurations=documents),
                transaction,
            )
    return Committed(hlc)


def _merge_state(
    command: MergeBucket, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    state = command.state
    theirs = state.bucket
    here = _without_removed(state, hlc, transaction, removal)
    if theirs is None:
        if here is None or here.bucket is None:
            put_register(transaction, Kind.BUCKET, state.name, Register(state.hlc, is_removed=True))
        return Committed(hlc)
    is_gone = here is not None and state.hlc <= removed_hlc_of(here, theirs)
    if is_gone and not command.is_needed:
        return Committed(hlc)
    ours = None if here is None else here.bucket
    if is_gone and (ours is None or ours.owner_id != theirs.owner_id):
        state = _brought_back(state, hlc, transaction)
    if here is None or ours is None:
        bucket = msgspec.structs.replace(theirs, bucket_id=take_bucket_id(transaction))
        _write(state, bucket, transaction)
        statistics = BucketStatistics(versioning=bucket.versioning)
        put_statistics(transaction, bucket.bucket_id, statistics)
        return Committed(hlc)
    if ours.owner_id != theirs.owner_id:
        return _settle_clash(ours, state, hlc, transaction)
    merged, bucket = _merged(here, state)
    _write(merged, bucket, transaction)
    statistics = find_statistics(transaction, bucket.bucket_id) or BucketStatistics()
    if statistics.versioning != bucket.versioning:
        changed = msgspec.structs.replace(statistics, versioning=bucket.versioning)
        put_statistics(transaction, bucket.bucket_id, changed)
    return Committed(hlc)


def _without_removed(
    state: BucketState, hlc: int, transaction: Transaction, removal: Removal
) -> BucketState | None:
    """Applies the other region's deletions and returns the resulting local state.

    An empty bucket of the same owner is deleted. A bucket with objects survives, and its new state
    is replicated to the other regions.
    """
    for owner_id, removed_hlc in state.removed.items():
        known = find_register(transaction, Kind.REMOVAL, state.name, owner_id)
        if known is None or known.hlc < removed_hlc:
            place = Kind.REMOVAL, state.name, Register(removed_hlc), owner_id
            put_register(transaction, *place)
    here = bucket_state(transaction, state.name)
    if here is None or here.bucket is None or here.hlc > removed_hlc_of(here, here.bucket):
        return here
    statistics = find_statistics(transaction, here.bucket.bucket_id) or BucketStatistics()
    counts = statistics.object_count, statistics.noncurrent_count, statistics.delete_marker_count
    if not any(counts):
        removed_hlc = removed_hlc_of(here, here.bucket)
        remove_empty_bucket(here.bucket, transaction, removal)
        forget_bucket(transaction, state.name)
        register = Register(removed_hlc, is_removed=True)
        put_register(transaction, Kind.BUCKET, state.name, register)
    elif state.bucket is None or state.bucket.owner_id != here.bucket.owner_id:
        _write(_brought_back(here, hlc, transaction), here.bucket, transaction)
    else:  # The settings of the recreated bucket apply.
        put_register(transaction, Kind.BUCKET, state.name, Register(hlc))
    return bucket_state(transaction, state.name)


def _brought_back(state: BucketState, hlc: int, snapshot: Snapshot) -> BucketState:
    """Returns the state of a restored bucket, with new timestamps so that all regions adopt it."""
    names = (*state.changed, *(ACCESS_DOCUMENTS if has_entities(snapshot) else ()))
    return msgspec.structs.replace(state, hlc=hlc, changed=dict.fromkeys(names, hlc))


def _merged(here: BucketState, there: BucketState) -> tuple[BucketState, BucketInfo]:
    """Merges two regions' states of a bucket that has the same owner in both."""
    ours, theirs = here.bucket, there.bucket
    assert ours is not None
    assert theirs is not None
    removed = _latest(here.removed, there.removed)
    removed_hlc = removed.get(ours.owner_id, 0)
    documents: dict[str, bytes] = {}
    changed: dict[str, int] = {}
    for name in sorted({*here.changed, *there.changed}):
        stamps = here.changed.get(name, 0), there.changed.get(name, 0)
        found = ours.configurations.get(name), theirs.configurations.get(name)
        is_theirs = (stamps[1], found[1] or b"") > (stamps[0], found[0] or b"")
        document = found[is_theirs]
        changed[name] = max(stamps)
        # Before cluster version 4 there are no last access settings.
        is_tracked = name in ACCESS_DOCUMENTS and bool(here.last_access_settings)
        if is_tracked and is_carried_over((here, there)[is_theirs], name):
            # The document must still count as carried over.
            changed[name] = max(here.hlc, there.hlc)
        if document is not None and (changed[name] > removed_hlc or name == OBJECT_LOCK):
            documents[name] = document
    is_theirs = (there.versioning_hlc, theirs.versioning) > (here.versioning_hlc, ours.versioning)
    versioning = (theirs if is_theirs else ours).versioning
    first = min(ours, theirs, key=lambda bucket: (bucket.created_hlc, bucket.home_region))
    bucket = msgspec.structs.replace(
        ours,
        created_hlc=first.created_hlc,
        home_region=first.home_region,
        location=first.location,
        versioning=VERSIONING_ENABLED if OBJECT_LOCK in documents else versioning,
        configurations=documents,
    )
    versioning_hlc = max(here.versioning_hlc, there.versioning_hlc)
    merged = BucketState(
        here.name,
        bucket,
        max(here.hlc, there.hlc),
        versioning_hlc,
        changed,
        removed,
        here.last_access_settings,
    )
    return merged, bucket


def _write(state: BucketState, bucket: BucketInfo, transaction: Transaction) -> None:
    name = bucket.name.encode()
    transaction.put(Table.BUCKETS, name, BUCKET.encode(bucket))
    transaction.put(Table.BUCKETS_BY_OWNER, owner_prefix(bucket.owner_id) + name, b"")
    put_register(transaction, Kind.BUCKET, bucket.name, Register(state.hlc))
    put_register(transaction, Kind.VERSIONING, bucket.name, Register(state.versioning_hlc))
    for document, changed_hlc in state.changed.items():
        is_removed = document not in bucket.configurations
        register = Register(changed_hlc, is_removed)
        put_register(transaction, Kind.DOCUMENT, bucket.name, register, document)


def _settle_clash(
    ours: BucketInfo, state: BucketState, hlc: int, transaction: Transaction
) -> Outcome:
    """Resolves a name conflict between buckets of different owners. The older bucket wins."""
    theirs = state.bucket
    assert theirs is not None
    if (ours.created_hlc, ours.owner_id) < (theirs.created_hlc, theirs.owner_id):
        return Committed(hlc)  # The other region renames its bucket when it receives this state.
    old_name, name = ours.name.encode(), _free_name(ours, transaction)
    transaction.delete(Table.BUCKETS, old_name)
    transaction.delete(Table.BUCKETS_BY_OWNER, owner_prefix(ours.owner_id) + old_name)
    forget_bucket(transaction, ours.name)
    renamed = msgspec.structs.replace(ours, name=name)
    changed = dict.fromkeys(renamed.configurations, hlc)
    _write(BucketState(name, renamed, hlc, hlc, changed), renamed, transaction)
    put_register(transaction, Kind.CLASH, state.name, Register(hlc, detail=name))
    bucket = msgspec.structs.replace(theirs, bucket_id=take_bucket_id(transaction))
    _write(state, bucket, transaction)
    put_statistics(transaction, bucket.bucket_id, BucketStatistics(versioning=bucket.versioning))
    return Committed(hlc)


def _free_name(bucket: BucketInfo, transaction: Transaction) -> str:
    """Returns an unused name for the bucket, with its home region as a suffix."""
    number = 0
    while True:
        ending = f"-{bucket.home_region or 'other'}" + (f"-{number}" if number else "")
        name = bucket.name[: _NAME_LENGTH_MAX - len(ending)].rstrip("-.") + ending
        if find_bucket(transaction, name) is None:
            return name
        number += 1
