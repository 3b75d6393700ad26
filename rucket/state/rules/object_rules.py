"""Applies PutObject, DeleteObject, ChangeObject, MoveContent, RenameObject and ForgetGarbage.

Conditional writes follow RFC 9110 §13.1 in full. Both If-Match and If-None-Match accept ETags as
well as ``*``. If-Match on a missing object fails with NoSuchKey, for deletes too.

Source: S3 API, PutObject and DeleteObject, and S3 User Guide, "Conditional writes".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.replication import REPLICATION
from rucket.model.errors import (
    MethodNotAllowed,
    NoSuchBucket,
    NoSuchKey,
    NoSuchVersion,
    PreconditionFailed,
)
from rucket.model.hlc import physical_ms_of
from rucket.model.identifiers.imported_ids import modified_ms
from rucket.model.records import NULL_VERSION, Content, ObjectMetadata, Tombstone
from rucket.ports.index import Table
from rucket.state.access.authorization_epoch import STALE_AUTHORIZATION, authorization_epoch
from rucket.state.buckets.import_access import IMPORT_RUNNING
from rucket.state.cluster_version import cluster_version
from rucket.state.outcomes import Committed, Conflicted, Outcome, Rejected
from rucket.state.quotas import object_growth, quota_refusal
from rucket.state.regions.causality import (
    REPLICATED_MUTABLE_ATTRIBUTES,
    UNKNOWN_TAGS,
    change_timestamps,
    version_vector_for_write,
    with_causal_history,
    with_change_timestamps,
)
from rucket.state.regions.removals import as_replacement, record_replacement
from rucket.state.replay_versions import (
    GUARANTEES_VERSION,
    RELEASED_HOLDS_VERSION,
    TAG_TIMES_VERSION,
)
from rucket.state.rows import find_bucket, find_object_with_content, find_statistics
from rucket.state.versions.archives import request_restoration, restoration_at
from rucket.state.versions.blind_deletions import record_blind_deletion
from rucket.state.versions.copies import copies_of, link_of_marker, link_sources
from rucket.state.versions.expirations import EXPIRED, STALE_DECISION, expiration_holds, marker_name
from rucket.state.versions.late_versioning import with_known_suspension
from rucket.state.versions.lock_history import has_locks
from rucket.state.versions.moves import move_of_rename
from rucket.state.versions.null_versions import Location, uncover
from rucket.state.versions.object_lock import lock_clock_ms
from rucket.state.versions.object_versions import (
    VERSIONING_ENABLED,
    find_version,
    insert_version,
    name_of,
    replace_metadata,
)
from rucket.state.versions.references import acquire, may_be_referenced
from rucket.state.versions.revisions import is_revision_of
from rucket.state.versions.tombstone_merging import UNVERSIONED
from rucket.state.versions.tombstones import record_deletion
from rucket.state.versions.version_removal import (
    Mirror,
    Overwrite,
    Request,
    checks_removals,
    lock_refusal,
    revise_version,
    write_newest,
)
from rucket.state.versions.withdrawn_acls import with_lost_acl

if TYPE_CHECKING:
    from rucket.model.records import BucketStatistics, Move, VersionName
    from rucket.ports.index import Transaction
    from rucket.state.commands import (
        ChangeObject,
        CompleteMultipartUpload,
        DeleteCondition,
        DeleteObject,
        ForgetGarbage,
        MoveContent,
        PutObject,
        RenameObject,
        WriteCondition,
    )
    from rucket.state.versions.deferred_deletions import Removal
    from rucket.state.versions.object_versions import Version

ANY_ETAG = "*"


def no_such_bucket() -> Rejected:
    """Returns the rejection for a bucket that has been deleted or recreated."""
    return Rejected(NoSuchBucket.code)


def write_refusal(
    condition: WriteCondition, current: ObjectMetadata | None, key: str
) -> Rejected | None:
    """Returns the rejection if a write's precondition fails, otherwise None."""
    if condition.if_match:
        if current is None:
            return Rejected(NoSuchKey.code, details={"Key": key})
        if not any(_matches(expected, current) for expected in condition.if_match):
            return Rejected(PreconditionFailed.code, details={"Condition": "If-Match"})
    excluded_etags = condition.if_none_match
    if current is not None and (ANY_ETAG in excluded_etags or current.etag in excluded_etags):
        return Rejected(PreconditionFailed.code, details={"Condition": "If-None-Match"})
    return None


