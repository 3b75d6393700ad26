"""Merges versions and deletions from other regions. No I/O.

The result is the same regardless of the order, delay or duplication of messages:

- Versions are ordered by timestamp. A deleted version is never resurrected, unless it has a
  lock that the deletion did not see (`rucket.state.versions.lock_history`).
- A key has at most one null version, and the newest one wins. Once it is deleted, only a null
  version written after the deletion can take its place (`rucket.state.versions.null_versions`).
- A version that loses to a concurrent write is recorded as a conflict. If no other row holds the
  version, the conflict keeps it as a hidden version.
- Each mutable attribute is merged separately, and its latest change wins. A change to a lock
  overrides only the locks that its region had seen.
- A region that did not know that versioning was enabled destroys no version that it protects
  (`rucket.state.versions.late_versioning`).

A log entry's timestamp must be greater than every timestamp that the entry carries, so that later
local writes win. A version that is ahead of this region's clock must therefore be sent again later.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import NULL_VERSION, VersionHistory
from rucket.state.cluster_version import cluster_version
from rucket.state.outcomes import Committed, Conflicted, Outcome
from rucket.state.regions.causality import (
    REPLICATED_MUTABLE_ATTRIBUTES,
    change_timestamps,
    had_seen,
    is_newer,
    newest_timestamp,
    tie_breaker,
    without_obsolete_marks,
)
from rucket.state.regions.returned_versions import record_if_returned
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.rows import TRANSFERS_ID, find_bucket, find_statistics, find_upload
from rucket.state.rules.multipart_rules import remove_upload
from rucket.state.rules.object_rules import no_such_bucket
from rucket.state.rules.overtaking_deletions import keep_deleted_data
from rucket.state.versions.late_versioning import add_derived_marker
from rucket.state.versions.lock_history import (
    has_locks,
    lock_history,
    may_have_locks,
    with_lock_history,
)
from rucket.state.versions.null_versions import (
    Location,
    contest,
    displace,
    hide,
    keep_if_needed,
    outranks,
    should_reappear,
    uncover,
)
from rucket.state.versions.object_versions import (
    find_version,
    insert_version,
    name_of,
    newest_version,
)
from rucket.state.versions.references import acquire, may_be_referenced
from rucket.state.versions.tombstone_merging import BLIND, as_last_changed
from rucket.state.versions.tombstones import (
    applies_to_bucket,
    defeats_deletion,
    deletion_in_bucket,
    find_any_tombstone,
    find_conflict,
    find_tombstone,
    is_deleted_by,
    keep_both_deletions,
    keep_foreign_tombstone,
    merge_tombstone,
    put_conflict,
    record_conflict,
    record_survival,
)
from rucket.state.versions.version_removal import Merge, checks_removals, revise_version
from rucket.state.versions.withdrawn_acls import has_lost_changes, without_withdrawn_acl

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import Conflict, ObjectMetadata, Retention, Tombstone
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import MergeRemoval, MergeVersion
    from rucket.state.versions.deferred_deletions import Removal
    from rucket.state.versions.object_versions import Version

_COMPLIANCE = "COMPLIANCE"


def merge_version(
    command: MergeVersion, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Inserts a version in timestamp order.

    If the version is not needed, the result has `existed` set and the new blobs stay unreferenced.
    """
    statistics = find_statistics(transaction, command.bucket_id)
    if statistics is None:
        return no_such_bucket()
    new = command.metadata
    needs_versions = new.is_delete_marker or not new.is_null_version
    if newest_timestamp(new) >= hlc or (needs_versions and not statistics.versioning):
        return Conflicted()
    if _has_outdated_bucket_id(transaction, command):
        return Conflicted()
    location = Location(command.bucket_id, command.bucket_name, command.key)
    need = merge_need_of(transaction, location, new, is_hidden=command.winner is not None)
    rivals = _rivals_of(transaction, location, new)
    if need is MergeNeed.CHANGES:
        _merge_attributes(transaction, location, new, removal)
        _update_survivor(transaction, location, rivals)
    if need is not MergeNeed.ALL:
        return Committed(hlc, version_id=new.version_id, existed=True)
    if not may_be_referenced(command.content, transaction, is_shared=bool(command.upload_id)):
        return Conflicted()
    acquire(command.content, transaction)
    if command.upload_id:
        _end_upload(command, transaction, removal)
    if command.winner is None:
        may_delete = command.overtakes and new.is_delete_marker and new.is_null_version
        old = find_version(transaction, *location.by_id, NULL_VERSION) if may_delete else None
        if old is not None and outranks(transaction, new, old[0]) and had_seen(new, old[0]):
            keep_deleted_data(transaction, location, old, new, command.commit_id, hlc)
        _insert(transaction, location, (new, command.content), removal)
        record_if_returned(transaction, new, hlc)
        if not new.is_null_version:
            add_derived_marker(transaction, location, hlc)
    else:
        hide(transaction, location, (new, command.content), command.winner, removal)
        if has_locks(new) or command.winner.hlc < new.hlc:
            uncover(transaction, location, removal)
    _update_survivor(transaction, location, rivals)
    return Committed(
        hlc,
        version_id=new.version_id,
        etag=new.etag,
        is_null_version=new.is_null_version,
        is_delete_marker=new.is_delete_marker,
    )


