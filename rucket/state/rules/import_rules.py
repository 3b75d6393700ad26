"""Applies the commands of an object import. No I/O.

Only the newest pass of a running import can change versions, and only versions that came from the
import's source. The import may lift the legal holds and governance retentions that it has copied
from the source, but no lock that a client has set (`rucket.state.versions.version_removal`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from rucket.model.errors import InvalidBucketState, NoSuchUpload, PreconditionFailed
from rucket.model.hlc import physical_ms_of
from rucket.model.identifiers.imported_ids import IMPORTED
from rucket.model.identifiers.version_ids import version_id_of
from rucket.model.objects.imports import ADDITIONS, IMPORT, ImportState, import_of
from rucket.model.records import NULL_VERSION, Tombstone
from rucket.state.buckets.import_access import (
    IMPORT_FINISHED,
    NO_IMPORT,
    bucket_of_insertion,
    bucket_of_pass,
    importing_region,
    ownership_refusal,
)
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import AbortMultipartUpload, ChangeObject, PutBucketConfiguration
from rucket.state.outcomes import Committed, Conflicted, Outcome, Rejected
from rucket.state.quotas import Usage, quota_refusal
from rucket.state.regions.causality import is_newer, with_change_timestamps
from rucket.state.replay_versions import IMPORTS_VERSION
from rucket.state.rows import find_bucket, find_statistics, find_upload
from rucket.state.rules.bucket_rules import put_configuration
from rucket.state.rules.multipart_rules import abort_upload
from rucket.state.rules.object_rules import change_attributes, no_such_bucket
from rucket.state.versions.object_lock import lock_clock_ms
from rucket.state.versions.object_versions import (
    find_version,
    insert_version,
    name_of,
    newest_version,
)
from rucket.state.versions.references import acquire, may_be_referenced
from rucket.state.versions.tombstones import find_tombstone, record_deletion
from rucket.state.versions.version_aliases import resolve_version_id
from rucket.state.versions.version_removal import (
    Mirror,
    as_mirrored,
    checks_removals,
    lock_refusal,
    revise_version,
)

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, BucketStatistics
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import ChangeImport, ChangeImportedVersion, MergeVersion
    from rucket.state.versions.deferred_deletions import Removal
    from rucket.state.versions.object_versions import Version

_NEEDS_VERSIONING = Rejected(
    InvalidBucketState.code,
    "The source has versions or delete markers. Enable versioning on the destination bucket.",
)
_IN_THE_FUTURE = Rejected(
    InvalidBucketState.code,
    "The version's order is in the server's future, so it would hide later writes. Check the "
    "clocks and run another pass.",
)
_WOULD_DISPLACE = Rejected(
    PreconditionFailed.code,
    "The import has ended, so it cannot replace a version or displace the key's current version.",
)


def change_import(command: ChangeImport, hlc: int, transaction: Transaction) -> Outcome:
    """Begins a pass, or ends the import. Repeating the end has no effect."""
    if cluster_version(transaction) < IMPORTS_VERSION:
        return Conflicted()
    bucket = find_bucket(transaction, command.bucket_name)
    if bucket is None or bucket.bucket_id != command.bucket_id:
        return no_such_bucket()
    state = _next_state(command, import_of(bucket), hlc, transaction)
    if not isinstance(state, ImportState):
        return state
    document = msgspec.json.encode(replace(state, changed_ms=physical_ms_of(hlc), changed_hlc=hlc))
    fields = command.commit_id, bucket.bucket_id, bucket.name, IMPORT, document, command.region
    return put_configuration(PutBucketConfiguration(*fields), hlc, transaction)


def _next_state(
    command: ChangeImport, old: ImportState, hlc: int, snapshot: Snapshot
) -> ImportState | Outcome:
    match command.action, old.phase:
        case "finish", "finished" if command.pass_id == old.pass_id:
            return Committed(hlc, existed=True)
        case "abandon", "abandoned":
            return Committed(hlc, existed=True)
        case _, "finished":
            return IMPORT_FINISHED
        case "begin", "running" if command.source != old.source:
            return Rejected(
                InvalidBucketState.code,
                f"This bucket is importing from {old.source}, not from {command.source}. Use the "
                "same source, or abandon the import.",
            )
        case "begin", _:
            if old.phase != "running":
                old = ImportState("running", command.source, started_ms=physical_ms_of(hlc))
            region, count = importing_region(snapshot), old.pass_count + 1
            return replace(old, pass_id=command.pass_id, pass_count=count, region=region)
        case "abandon", "running":
            return replace(old, phase="abandoned")
        case "finish", "running":
            found = bucket_of_pass(
                snapshot, command.bucket_id, command.bucket_name, command.pass_id
            )
            return found if isinstance(found, Rejected) else replace(old, phase="finished")
        case _:
            return NO_IMPORT


def find_by_id(snapshot: Snapshot, bucket: BucketInfo, key: str, text: str) -> Version | None:
    """Looks up a version by the ID that clients see."""
    name = resolve_version_id(snapshot, bucket, key, text)
    return find_version(snapshot, bucket.bucket_id, key, name)


def null_floor_hlc(snapshot: Snapshot, bucket: BucketInfo, key: str) -> int:
    """Returns the timestamp that a new null version must exceed to win in other regions."""
    if not importing_region(snapshot):
        return 0
    old = find_version(snapshot, bucket.bucket_id, key, NULL_VERSION)
    tombstone = find_tombstone(snapshot, bucket.name, key)
    return max(0 if old is None else old[0].hlc, 0 if tombstone is None else tombstone.hlc)


def import_version(
    command: MergeVersion, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Inserts a version in its order, and removes the imported version that had its ID."""
    terms, key, new = command.imported, command.key, command.metadata
    assert terms is not None, "the command belongs to an import"
    bucket = bucket_of_insertion(transaction, command.bucket_id, command.bucket_name, terms.pass_id)
    if isinstance(bucket, Rejected):
        return bucket
    old = find_by_id(transaction, bucket, key, version_id_of(new))
    if (None if old is None else name_of(old[0])) != terms.replaced:
        return Conflicted()
    if terms.pass_id == ADDITIONS:
        newest = newest_version(
            transaction, bucket.bucket_id, key, _statistics(transaction, bucket)
        )
        if old is not None or (newest is not None and is_newer(new, newest[0])):
            return _WOULD_DISPLACE
    mirror = Mirror(lock_clock_ms(hlc, terms.asked_at_ms), import_of(bucket).started_ms)
    if old is not None and (
        locked := ownership_refusal(bucket, key, old[0])
        or lock_refusal(transaction, old[0], None, mirror)
    ):
        return locked
    if refusal := _insertion_refusal(command, hlc, transaction, bucket, old):
        return refusal
    acquire(command.content, transaction)
    if command.upload_id:
        ending = AbortMultipartUpload(command.commit_id, bucket.bucket_id, key, command.upload_id)
        abort_upload(ending, hlc, transaction, removal)
    if old is not None:
        locked = _remove(bucket, key, old, mirror, transaction, removal)
        assert locked is None, "the lock was checked before anything was written"
    if checks_removals(transaction):
        new = as_mirrored(new, hlc)
    version = with_change_timestamps(new, [IMPORTED], hlc), command.content
    insert_version(transaction, bucket.bucket_id, key, version, hlc)
    return Committed(hlc)


