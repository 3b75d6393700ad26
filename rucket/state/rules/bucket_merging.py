"""Merges buckets from other regions. No I/O.

No region has authority over the rest, so buckets can be created, deleted and configured during a
network partition. All regions then converge by these rules:

- A bucket is identified by its name. For each configuration document and for versioning, the last
  write wins. A bucket with Object Lock always has versioning enabled.
- Buckets created in two regions with the same name and owner become a single bucket. If the owners
  differ, the older bucket keeps the name. The newer bucket is renamed to NAME-REGION and keeps its
  objects and its deletions (`rucket.state.versions.renamed_history`).
- A deleted bucket stays deleted, unless it had objects that the deleting region had not seen. The
  bucket is then restored in all regions. If it was recreated in the meantime, those objects appear
  in the new bucket. The new bucket's settings apply, except that Object Lock and later revocations
  are retained (`rucket.state.access.recreated_buckets`).
- A restored bucket gets the most recent access settings from any region
  (`rucket.state.buckets.last_access_settings`).
- From cluster version 9, each creation keeps its own settings
  (`rucket.state.buckets.incarnations`). No object then comes under the looser rules of another
  bucket, and a restored bucket gets the most recent value of every setting.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.configurations import OBJECT_LOCK
from rucket.model.buckets.suspensions import DISPUTED_LIFECYCLE, FORMER_NAMES, SUSPENSION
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
from rucket.state.access.suspended_settings import store_restrictions
from rucket.state.buckets.import_access import sync_import_flag
from rucket.state.buckets.incarnations import (
    incarnations_of,
    is_live,
    live_incarnations,
    merge_incarnations,
    newest_incarnation_hlc,
    received_incarnations,
    store_incarnations,
    stored_form,
    stored_incarnations,
    tracks_incarnations,
    with_last_documents,
    with_setting,
    with_survivors,
)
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
from rucket.state.versions.renamed_history import carry_over_history

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.buckets.incarnations import Incarnations
    from rucket.state.commands import (
        CreateBucket,
        DeleteBucket,
        JoinRegions,
        MergeBucket,
        PutBucketConfiguration,
    )
    from rucket.state.versions.deferred_deletions import Removal

_NAME_LENGTH_MAX = 63
_DERIVED_DOCUMENTS = frozenset({EARLIER_ACCESS, SUSPENSION, FORMER_NAMES, DISPUTED_LIFECYCLE})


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
    incarnations = stored_incarnations(snapshot, name)
    if bucket is None:
        if register is None or not register.is_removed:
            return None
        return BucketState(name, None, register.hlc, 0, {}, removed, settings, incarnations)
    if not _DERIVED_DOCUMENTS.isdisjoint(bucket.configurations):
        documents = {k: v for k, v in bucket.configurations.items() if k not in _DERIVED_DOCUMENTS}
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
        incarnations,
    )


def removed_hlc_of(state: BucketState, bucket: BucketInfo) -> int:
    """Returns the last time a bucket with this name and owner was deleted, or 0 if none was."""
    return state.removed.get(bucket.owner_id, 0)


def is_merge_needed(snapshot: Snapshot, state: BucketState, *, is_needed: bool) -> bool:
    """Returns whether merging `state` would change anything. If not, callers can skip it."""
    local = bucket_state(snapshot, state.name)
    if _changes_bucket(snapshot, local, state, is_needed=is_needed):
        return True
    assert local is not None, "an unknown bucket needs a merge"
    if _changes_incarnations(snapshot, local, state, is_needed=is_needed):
        return True
    if not local.removed or not supports_entities(snapshot):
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


def _changes_incarnations(
    snapshot: Snapshot, local: BucketState, remote: BucketState, *, is_needed: bool
) -> bool:
    """Returns whether a state that leaves the local bucket unchanged adds to its incarnations."""
    if not tracks_incarnations(snapshot):
        return False
    if is_needed and has_ended_incarnation(snapshot, remote):
        return True
    known = incarnations_of(local)
    if (received := received_incarnations(remote, known)) == known:
        return False
    return stored_form(merge_incarnations(known, received), local) != stored_form(known, local)


def has_ended_incarnation(snapshot: Snapshot, remote: BucketState) -> bool:
    """Returns whether a remote bucket may hold objects of an incarnation that has ended here.

    Such an object may only be merged together with the revival of its incarnation.
    """
    theirs = remote.bucket
    if theirs is None or not tracks_incarnations(snapshot):
        return False
    removal = find_register(snapshot, RegisterKind.REMOVAL, remote.name, theirs.owner_id)
    if removal is None or removal.hlc <= removed_hlc_of(remote, theirs):
        return False
    known = stored_incarnations(snapshot, remote.name)
    live = {each.created_hlc for each in known if each.revived_hlc > removal.hlc}
    return any(
        max(each.created_hlc, each.revived_hlc) <= removal.hlc and each.created_hlc not in live
        for each in live_incarnations(remote)
    )


def has_unknown_deletion(snapshot: Snapshot, remote: BucketState) -> bool:
    """Returns whether a remote state reports a deletion of the local bucket that is new here."""
    bucket = find_bucket(snapshot, remote.name) if remote.removed else None
    if bucket is None:
        return False
    removal = find_register(snapshot, RegisterKind.REMOVAL, remote.name, bucket.owner_id)
    known_hlc = 0 if removal is None else removal.hlc
    return removed_hlc_of(remote, bucket) > max(known_hlc, bucket.created_hlc)


def has_versions(snapshot: Snapshot, bucket: BucketInfo) -> bool:
    """Returns whether a bucket has any version or delete marker."""
    counts = find_statistics(snapshot, bucket.bucket_id) or BucketStatistics()
    return any((counts.object_count, counts.noncurrent_count, counts.delete_marker_count))


def _applicable_part(snapshot: Snapshot, local: BucketState, remote: BucketState) -> BucketState:
    """Returns a remote state without the settings of a bucket that has been replaced here."""
    assert local.bucket is not None
    removed_hlc = removed_hlc_of(local, local.bucket)
    if remote.hlc > removed_hlc or not is_recreated(snapshot, local, removed_hlc):
        return remote
    return without_outdated(remote, {}, removed_hlc, has_objects=True)


def _latest_timestamps(ours: dict[str, int], theirs: dict[str, int]) -> dict[str, int]:
    return {name: max(ours.get(name, 0), theirs.get(name, 0)) for name in sorted({*ours, *theirs})}


def create_bucket(command: CreateBucket, hlc: int, transaction: Transaction) -> Outcome:
    """Creates a bucket, and adds it to the incarnations of its name if there are any."""
    outcome = bucket_rules.create_bucket(command, hlc, transaction)
    if stored_incarnations(transaction, command.name):
        state = bucket_state(transaction, command.name)
        _store_incarnations(command.name, incarnations_of(state) if state else (), transaction)
    return outcome


def delete_bucket(
    command: DeleteBucket, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Deletes a bucket, and keeps its settings in case another region restores it."""
    keeps_settings = bool(command.region) and supports_entities(transaction)
    state = bucket_state(transaction, command.name) if keeps_settings else None
    outcome = bucket_rules.delete_bucket(command, hlc, transaction, removal)
    if state is not None and isinstance(outcome, Committed):
        for entity in settings_in(state):
            LAST_ACCESS_SETTING.merge(transaction, entity)
    if isinstance(outcome, Committed) and tracks_incarnations(transaction):
        _store_incarnations(command.name, incarnations_of(state) if state else (), transaction)
    return outcome