@enum.unique
class MergeNeed(enum.Enum):
    """The parts of a remote version that the local region needs."""

    ALL = "all"
    CHANGES = "changes"
    """Only the version's mutable attributes are needed."""

    NOTHING = "nothing"


def merge_need_of(
    snapshot: Snapshot,
    location: tuple[int, str, str],
    new: ObjectMetadata,
    *,
    is_hidden: bool = False,
) -> MergeNeed:
    """Returns which parts of a version are missing locally.

    `location` is the bucket ID, the bucket name and the key. `is_hidden` is set if the sender keeps
    the version as a hidden conflict.
    """
    bucket_id, bucket_name, key = location
    found = find_version(snapshot, bucket_id, key, name_of(new))
    if found is not None:
        is_same = merged_attributes(snapshot, found[0], new) == found[0]
        return MergeNeed.NOTHING if is_same else MergeNeed.CHANGES
    conflict = find_conflict(snapshot, bucket_name, key, name_of(new))
    if conflict is not None and conflict.is_hidden and checks_removals(snapshot):
        is_same = merged_attributes(snapshot, conflict.metadata, new) == conflict.metadata
        is_settled = is_same and not should_reappear(snapshot, Location(*location), conflict)
        return MergeNeed.NOTHING if is_settled else MergeNeed.CHANGES
    if is_kept_by_lock(snapshot, location, new):
        return MergeNeed.ALL
    if conflict is not None and not _outlives_deletion(snapshot, location, conflict):
        return MergeNeed.NOTHING
    if not new.is_null_version:
        tombstone = find_tombstone(snapshot, bucket_name, key, name_of(new))
        return MergeNeed.ALL if tombstone is None else MergeNeed.NOTHING
    if is_hidden and cluster_version(snapshot) >= GUARANTEES_VERSION:
        # A later change may have seen a version that the winner of its conflict had not seen.
        return MergeNeed.ALL
    tombstone = find_tombstone(snapshot, bucket_name, key)
    if tombstone is not None and tombstone.hlc >= new.hlc:
        lost_conflict = not had_seen(tombstone, new) and not new.is_delete_marker
        return MergeNeed.ALL if lost_conflict else MergeNeed.NOTHING
    old = find_version(snapshot, bucket_id, key, NULL_VERSION)
    if old is None or not is_newer(old[0], new):
        return MergeNeed.ALL
    lost_conflict = not had_seen(old[0], new) and not new.is_delete_marker
    return MergeNeed.ALL if lost_conflict else MergeNeed.NOTHING


