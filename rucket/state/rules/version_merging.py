"""Merges versions and deletions from other regions. No I/O.

The result is the same regardless of the order, delay or duplication of messages:

- Versions are ordered by timestamp. A deleted version is never resurrected.
- A key has at most one null version, and the newest one wins. Once it is deleted, only a null
  version written after the deletion can take its place.
- A version that loses to a concurrent write is recorded as a conflict. If no other row holds the
  version, the conflict keeps it as a hidden version.
- Each mutable attribute is merged separately, and its latest change wins. Retention in compliance
  mode is never shortened.

A log entry's timestamp must be greater than every timestamp that the entry carries, so that later
local writes win. A version that is ahead of this region's clock must therefore be sent again later.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import NULL_VERSION, VersionHistory
from rucket.state.causality import (
    REPLICATED_MUTABLE_ATTRIBUTES,
    had_seen,
    is_newer,
    newest_timestamp,
    tie_breaker,
)
from rucket.state.object_versions import (
    find_version,
    insert_version,
    name_of,
    newest_version,
)
from rucket.state.outcomes import Committed, Conflicted, Outcome
from rucket.state.references import acquire, may_be_referenced
from rucket.state.returned_versions import record_if_returned
from rucket.state.rows import TRANSFERS_ID, find_statistics, find_upload
from rucket.state.rules.multipart_rules import remove_upload
from rucket.state.rules.object_rules import no_such_bucket
from rucket.state.tombstones import (
    applies_to_bucket,
    find_conflict,
    find_tombstone,
    keep_foreign_tombstone,
    put_tombstone,
    record_conflict,
)
from rucket.state.version_removal import revise_version

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata, Retention, VersionName
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import MergeRemoval, MergeVersion
    from rucket.state.deferred_deletions import Removal
    from rucket.state.object_versions import Version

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
    location = command.bucket_id, command.bucket_name, command.key
    need = merge_need_of(transaction, location, new)
    if need is MergeNeed.CHANGES:
        _merge_attributes(command, transaction)
    if need is not MergeNeed.ALL:
        return Committed(hlc, version_id=new.version_id, existed=True)
    if not may_be_referenced(command.content, transaction, is_shared=bool(command.upload_id)):
        return Conflicted()
    acquire(command.content, transaction)
    if command.upload_id:
        _end_upload(command, transaction, removal)
    if command.winner is None:
        _insert(command, hlc, transaction, removal)
        record_if_returned(transaction, new, hlc)
    else:
        _hide((new, command.content), command.winner, location[1:], hlc, transaction, removal)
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
    snapshot: Snapshot, location: tuple[int, str, str], new: ObjectMetadata
) -> MergeNeed:
    """Returns which parts of a version are missing locally.

    `location` is the bucket ID, the bucket name and the key.
    """
    bucket_id, *names = location
    bucket_name, key = names
    found = find_version(snapshot, bucket_id, key, name_of(new))
    if found is not None:
        is_same = with_latest_changes(found[0], new) == found[0]
        return MergeNeed.NOTHING if is_same else MergeNeed.CHANGES
    if find_conflict(snapshot, bucket_name, key, name_of(new)) is not None:
        return MergeNeed.NOTHING
    if not new.is_null_version:
        tombstone = find_tombstone(snapshot, bucket_name, key, name_of(new))
        return MergeNeed.ALL if tombstone is None else MergeNeed.NOTHING
    tombstone = find_tombstone(snapshot, bucket_name, key)
    if tombstone is not None and tombstone.hlc >= new.hlc:
        lost_conflict = not had_seen(tombstone, new) and not new.is_delete_marker
        return MergeNeed.ALL if lost_conflict else MergeNeed.NOTHING
    old = find_version(snapshot, bucket_id, key, NULL_VERSION)
    if old is None or not is_newer(old[0], new):
        return MergeNeed.ALL
    lost_conflict = not had_seen(old[0], new) and not new.is_delete_marker
    return MergeNeed.ALL if lost_conflict else MergeNeed.NOTHING


def _merge_attributes(command: MergeVersion, transaction: Transaction) -> None:
    found = find_version(transaction, command.bucket_id, command.key, name_of(command.metadata))
    assert found is not None
    changed = with_latest_changes(found[0], command.metadata)
    revise_version(transaction, (command.bucket_id, command.key), found, changed, None)


def _insert(command: MergeVersion, hlc: int, transaction: Transaction, removal: Removal) -> None:
    bucket_id, key = command.bucket_id, command.key
    location, new = (command.bucket_name, key), (command.metadata, command.content)
    if new[0].is_null_version:
        tombstone = find_tombstone(transaction, *location)
        if tombstone is not None and tombstone.hlc >= new[0].hlc:
            _hide(new, NULL_VERSION, location, hlc, transaction, removal)
            return
        old = find_version(transaction, bucket_id, key, NULL_VERSION)
        if old is not None and is_newer(old[0], new[0]):
            _hide(new, name_of(old[0]), location, hlc, transaction, removal)
            return
        if old is not None:
            if not had_seen(new[0], old[0]):
                _keep_hidden(old, name_of(new[0]), location, hlc, transaction)
            _remove(transaction, bucket_id, key, old, removal)
    statistics = find_statistics(transaction, bucket_id)
    assert statistics is not None
    newest = newest_version(transaction, bucket_id, key, statistics)
    if newest is not None:
        winner, loser = (new, newest) if is_newer(new[0], newest[0]) else (newest, new)
        # A null version's history covers only the null versions that its writer had seen.
        is_comparable = loser[0].is_null_version or not winner[0].is_null_version
        if is_comparable and not had_seen(winner[0], loser[0]):
            name = name_of(winner[0])
            record_conflict(transaction, location, loser, name, hlc, is_hidden=False)
        if not statistics.versioning and winner is new:
            _remove(transaction, bucket_id, key, newest, removal)
    insert_version(transaction, bucket_id, key, new, hlc)


def merge_removal(
    command: MergeRemoval, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Deletes a version and leaves a tombstone.

    Nothing is deleted if the local bucket with that name has a different owner.
    """
    tombstone, location = command.tombstone, (command.bucket_name, command.key)
    if tombstone.hlc >= hlc:
        return Conflicted()
    local_tombstone = msgspec.structs.replace(tombstone, noted_hlc=hlc)
    if not applies_to_bucket(transaction, command.bucket_name, tombstone):
        keep_foreign_tombstone(transaction, *location, command.version, local_tombstone)
        return Committed(hlc, existed=True)
    known = find_tombstone(transaction, *location, command.version)
    if known is not None and known.hlc >= tombstone.hlc:
        return Committed(hlc, existed=True)
    put_tombstone(transaction, *location, command.version, local_tombstone)
    if find_statistics(transaction, command.bucket_id) is None:
        return Committed(hlc)
    if command.version == NULL_VERSION:
        removed = find_version(transaction, command.bucket_id, command.key, NULL_VERSION)
        if removed is None or removed[0].hlc > tombstone.hlc:
            return Committed(hlc)
        if not had_seen(tombstone, removed[0]):
            _keep_hidden(removed, NULL_VERSION, location, hlc, transaction)
    else:
        removed = find_version(transaction, command.bucket_id, command.key, command.version)
    if removed is not None:
        _remove(transaction, command.bucket_id, command.key, removed, removal)
    return Committed(hlc)