def _matches(if_match: str, current: ObjectMetadata) -> bool:
    return if_match in (ANY_ETAG, current.etag) or is_revision_of(if_match, current)


def put_object(command: PutObject, hlc: int, transaction: Transaction, removal: Removal) -> Outcome:
    """Creates a new current version if the precondition holds and the quota allows it."""
    epoch = command.authorization_epoch
    if epoch and epoch != authorization_epoch(transaction):
        return STALE_AUTHORIZATION
    statistics = find_statistics(transaction, command.bucket_id)
    if statistics is None:
        return no_such_bucket()
    if statistics.is_importing:
        return IMPORT_RUNNING
    if command.versioning != statistics.versioning:
        return Conflicted()
    current = find_object_with_content(transaction, command.bucket_id, command.key)
    refusal = write_refusal(command.condition, current[0] if current else None, command.key)
    if refusal is None and statistics.quota is not None:
        size_bytes = command.metadata.size_bytes
        growth = object_growth(transaction, command.bucket_id, command.key, size_bytes, statistics)
        refusal = quota_refusal(transaction, statistics, growth)
    if refusal is not None:
        return refusal
    content = command.content
    if content.extents and not may_be_referenced(
        content, transaction, is_shared=command.shares_blobs
    ):
        return Conflicted()
    metadata = new_version(command.metadata, command.commit_id, hlc, statistics)
    if command.region:
        metadata = add_causal_history(command, metadata, current, statistics, transaction)
    place, new = (command.bucket_id, command.key), (metadata, content)
    if refusal := write_newest(transaction, place, current, new, content, statistics, removal):
        return refusal
    record_replacement(transaction, command.bucket_name, metadata)
    if command.region and command.copied_from is not None:
        link_sources(
            transaction, [command.copied_from], (command.bucket_name, command.key), metadata
        )
    return Committed(
        hlc,
        version_id=command.commit_id,
        etag=metadata.etag,
        is_null_version=metadata.is_null_version,
    )


def new_version(
    metadata: ObjectMetadata, version_id: bytes, hlc: int, statistics: BucketStatistics
) -> ObjectMetadata:
    """Completes the gateway's object metadata with the fields that only `apply` knows."""
    is_null = statistics.versioning != VERSIONING_ENABLED
    return msgspec.structs.replace(
        metadata, version_id=version_id, hlc=hlc, is_null_version=is_null, arrived_hlc=0, move=None
    )


def add_causal_history(
    command: PutObject | DeleteObject | CompleteMultipartUpload,
    metadata: ObjectMetadata,
    current: Version | None,
    statistics: BucketStatistics,
    transaction: Transaction,
) -> ObjectMetadata:
    """Adds the causal history to a new version.

    The history records which versions the writer had seen.

    The history of a new null version is based on the null version that it replaces, because a
    writer that has seen the current version may not have seen an older null version.
    """
    newest = current
    if command.region and metadata.is_null_version and statistics.versioning:
        current = find_version(transaction, command.bucket_id, command.key, NULL_VERSION)
    metadata = with_causal_history(command.region, metadata, current[0] if current else None)
    if command.region and metadata.is_null_version and statistics.versioning:
        metadata = with_known_suspension(transaction, command.bucket_name, metadata)
    if current is not None:
        metadata = with_lost_acl(transaction, metadata, current[0])
    replaced = None if metadata.is_delete_marker else current or newest
    return metadata if replaced is None else as_replacement(transaction, metadata, replaced[0])