def put_configuration(
    command: PutBucketConfiguration, hlc: int, transaction: Transaction
) -> Outcome:
    """Sets or deletes a document, in the bucket and in all incarnations that it consists of."""
    name = command.bucket_name
    state = bucket_state(transaction, name) if stored_incarnations(transaction, name) else None
    outcome = bucket_rules.put_configuration(command, hlc, transaction)
    if state is not None and isinstance(outcome, Committed):
        setting = hlc, command.document
        _store_incarnations(name, with_setting(state, command.configuration, setting), transaction)
    return outcome


def _store_incarnations(name: str, incarnations: Incarnations, transaction: Transaction) -> None:
    """Stores the incarnations of a name, and the restrictions that follow from them."""
    state = bucket_state(transaction, name)
    stored = () if state is None else stored_form(incarnations, state)
    if state is None or stored != state.incarnations:
        store_incarnations(transaction, name, stored)
    if state is not None:
        store_restrictions(msgspec.structs.replace(state, incarnations=stored), transaction)


def merge_bucket(
    command: MergeBucket, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Merges a bucket's state from another region into the local state."""
    state = command.state
    if max(state.hlc, state.versioning_hlc, *state.changed.values(), 0) >= hlc:
        return Conflicted()
    if tracks_incarnations(transaction) and newest_incarnation_hlc(state) >= hlc:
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
    if tracks_incarnations(transaction):
        _merge_incarnations(command, local, hlc, transaction)
    return Committed(hlc)


def _merge_incarnations(
    command: MergeBucket, before: BucketState | None, hlc: int, transaction: Transaction
) -> None:
    """Merges the incarnations, once the rest of a bucket's state has been merged."""
    remote, name = command.state, command.state.name
    if (state := bucket_state(transaction, name)) is None:
        return
    known = () if before is None else incarnations_of(before)
    ours = () if before is None else live_incarnations(before)
    theirs = live_incarnations(remote)
    merged = merge_incarnations(known, received_incarnations(remote, known))
    clash = find_register(transaction, RegisterKind.CLASH, name)
    if clash is not None and clash.hlc == hlc:
        _move_incarnations(name, clash.detail, ours, hlc, transaction)
    if state.bucket is not None:
        survivors = theirs if command.is_needed else ()
        survivors += ours if has_versions(transaction, state.bucket) else ()
        merged = with_survivors(merged, state, survivors, hlc)
        if not any(is_live(each, state) for each in merged):
            merged = with_survivors(merged, state, ours + theirs, hlc)
    _adopt_incarnations(state, merged, transaction)


def _move_incarnations(
    old_name: str, name: str, moved: Incarnations, hlc: int, transaction: Transaction
) -> None:
    """Hands the live incarnations of a renamed bucket over to its new name."""
    state = bucket_state(transaction, name)
    assert state is not None, "the bucket has just been renamed"
    named = [msgspec.structs.replace(each, former_names=(old_name,)) for each in moved]
    merged = merge_incarnations(state.incarnations, moved, named)
    _adopt_incarnations(state, with_survivors(merged, state, moved, hlc), transaction)


def _adopt_incarnations(
    state: BucketState, incarnations: Incarnations, transaction: Transaction
) -> None:
    """Stores merged incarnations, and corrects the documents that they show to be outdated."""
    state = msgspec.structs.replace(state, incarnations=stored_form(incarnations, state))
    corrected = with_last_documents(state)
    if corrected.bucket is not None and corrected != state:
        _write(corrected, corrected.bucket, transaction)
        sync_quota_counters(corrected.bucket, transaction)
    _store_incarnations(state.name, incarnations, transaction)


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
    has_objects = has_versions(transaction, local.bucket)
    if local.hlc > removed_hlc:
        _drop_outdated(local, removed_hlc, transaction, has_objects=has_objects)
    elif not has_objects:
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
        local.incarnations,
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
    carry_over_history(transaction, ours, name, hlc)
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