def with_latest_changes(local: ObjectMetadata, remote: ObjectMetadata) -> ObjectMetadata:
    """Returns a version with the latest in-place changes from both regions."""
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
    return msgspec.structs.replace(local, **updates, history=VersionHistory(seen, changed))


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


def _hide(
    new: Version,
    winner: VersionName,
    location: tuple[str, str],
    hlc: int,
    transaction: Transaction,
    removal: Removal,
) -> None:
    """Stores the loser of a conflict as a hidden version.

    The version must already hold references to its blobs.
    """
    if new[0].is_delete_marker:
        removal.release_content(new[1], new[0].version_id)
    record_conflict(transaction, location, new, winner, hlc, is_hidden=True)


def _keep_hidden(
    old: Version, winner: VersionName, location: tuple[str, str], hlc: int, transaction: Transaction
) -> None:
    """Saves a hidden copy of a version in a conflict record before the version is removed."""
    if not old[0].is_delete_marker:
        acquire(old[1], transaction)
        record_conflict(transaction, location, old, winner, hlc, is_hidden=True)


def _remove(
    transaction: Transaction, bucket_id: int, key: str, removed: Version, removal: Removal
) -> None:
    revise_version(transaction, (bucket_id, key), removed, None, None)
    removal.release_content(removed[1], removed[0].version_id)


def _end_upload(command: MergeVersion, transaction: Transaction, removal: Removal) -> None:
    """Removes the upload that carried a version's data from another region.

    The version must already hold its own references to the blobs.
    """
    upload_id = command.upload_id
    if find_upload(transaction, TRANSFERS_ID, command.upload_key, upload_id) is not None:
        removal.remove_parts(upload_id)
        remove_upload(transaction, TRANSFERS_ID, command.upload_key, upload_id)