def delete_object(
    command: DeleteObject, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Deletes a version, or adds a delete marker on top of the current version.

    As in S3, deleting a missing object succeeds unless the condition has an ETag. Size and time
    conditions are ignored if the object is missing.
    """
    statistics = find_statistics(transaction, command.bucket_id)
    if statistics is None:
        return no_such_bucket()
    if command.versioning != statistics.versioning:
        return Conflicted()
    is_expiration = command.expiration is not None
    if statistics.is_importing:
        return STALE_DECISION if is_expiration else IMPORT_RUNNING
    if is_expiration and not expiration_holds(transaction, command, hlc):
        return STALE_DECISION
    bucket_id, key = command.bucket_id, command.key
    if command.version is None and statistics.versioning:
        return _add_delete_marker(command, hlc, transaction, statistics, removal)
    removed = (
        # The bucket has never had other versions.
        find_object_with_content(transaction, bucket_id, key)
        if command.version is None
        else find_version(transaction, bucket_id, key, command.version)
    )
    if removed is None and command.condition.if_match is not None:
        return Rejected(NoSuchKey.code, details={"Key": key})
    if removed is None:
        record_blind_deletion(command, hlc, transaction)
        return Committed(hlc)
    metadata = removed[0]
    request = Request(lock_clock_ms(hlc, command.asked_at_ms), command.bypasses_governance)
    refusal = _delete_refusal(command.condition, metadata) or revise_version(
        transaction, (bucket_id, key), removed, None, request
    )
    if refusal is not None:
        return refusal
    removal.release_content(removed[1], metadata.version_id)
    location = Location(bucket_id, command.bucket_name, key)
    is_unversioned_expiration = is_expiration and not statistics.versioning
    _record_removal(
        command.region,
        hlc,
        location.by_name,
        metadata,
        transaction,
        request,
        is_expiration=is_expiration,
        names_version=command.version is not None and not is_unversioned_expiration,
        move=command.move or copies_of(metadata),
    )
    if command.region and metadata.is_null_version and has_locks(metadata):
        uncover(transaction, location, removal)
    if not statistics.versioning:
        return Committed(hlc, existed=True)
    return Committed(
        hlc,
        version_id=metadata.version_id,
        existed=True,
        is_null_version=metadata.is_null_version,
        is_delete_marker=metadata.is_delete_marker,
    )


def _record_removal(
    region: str,
    hlc: int,
    location: tuple[str, str],
    removed: ObjectMetadata,
    transaction: Transaction,
    grounds: Request | Overwrite,
    *,
    is_expiration: bool = False,
    names_version: bool = False,
    move: Move | None = None,
) -> None:
    """Writes a tombstone if the deletion must be replicated to other regions."""
    if region:
        bucket = find_bucket(transaction, location[0])
        owner_id = "" if bucket is None else bucket.owner_id
        seen = version_vector_for_write(region, removed)
        tombstone = Tombstone(hlc, region, seen, hlc, owner_id, move=move)
        if is_expiration and removed.is_null_version:
            # This tombstone deletes every null version up to its timestamp. See `deletion_hlc`.
            seen = {**tombstone.seen, region: hlc}
            tombstone = msgspec.structs.replace(tombstone, hlc=removed.hlc, seen=seen)
        if not names_version and cluster_version(transaction) >= GUARANTEES_VERSION:
            seen = {**tombstone.seen, UNVERSIONED: tombstone.hlc}
            tombstone = msgspec.structs.replace(tombstone, seen=seen)
        record_deletion(transaction, location, removed, tombstone, grounds)


def _add_delete_marker(
    command: DeleteObject,
    hlc: int,
    transaction: Transaction,
    statistics: BucketStatistics,
    removal: Removal,
) -> Outcome:
    """Adds a delete marker. As in S3, the object need not exist."""
    current = find_object_with_content(transaction, command.bucket_id, command.key)
    if current is None and command.condition.if_match is not None:
        return Rejected(NoSuchKey.code, details={"Key": command.key})
    if current is not None:
        refusal = _delete_refusal(command.condition, current[0])
        if refusal is not None:
            return refusal
    marker = new_version(
        ObjectMetadata(b"", 0, 0, "", command.requester_id, is_delete_marker=True),
        command.commit_id,
        marker_name(command, hlc).hlc,
        statistics,
    )
    if command.expiration is not None and command.expiration.marker_has_id:
        marker = msgspec.structs.replace(marker, is_null_version=False)
    marker = add_causal_history(command, marker, current, statistics, transaction)
    if marker.hlc != hlc:
        marker = with_change_timestamps(marker, [EXPIRED], hlc)
    move = command.move
    if move is None and command.region:
        move = link_of_marker(transaction, command.bucket_id, command.key, current)
    new = msgspec.structs.replace(marker, move=move), Content()
    place = command.bucket_id, command.key
    if refusal := write_newest(transaction, place, current, new, Content(), statistics, removal):
        return refusal
    return Committed(
        hlc,
        version_id=command.commit_id,
        existed=True,
        is_null_version=marker.is_null_version,
        is_delete_marker=True,
    )


def change_object(command: ChangeObject, hlc: int, transaction: Transaction) -> Outcome:
    """Changes the tags, ACL, retention, legal hold or archive restore state of a version."""
    statistics = find_statistics(transaction, command.bucket_id)
    if statistics is not None and statistics.is_importing:
        return IMPORT_RUNNING
    request = Request(lock_clock_ms(hlc, command.asked_at_ms), command.bypasses_governance)
    return change_attributes(command, hlc, transaction, request)


def change_attributes(
    command: ChangeObject, hlc: int, transaction: Transaction, grounds: Request | Mirror
) -> Outcome:
    """Like `change_object`, but also allowed during an import."""
    found = find_version(transaction, command.bucket_id, command.key, command.version)
    if found is None:
        if find_statistics(transaction, command.bucket_id) is None:
            return no_such_bucket()
        return no_such_version(command.key, command.version)
    metadata = found[0]
    if metadata.is_delete_marker:
        return Rejected(MethodNotAllowed.code, details={"ResourceType": "DeleteMarker"})
    changes = command.changes
    restoration = metadata.restoration
    if changes.restoration is not None:
        restore_result = request_restoration(metadata, changes.restoration, hlc)
        if isinstance(restore_result, Rejected):
            return restore_result
        restoration = restore_result
    retention = metadata.retention if changes.retention is None else changes.retention
    changed = msgspec.structs.replace(
        metadata,
        tags=metadata.tags if changes.tags is None else changes.tags,
        acl=metadata.acl if changes.acl is None else changes.acl,
        retention=retention if retention is not None and retention.mode else None,
        legal_hold=metadata.legal_hold if changes.legal_hold is None else changes.legal_hold,
        restoration=restoration,
    )
    if changes.legal_hold is not None and cluster_version(transaction) >= RELEASED_HOLDS_VERSION:
        changed = msgspec.structs.replace(changed, had_legal_hold=True)
    changes_lock = changes.retention is not None or changes.legal_hold is not None
    if (
        command.region
        or (changes_lock and checks_removals(transaction))
        or _may_start_replication(command, transaction)
        or UNKNOWN_TAGS in change_timestamps(changed)
    ):
        changed_attributes = (
            name for name in REPLICATED_MUTABLE_ATTRIBUTES if getattr(changes, name) is not None
        )
        changed = with_change_timestamps(changed, list(changed_attributes), hlc)
    place = command.bucket_id, command.key
    if refusal := revise_version(transaction, place, found, changed, grounds):
        return refusal
    return Committed(
        hlc,
        version_id=metadata.version_id,
        etag=metadata.etag,
        existed=restoration_at(metadata, physical_ms_of(hlc)) is not None,
        is_null_version=metadata.is_null_version,
    )


def _may_start_replication(command: ChangeObject, transaction: Transaction) -> bool:
    """Returns whether a change needs a timestamp, because a replication rule may filter by tag."""
    if command.changes.tags is None or cluster_version(transaction) < TAG_TIMES_VERSION:
        return False
    bucket = find_bucket(transaction, command.bucket_name)
    return bucket is not None and REPLICATION in bucket.configurations


def no_such_version(key: str, version: VersionName | None) -> Rejected:
    """Returns the rejection for a missing object or version."""
    code = NoSuchKey.code if version is None else NoSuchVersion.code
    return Rejected(code, details={"Key": key})


def move_content(
    command: MoveContent, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Switches a version to the new copies of its data, and releases the old blobs."""
    found = find_version(transaction, command.bucket_id, command.key, command.version)
    if found is None or found[1] != command.expected:
        return Conflicted()
    if not may_be_referenced(command.content, transaction, is_shared=False):
        return Conflicted()
    acquire(command.content, transaction)
    metadata = msgspec.structs.replace(
        found[0], storage_class=command.storage_class, restoration=None
    )
    replace_metadata(transaction, command.bucket_id, command.key, metadata, command.content)
    removal.release_content(found[1], metadata.version_id)
    return Committed(
        hlc,
        version_id=metadata.version_id,
        etag=metadata.etag,
        is_null_version=metadata.is_null_version,
    )


def rename_object(
    command: RenameObject, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Moves an object's row to a new key, without copying any data."""
    bucket_id = command.bucket_id
    statistics = find_statistics(transaction, bucket_id)
    if statistics is None:
        return no_such_bucket()
    if statistics.is_importing:
        return IMPORT_RUNNING
    source = find_object_with_content(transaction, bucket_id, command.source_key)
    replaced = find_object_with_content(transaction, bucket_id, command.key)
    if (
        statistics.versioning
        or source is None
        or name_of(source[0]) != command.source
        or (None if replaced is None else name_of(replaced[0])) != command.replaced
    ):
        return Conflicted()
    overwrite = Overwrite(physical_ms_of(hlc))
    # Both versions are checked before either is removed.
    refusal = None if replaced is None else lock_refusal(transaction, replaced[0], None, overwrite)
    source_place = bucket_id, command.source_key
    if refusal := refusal or revise_version(transaction, source_place, source, None, overwrite):
        return refusal
    if replaced is not None:
        revise_version(transaction, (bucket_id, command.key), replaced, None, overwrite)
        removal.release_content(replaced[1], replaced[0].version_id)
    metadata = msgspec.structs.replace(source[0], placement_group=command.placement_group)
    if command.region:
        # Other regions see the renamed object as a new object, created at the time of the rename.
        metadata = msgspec.structs.replace(metadata, hlc=hlc, version_id=command.commit_id)
        metadata = with_causal_history(
            command.region, metadata, None if replaced is None else replaced[0]
        )
        if replaced is not None:
            metadata = with_lost_acl(transaction, metadata, replaced[0])
            metadata = as_replacement(transaction, metadata, replaced[0])
        location = command.bucket_name, command.source_key
        move = move_of_rename(command, hlc)
        _record_removal(command.region, hlc, location, source[0], transaction, overwrite, move=move)
    insert_version(transaction, bucket_id, command.key, (metadata, source[1]), hlc)
    return Committed(hlc, version_id=metadata.version_id, etag=metadata.etag)


def _delete_refusal(condition: DeleteCondition, current: ObjectMetadata) -> Rejected | None:
    if condition.if_match is not None and not _matches(condition.if_match, current):
        return Rejected(PreconditionFailed.code, details={"Condition": "If-Match"})
    modified_s = modified_ms(current) // 1000
    checks = (
        ("x-amz-if-match-size", condition.if_match_size_bytes, (current.size_bytes,)),
        (
            "x-amz-if-match-last-modified-time",
            condition.if_match_last_modified_s,
            (modified_s,),
        ),
    )
    for name, expected, acceptable in checks:
        if expected is not None and expected not in acceptable:
            return Rejected(PreconditionFailed.code, details={"Condition": name})
    return None


def forget_garbage(command: ForgetGarbage, hlc: int, transaction: Transaction) -> Outcome:
    """Removes blobs from the garbage list."""
    for blob_id in command.blob_ids:
        transaction.delete(Table.GARBAGE, blob_id)
    return Committed(hlc)