def _outlives_deletion(
    snapshot: Snapshot, location: tuple[int, str, str], conflict: Conflict
) -> bool:
    """Returns whether a conflict record is all that remains of a version and of its deletion.

    Such a record must not reject the version, because an operator may have decided to keep it.
    """
    bucket_id, bucket_name, key = location
    name = NULL_VERSION if conflict.metadata.is_null_version else name_of(conflict.metadata)
    return (
        not conflict.is_hidden
        and checks_removals(snapshot)
        and find_tombstone(snapshot, bucket_name, key, name) is None
        and find_version(snapshot, bucket_id, key, name) is None
    )


def is_kept_by_lock(
    snapshot: Snapshot, location: tuple[int, str, str], version: ObjectMetadata
) -> bool:
    """Returns whether a version's lock defeats a local tombstone or a newer null version."""
    bucket_id, bucket_name, key = location
    if not has_locks(version) or not checks_removals(snapshot):
        return False
    if defeats_deletion(snapshot, bucket_name, key, version):
        return True
    if not version.is_null_version:
        return False
    rival = find_version(snapshot, bucket_id, key, NULL_VERSION)
    is_deleted = is_deleted_by(snapshot, version, find_tombstone(snapshot, bucket_name, key))
    return not is_deleted and rival is not None and is_newer(rival[0], version)


def _merge_attributes(
    transaction: Transaction, location: Location, remote: ObjectMetadata, removal: Removal
) -> None:
    found = find_version(transaction, *location.by_id, name_of(remote))
    if found is None:
        conflict = find_conflict(transaction, *location.by_name, name_of(remote))
        assert conflict is not None, "the version is hidden"
        changed = merged_attributes(transaction, conflict.metadata, remote)
        hidden = msgspec.structs.replace(conflict, metadata=changed)
        put_conflict(transaction, *location.by_name, hidden)
        uncover(transaction, location, removal)
        return
    changed = merged_attributes(transaction, found[0], remote)
    if revise_version(transaction, location.by_id, found, changed, Merge()) is not None:
        return
    if defeats_deletion(transaction, *location.by_name, found[0]):
        # The release of a hold may arrive after the deletion that followed it.
        name = NULL_VERSION if changed.is_null_version else name_of(changed)
        tombstone = find_tombstone(transaction, *location.by_name, name)
        assert tombstone is not None, "the version has defeated this tombstone"
        version, is_null = (changed, found[1]), changed.is_null_version
        _delete(transaction, location, version, tombstone, removal, is_null=is_null)


def _insert(transaction: Transaction, location: Location, new: Version, removal: Removal) -> None:
    if new[0].is_null_version and not contest(transaction, location, new, removal):
        return
    statistics, hlc = find_statistics(transaction, location.bucket_id), removal.hlc
    assert statistics is not None
    newest = newest_version(transaction, *location.by_id, statistics)
    if newest is not None:
        winner, loser = (new, newest) if is_newer(new[0], newest[0]) else (newest, new)
        # A null version's history covers only the null versions that its writer had seen.
        is_comparable = loser[0].is_null_version or not winner[0].is_null_version
        if is_comparable and not had_seen(winner[0], loser[0]):
            name = name_of(winner[0])
            record_conflict(transaction, location.by_name, loser, name, hlc, is_hidden=False)
        if not statistics.versioning and winner is new and not checks_removals(transaction):
            displace(transaction, location, newest, removal)
    insert_version(transaction, *location.by_id, new, hlc)
    if defeats_deletion(transaction, *location.by_name, new[0]):
        record_survival(transaction, location.by_name, new[0], hlc)