def _insertion_refusal(
    command: MergeVersion, hlc: int, snapshot: Transaction, bucket: BucketInfo, old: Version | None
) -> Outcome | None:
    key, new = command.key, command.metadata
    if not bucket.versioning and (new.is_delete_marker or not new.is_null_version):
        return _NEEDS_VERSIONING
    if new.hlc >= hlc:
        return _IN_THE_FUTURE
    if new.is_null_version and new.hlc <= null_floor_hlc(snapshot, bucket, key):
        return Conflicted()
    if not may_be_referenced(command.content, snapshot, is_shared=bool(command.upload_id)):
        return Conflicted()
    if command.upload_id:  # The quota has already admitted the upload and its pieces.
        upload = find_upload(snapshot, bucket.bucket_id, key, command.upload_id)
        return Rejected(NoSuchUpload.code) if upload is None else None
    growth = Usage(new.size_bytes, int(not new.is_delete_marker))
    if old is not None and not old[0].is_delete_marker:
        growth = Usage(growth.size_bytes - old[0].size_bytes, growth.object_count - 1)
    return quota_refusal(snapshot, _statistics(snapshot, bucket), growth)


def change_version(
    command: ChangeImportedVersion, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Changes the tags and locks of an imported version, or deletes the version."""
    key = command.key
    bucket = bucket_of_pass(transaction, command.bucket_id, command.bucket_name, command.pass_id)
    if isinstance(bucket, Rejected):
        return bucket
    found = find_version(transaction, bucket.bucket_id, key, command.version)
    if found is None:
        return Conflicted()
    if refusal := ownership_refusal(bucket, key, found[0]):
        return refusal
    mirror = Mirror(lock_clock_ms(hlc, command.asked_at_ms), import_of(bucket).started_ms)
    if command.changes is None:
        return _remove(bucket, key, found, mirror, transaction, removal) or Committed(hlc)
    change = ChangeObject(
        command.commit_id,
        bucket.bucket_id,
        key,
        command.version,
        command.changes,
        bucket_name=bucket.name,
        region=import_of(bucket).region,
    )
    return change_attributes(change, hlc, transaction, mirror)


def _remove(
    bucket: BucketInfo,
    key: str,
    old: Version,
    mirror: Mirror,
    transaction: Transaction,
    removal: Removal,
) -> Rejected | None:
    if refusal := revise_version(transaction, (bucket.bucket_id, key), old, None, mirror):
        return refusal
    metadata, hlc = old[0], removal.hlc
    removal.release_content(old[1], metadata.version_id)
    if region := import_of(bucket).region:
        # A null version's tombstone is backdated, or it would delete the key's next imported
        # version as well. See `deletion_hlc`.
        until_hlc = metadata.hlc if metadata.is_null_version else hlc
        seen = {metadata.home_region: metadata.hlc, region: hlc, IMPORTED: hlc}
        tombstone = Tombstone(until_hlc, region, seen, hlc, bucket.owner_id)
        record_deletion(transaction, (bucket.name, key), metadata, tombstone, mirror)
    return None


def _statistics(snapshot: Snapshot, bucket: BucketInfo) -> BucketStatistics:
    statistics = find_statistics(snapshot, bucket.bucket_id)
    assert statistics is not None, "every bucket has counters"
    return statistics
