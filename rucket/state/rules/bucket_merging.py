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
  in the new bucket. The new bucket's settings apply, except that Object Lock and later revocations
  are retained (`rucket.state.access.recreated_buckets`).
- A restored bucket gets the most recent access settings from any region
  (`rucket.state.buckets.last_access_settings`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.configurations import OBJECT_LOCK
from rucket.model.grant_order import EARLIER_ACCESS
from rucket.model.records import BucketState, BucketStatistics, Register
from rucket.ports.index import Table
from rucket.state.access.recreated_buckets import (
    is_recreated,
    merged_creations,
    older_creations,
    record_creations,
    without_outdated,
)
from rucket.state.buckets.import_access import sync_import_flag
from rucket.state.buckets.last_access_settings import (
    ACCESS_DOCUMENTS,
    LAST_ACCESS_SETTING,
    corrected_documents,
    is_carried_over,
    last_settings,
    newer_settings,
    settings_in,
)
from rucket.state.buckets.quota_counters import sync_quota_counters
from rucket.state.outcomes import Committed, Conflicted, Outcome
from rucket.state.regions.entities import supports_entities
from rucket.state.regions.registers import (
    RegisterKind,
    delete_bucket_registers,
    find_register,
    put_register,
    recorded_changes,
)
from rucket.state.rows import (
    BUCKET,
    JOINED_REGION_NAME,
    TRANSFERS_ID,
    allocate_bucket_id,
    find_bucket,
    find_statistics,
    owner_prefix,
    put_statistics,
)
from rucket.state.rules import bucket_rules
from rucket.state.rules.bucket_rules import remove_empty_bucket
from rucket.state.versions.object_versions import VERSIONING_ENABLED

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import DeleteBucket, JoinRegions, MergeBucket
    from rucket.state.versions.deferred_deletions import Removal

_NAME_LENGTH_MAX = 63


def join_regions(command: JoinRegions, hlc: int, transaction: Transaction) -> Outcome:
    """Records the region's name and creates the pseudo-bucket for chunked transfers."""
    if not command.name:
        transaction.delete(Table.META, JOINED_REGION_NAME)
        return Committed(hlc)
    transaction.put(Table.META, JOINED_REGION_NAME, command.name.encode())
    if find_statistics(transaction, TRANSFERS_ID) is None:
        put_statistics(transaction, TRANSFERS_ID, BucketStatistics())
    return Committed(hlc)


def joined_region_name(snapshot: Snapshot) -> str:
    """Returns this region's name, or an empty string if it is not in a multi-region deployment."""
    return (snapshot.get(Table.META, JOINED_REGION_NAME) or b"").decode()


def bucket_state(snapshot: Snapshot, name: str) -> BucketState | None:
    """Returns the state of a bucket as sent to other regions, or None if the bucket is unknown."""
    bucket = find_bucket(snapshot, name)
    register = find_register(snapshot, RegisterKind.BUCKET, name)
    removed = recorded_changes(snapshot, RegisterKind.REMOVAL, name)
    settings = last_settings(snapshot, name) if removed else {}
    if bucket is None:
        if register is None or not register.is_removed:
            return None
        return BucketState(name, None, register.hlc, removed=removed, last_access_settings=settings)
    if EARLIER_ACCESS in bucket.configurations:
        documents = {k: v for k, v in bucket.configurations.items() if k != EARLIER_ACCESS}
        bucket = msgspec.structs.replace(bucket, configurations=documents)
    is_created = register is not None and not register.is_removed
    hlc = register.hlc if register is not None and is_created else bucket.created_hlc
    versioning = find_register(snapshot, RegisterKind.VERSIONING, name)
    versioning_hlc = bucket.created_hlc if bucket.versioning else 0
    changed = dict.fromkeys(bucket.configurations, bucket.created_hlc)
    changed |= recorded_changes(snapshot, RegisterKind.DOCUMENT, name)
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
    """Returns the last time a bucket with this name and owner was deleted, or 0 if none was."""
    return state.removed.get(bucket.owner_id, 0)


def is_merge_needed(snapshot: Snapshot, state: BucketState, *, is_needed: bool) -> bool:
    """Returns whether merging `state` would change anything. If not, callers can skip it."""
    local = bucket_state(snapshot, state.name)
    if _changes_bucket(snapshot, local, state, is_needed=is_needed):
        return True
    if local is None or not local.removed or not supports_entities(snapshot):
        return False
    is_stale = (
        local.bucket is not None and corrected_documents(local) != local.bucket.configurations
    )
    return is_stale or bool(newer_settings(snapshot, (local, state)))


def _changes_bucket(
    snapshot: Snapshot, local: BucketState | None, state: BucketState, *, is_needed: bool
) -> bool:
    if local is None or _latest_timestamps(local.removed, state.removed) != local.removed:
        return True
    if state.bucket is None:
        return local.bucket is None and state.hlc > local.hlc
    if state.hlc <= removed_hlc_of(local, state.bucket) and not is_needed:
        return False
    if local.bucket is None or local.bucket.owner_id != state.bucket.owner_id:
        return True
    return _merged(local, _applicable_part(snapshot, local, state))[0] != local


def _applicable_part(snapshot: Snapshot, local: BucketState, remote: BucketState) -> BucketState:
    """Returns a remote state without the settings of a bucket that has been replaced here."""
    assert local.bucket is not None
    removed_hlc = removed_hlc_of(local, local.bucket)
    if remote.hlc > removed_hlc or not is_recreated(snapshot, local, removed_hlc):
        return remote
    return without_outdated(remote, {}, removed_hlc, has_objects=True)


def _latest_timestamps(ours: dict[str, int], theirs: dict[str, int]) -> dict[str, int]:
    return {name: max(ours.get(name, 0), theirs.get(name, 0)) for name in sorted({*ours, *theirs})}


def delete_bucket(
    command: DeleteBucket, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Deletes a bucket, and keeps its access settings in case another region restores it."""
    keeps_settings = bool(command.region) and supports_entities(transaction)
    state = bucket_state(transaction, command.name) if keeps_settings else None
    outcome = bucket_rules.delete_bucket(command, hlc, transaction, removal)
    if state is not None and isinstance(outcome, Committed):
        for entity in settings_in(state):
            LAST_ACCESS_SETTING.merge(transaction, entity)
    return outcome


def merge_bucket(
    command: MergeBucket, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Merges a bucket's state from another region into the local state."""
    state = command.state
    if max(state.hlc, state.versioning_hlc, *state.changed.values(), 0) >= hlc:
        return Conflicted()
    if not is_merge_needed(transaction, state, is_needed=command.is_needed):
        return Committed(hlc, existed=True)
    if not supports_entities(transaction):
        return _merge_state(command, hlc, transaction, removal)
    local = bucket_state(transaction, state.name)
    for entity in newer_settings(transaction, (state,) if local is None else (local, state)):
        LAST_ACCESS_SETTING.merge(transaction, entity)
    if _changes_bucket(transaction, local, state, is_needed=command.is_needed):
        _merge_state(command, hlc, transaction, removal)
    merged = bucket_state(transaction, state.name)
    if merged is not None and merged.bucket is not None:
        sync_quota_counters(merged.bucket, transaction)
        sync_import_flag(merged.bucket, transaction)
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
    local = _apply_remote_deletions(state, hlc, transaction, removal)
    if theirs is None:
        if local is None or local.bucket is None:
            put_register(
                transaction, RegisterKind.BUCKET, state.name, Register(state.hlc, is_removed=True)
            )
        return Committed(hlc)
    is_deleted = local is not None and state.hlc <= removed_hlc_of(local, theirs)
    if is_deleted and not command.is_needed:
        return Committed(hlc)
    ours = None if local is None else local.bucket
    if is_deleted and (ours is None or ours.owner_id != theirs.owner_id):
        state = _restored_state(state, hlc, transaction)
    if local is None or ours is None:
        bucket = msgspec.structs.replace(theirs, bucket_id=allocate_bucket_id(transaction))
        _write(state, bucket, transaction)
        statistics = BucketStatistics(versioning=bucket.versioning)
        put_statistics(transaction, bucket.bucket_id, statistics)
        return Committed(hlc)
    if ours.owner_id != theirs.owner_id:
        return _resolve_name_conflict(ours, state, hlc, transaction)
    creations = merged_creations(transaction, local, state)
    merged, bucket = _merged(local, _applicable_part(transaction, local, state))
    _write(merged, bucket, transaction)
    record_creations(transaction, state.name, creations)
    statistics = find_statistics(transaction, bucket.bucket_id) or BucketStatistics()
    if statistics.versioning != bucket.versioning:
        changed = msgspec.structs.replace(statistics, versioning=bucket.versioning)
        put_statistics(transaction, bucket.bucket_id, changed)
    return Committed(hlc)


def _apply_remote_deletions(
    state: BucketState, hlc: int, transaction: Transaction, removal: Removal
) -> BucketState | None:
    """Applies the other region's deletions and returns the resulting local state.

    An empty bucket of the same owner is deleted. A bucket with objects survives, and its new state
    is replicated to the other regions.
    """
    for owner_id, removed_hlc in state.removed.items():
        known = find_register(transaction, RegisterKind.REMOVAL, state.name, owner_id)
        if known is None or known.hlc < removed_hlc:
            register_args = RegisterKind.REMOVAL, state.name, Register(removed_hlc), owner_id
            put_register(transaction, *register_args)
    local = bucket_state(transaction, state.name)
    if local is None or local.bucket is None:
        return local
    removed_hlc = removed_hlc_of(local, local.bucket)
    statistics = find_statistics(transaction, local.bucket.bucket_id) or BucketStatistics()
    counts = statistics.object_count, statistics.noncurrent_count, statistics.delete_marker_count
    if local.hlc > removed_hlc:
        _drop_outdated(local, removed_hlc, transaction, has_objects=any(counts))
    elif not any(counts):
        remove_empty_bucket(local.bucket, transaction, removal)
        delete_bucket_registers(transaction, state.name)
        register = Register(removed_hlc, is_removed=True)
        put_register(transaction, RegisterKind.BUCKET, state.name, register)
    elif state.bucket is None or state.bucket.owner_id != local.bucket.owner_id:
        _write(_restored_state(local, hlc, transaction), local.bucket, transaction)
    else:  # The settings of the recreated bucket apply.
        if is_recreated(transaction, state, removed_hlc):
            _drop_outdated(local, removed_hlc, transaction, has_objects=True)
        put_register(transaction, RegisterKind.BUCKET, state.name, Register(hlc))
    return bucket_state(transaction, state.name)


def _drop_outdated(
    local: BucketState, removed_hlc: int, transaction: Transaction, *, has_objects: bool
) -> None:
    """Removes the local documents that belong to a deleted creation of the bucket."""
    creations = older_creations(transaction, local)
    kept = without_outdated(local, creations, removed_hlc, has_objects=has_objects)
    if kept != local:
        assert kept.bucket is not None
        delete_bucket_registers(transaction, local.name)
        _write(kept, kept.bucket, transaction)
        remaining = {name: hlc for name, hlc in creations.items() if name in kept.changed}
        record_creations(transaction, local.name, remaining)


def _restored_state(state: BucketState, hlc: int, snapshot: Snapshot) -> BucketState:
    """Returns the state of a restored bucket, with new timestamps so that all regions adopt it."""
    names = (*state.changed, *(ACCESS_DOCUMENTS if supports_entities(snapshot) else ()))
    return msgspec.structs.replace(state, hlc=hlc, changed=dict.fromkeys(names, hlc))


def _merged(local: BucketState, remote: BucketState) -> tuple[BucketState, BucketInfo]:
    """Merges a bucket's state from two regions when the owner is the same in both."""
    ours, theirs = local.bucket, remote.bucket
    assert ours is not None
    assert theirs is not None
    removed = _latest_timestamps(local.removed, remote.removed)
    removed_hlc = removed.get(ours.owner_id, 0)
    documents: dict[str, bytes] = {}
    changed: dict[str, int] = {}
    for name in sorted({*local.changed, *remote.changed}):
        timestamps = local.changed.get(name, 0), remote.changed.get(name, 0)
        found = ours.configurations.get(name), theirs.configurations.get(name)
        remote_wins = (timestamps[1], found[1] or b"") > (timestamps[0], found[0] or b"")
        document = found[remote_wins]
        changed[name] = max(timestamps)
        # Before cluster version 4 there are no last access settings.
        is_tracked = name in ACCESS_DOCUMENTS and bool(local.last_access_settings)
        if is_tracked and is_carried_over((local, remote)[remote_wins], name):
            # The document must still count as carried over.
            changed[name] = max(local.hlc, remote.hlc)
        if document is not None and (changed[name] > removed_hlc or name == OBJECT_LOCK):
            documents[name] = document
    remote_wins = (remote.versioning_hlc, theirs.versioning) > (
        local.versioning_hlc,
        ours.versioning,
    )
    versioning = (theirs if remote_wins else ours).versioning
    first = min(ours, theirs, key=lambda bucket: (bucket.created_hlc, bucket.home_region))
    bucket = msgspec.structs.replace(
        ours,
        created_hlc=first.created_hlc,
        home_region=first.home_region,
        location=first.location,
        versioning=VERSIONING_ENABLED if OBJECT_LOCK in documents else versioning,
        configurations=documents,
    )
    versioning_hlc = max(local.versioning_hlc, remote.versioning_hlc)
    merged = BucketState(
        local.name,
        bucket,
        max(local.hlc, remote.hlc),
        versioning_hlc,
        changed,
        removed,
        local.last_access_settings,
    )
    return merged, bucket


def _write(state: BucketState, bucket: BucketInfo, transaction: Transaction) -> None:
    name = bucket.name.encode()
    transaction.put(Table.BUCKETS, name, BUCKET.encode(bucket))
    transaction.put(Table.BUCKETS_BY_OWNER, owner_prefix(bucket.owner_id) + name, b"")
    put_register(transaction, RegisterKind.BUCKET, bucket.name, Register(state.hlc))
    put_register(transaction, RegisterKind.VERSIONING, bucket.name, Register(state.versioning_hlc))
    for document, changed_hlc in state.changed.items():
        is_removed = document not in bucket.configurations
        register = Register(changed_hlc, is_removed)
        put_register(transaction, RegisterKind.DOCUMENT, bucket.name, register, document)


def _resolve_name_conflict(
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
    delete_bucket_registers(transaction, ours.name)
    renamed = msgspec.structs.replace(ours, name=name)
    changed = dict.fromkeys(renamed.configurations, hlc)
    _write(BucketState(name, renamed, hlc, hlc, changed), renamed, transaction)
    put_register(transaction, RegisterKind.CLASH, state.name, Register(hlc, detail=name))
    bucket = msgspec.structs.replace(theirs, bucket_id=allocate_bucket_id(transaction))
    _write(state, bucket, transaction)
    put_statistics(transaction, bucket.bucket_id, BucketStatistics(versioning=bucket.versioning))
    sync_import_flag(bucket, transaction)
    return Committed(hlc)


def _free_name(bucket: BucketInfo, transaction: Transaction) -> str:
    """Returns an unused name for the bucket, with its home region as a suffix."""
    number = 0
    while True:
        suffix = f"-{bucket.home_region or 'other'}" + (f"-{number}" if number else "")
        name = bucket.name[: _NAME_LENGTH_MAX - len(suffix)].rstrip("-.") + suffix
        if find_bucket(transaction, name) is None:
            return name
        number += 1