def merge_removal(
    command: MergeRemoval, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Deletes a version and leaves a tombstone.

    Nothing is deleted if the local bucket with that name has a different owner, or if the version
    has a lock that the deletion did not see. The result then has `existed` set.
    """
    location = Location(command.bucket_id, command.bucket_name, command.key)
    if command.tombstone.hlc >= hlc or _has_outdated_bucket_id(transaction, command):
        return Conflicted()
    received = msgspec.structs.replace(command.tombstone, noted_hlc=hlc)
    previous = find_any_tombstone(transaction, *location.by_name, command.version)
    outcome = _apply_removal(command, received, hlc, transaction, removal)
    if previous is not None and previous.owner_id != received.owner_id:
        keep_both_deletions(transaction, location.by_name, command.version, previous, received)
    return outcome


def _has_outdated_bucket_id(snapshot: Snapshot, command: MergeRemoval | MergeVersion) -> bool:
    """Returns whether a bucket was created or renamed after the receiver looked up the name.

    Versions are stored by bucket ID and tombstones by bucket name, so both must mean one bucket.
    """
    if cluster_version(snapshot) < GUARANTEES_VERSION:
        return False
    bucket = find_bucket(snapshot, command.bucket_name)
    if bucket is None:
        return find_statistics(snapshot, command.bucket_id) is not None
    return bucket.bucket_id != command.bucket_id


def _apply_removal(
    command: MergeRemoval, received: Tombstone, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    location = Location(command.bucket_id, command.bucket_name, command.key)
    is_foreign = not applies_to_bucket(transaction, command.bucket_name, received)
    if is_foreign:
        keep_foreign_tombstone(transaction, *location.by_name, command.version, received)
        if (former := deletion_in_bucket(transaction, command.bucket_name, received)) is None:
            return Committed(hlc, existed=True)
        received = former
    known = find_tombstone(transaction, *location.by_name, command.version)
    tombstone = merge_tombstone(transaction, location.by_name, command.version, known, received)
    if tombstone is None and is_foreign:
        tombstone = known  # The foreign tombstone has just been stored.
    if tombstone is None:
        return Committed(hlc, existed=True)
    found, is_null = None, command.version == NULL_VERSION
    if (statistics := find_statistics(transaction, command.bucket_id)) is not None:
        found = find_version(transaction, *location.by_id, command.version)
    if found is None or (is_null and found[0].hlc > tombstone.hlc):
        # A deletion that has found nothing in either region produces no event.
        is_blind = BLIND in received.seen and cluster_version(transaction) >= GUARANTEES_VERSION
        is_idle = is_blind or (known is not None and known.hlc >= received.hlc)
    else:
        is_seen = not is_null or had_seen(tombstone, found[0])  # A conflict keeps other data.
        if command.overtakes and is_seen and is_deleted_by(transaction, found[0], tombstone):
            keep_deleted_data(transaction, location, found, tombstone, command.commit_id, hlc)
        is_idle = not _delete(transaction, location, found, tombstone, removal, is_null=is_null)
    if is_null and statistics is not None and statistics.versioning:
        add_derived_marker(transaction, location, hlc)
    return Committed(hlc, existed=is_idle)


def _delete(
    transaction: Transaction,
    location: Location,
    version: Version,
    tombstone: Tombstone,
    removal: Removal,
    *,
    is_null: bool,
) -> bool:
    """Applies a tombstone to the version that it covers. Returns False if a lock defeats it."""
    metadata, content = version
    if revise_version(transaction, location.by_id, version, None, tombstone) is not None:
        record_survival(transaction, location.by_name, metadata, removal.hlc)
        _update_survivor(transaction, location, [metadata])
        return False
    if is_null:
        keep_if_needed(transaction, location, version, tombstone, removal.hlc)
    removal.release_content(content, metadata.version_id)
    if is_null and has_locks(metadata):
        uncover(transaction, location, removal)
    return True


def _rivals_of(snapshot: Snapshot, location: Location, new: ObjectMetadata) -> list[ObjectMetadata]:
    """Returns a remote version and the version in its place, if a lock may decide between them."""
    if not (has_locks(new) or (new.is_null_version and has_lost_changes(new))):
        return []
    found = find_version(snapshot, *location.by_id, NULL_VERSION) if new.is_null_version else None
    return [new] if found is None else [new, found[0]]


def _update_survivor(
    transaction: Transaction, location: Location, rivals: Sequence[ObjectMetadata]
) -> None:
    """Applies the changes that only another region had to a version that a lock has kept.

    `rivals` are the versions that have competed for one place, and may include the survivor.
    """
    if not rivals or cluster_version(transaction) < GUARANTEES_VERSION:
        return
    name = NULL_VERSION if rivals[0].is_null_version else name_of(rivals[0])
    found = find_version(transaction, *location.by_id, name)
    if found is None or not has_locks(found[0]):
        return
    survivor, tombstone = found[0], find_tombstone(transaction, *location.by_name, name)
    if tombstone is not None:
        if (deleted := as_last_changed(survivor, tombstone)) is not None:
            survivor = merged_attributes(transaction, survivor, deleted)
        survivor = without_withdrawn_acl(transaction, survivor, tombstone)
    for rival in rivals:
        survivor = without_withdrawn_acl(transaction, survivor, rival)
    if survivor != found[0]:
        revise_version(transaction, location.by_id, found, survivor, Merge())


def merged_attributes(
    snapshot: Snapshot, local: ObjectMetadata, remote: ObjectMetadata
) -> ObjectMetadata:
    """Returns a version with the in-place changes from both regions."""
    merged = with_latest_changes(local, remote)
    if not (may_have_locks(local) or may_have_locks(remote)) or not checks_removals(snapshot):
        return merged
    had_legal_hold = local.had_legal_hold or remote.had_legal_hold
    if _lock_fields(local) != _lock_fields(remote):
        merged = with_lock_history(merged, lock_history(local).merged(lock_history(remote)))
    return msgspec.structs.replace(merged, had_legal_hold=had_legal_hold)


def _lock_fields(metadata: ObjectMetadata) -> tuple[object, ...]:
    return metadata.retention, metadata.legal_hold, change_timestamps(metadata)


def with_latest_changes(local: ObjectMetadata, remote: ObjectMetadata) -> ObjectMetadata:
    """Returns a version with the latest value of each attribute, as below cluster version 7."""
    ours = {} if local.history is None else local.history.changed
    theirs = {} if remote.history is None else remote.history.changed
    if not theirs:
        return local
    updates = {
        attribute: getattr(remote, attribute)
        for attribute, changed_hlc in theirs.items()
        if attribute in REPLICATED_MUTABLE_ATTRIBUTES
        and (changed_hlc, tie_breaker(getattr(remote, attribute)))
        > (ours.get(attribute, 0), tie_breaker(getattr(local, attribute)))
    }
    if "legal_hold" in updates:
        updates["had_legal_hold"] = local.had_legal_hold or remote.had_legal_hold
    if "retention" in theirs or "retention" in ours:
        updates.setdefault("retention", local.retention)
        updates["retention"] = _stricter(local.retention, remote.retention, updates["retention"])
    changed = {
        attribute: max(ours.get(attribute, 0), theirs.get(attribute, 0))
        for attribute in sorted({*ours, *theirs})
    }
    seen = {} if local.history is None else local.history.seen
    history = VersionHistory(seen, without_obsolete_marks(changed))
    return msgspec.structs.replace(local, **updates, history=history)


def _stricter(
    local: Retention | None, remote: Retention | None, latest: Retention | None
) -> Retention | None:
    """Returns the latest retention, unless that would shorten a retention in compliance mode."""
    compliance_retentions = [
        each for each in (local, remote) if each is not None and each.mode == _COMPLIANCE
    ]
    if compliance_retentions:
        return max(compliance_retentions, key=lambda retention: retention.retain_until_ms)
    return latest


def _end_upload(command: MergeVersion, transaction: Transaction, removal: Removal) -> None:
    """Removes the upload that carried a version's data from another region.

    The version must already hold its own references to the blobs.
    """
    upload_id = command.upload_id
    if find_upload(transaction, TRANSFERS_ID, command.upload_key, upload_id) is not None:
        removal.remove_parts(upload_id)
        remove_upload(transaction, TRANSFERS_ID, command.upload_key, upload_id)
