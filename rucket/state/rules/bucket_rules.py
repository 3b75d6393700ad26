"""Applies bucket commands. Source: S3 API Reference, the page of each operation."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.configurations import ACL, OBJECT_LOCK, OWNERSHIP
from rucket.model.buckets.quotas import QUOTA
from rucket.model.errors import BucketAlreadyExists, BucketNotEmpty, InvalidBucketState
from rucket.model.objects.imports import IMPORT
from rucket.model.records import BucketInfo, BucketStatistics
from rucket.ports.index import Table
from rucket.state.buckets.import_access import sync_import_flag
from rucket.state.buckets.quota_counters import sync_quota_counters
from rucket.state.outcomes import Committed, Conflicted, Outcome, Rejected
from rucket.state.regions.registers import RegisterKind, delete_bucket_registers, record_change
from rucket.state.rows import (
    BUCKET,
    allocate_bucket_id,
    bucket_prefix,
    delete_statistics,
    find_bucket,
    find_statistics,
    owner_prefix,
    put_statistics,
)
from rucket.state.rules.object_rules import no_such_bucket
from rucket.state.versions.late_versioning import protect_held_versions
from rucket.state.versions.object_versions import VERSIONING_ENABLED

if TYPE_CHECKING:
    from rucket.ports.index import Transaction
    from rucket.state.commands import (
        CreateBucket,
        DeleteBucket,
        GiveBucket,
        PutBucketConfiguration,
        PutBucketVersioning,
    )
    from rucket.state.versions.deferred_deletions import Removal


def create_bucket(command: CreateBucket, hlc: int, transaction: Transaction) -> Outcome:
    """Creates a bucket. As in us-east-1, recreating one's own bucket succeeds and has no effect."""
    existing = find_bucket(transaction, command.name)
    if existing is not None:
        if existing.owner_id == command.owner_id:
            return Committed(existing.created_hlc, existed=True)
        return Rejected(BucketAlreadyExists.code, details={"BucketName": command.name})
    bucket = BucketInfo(
        bucket_id=allocate_bucket_id(transaction),
        name=command.name,
        owner_id=command.owner_id,
        created_hlc=hlc,
        location=command.location,
        home_region=command.home_region,
        versioning=command.versioning,
        configurations=command.configurations,
    )
    name = command.name.encode()
    transaction.put(Table.BUCKETS, name, BUCKET.encode(bucket))
    transaction.put(Table.BUCKETS_BY_OWNER, owner_prefix(bucket.owner_id) + name, b"")
    put_statistics(transaction, bucket.bucket_id, BucketStatistics(versioning=bucket.versioning))
    sync_quota_counters(bucket, transaction)
    record_change(transaction, command.region, hlc, (RegisterKind.BUCKET, command.name))
    return Committed(hlc)


def delete_bucket(
    command: DeleteBucket, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Deletes a bucket if it contains no versions and no delete markers.

    Incomplete multipart uploads do not prevent the deletion. They are aborted, and their rows may
    be removed later.
    """
    bucket = find_bucket(transaction, command.name)
    statistics = find_statistics(transaction, command.bucket_id)
    if bucket is None or statistics is None or bucket.bucket_id != command.bucket_id:
        return no_such_bucket()
    if statistics.object_count + statistics.noncurrent_count + statistics.delete_marker_count:
        return Rejected(BucketNotEmpty.code, details={"BucketName": command.name})
    remove_empty_bucket(bucket, transaction, removal)
    if command.region:
        delete_bucket_registers(transaction, command.name)
    record_change(
        transaction, command.region, hlc, (RegisterKind.BUCKET, command.name), is_removed=True
    )
    record_change(
        transaction, command.region, hlc, (RegisterKind.REMOVAL, command.name, bucket.owner_id)
    )
    return Committed(hlc)


def remove_empty_bucket(bucket: BucketInfo, transaction: Transaction, removal: Removal) -> None:
    """Removes the rows of an empty bucket and aborts its incomplete uploads."""
    removal.remove_uploads(bucket_prefix(bucket.bucket_id))
    name = bucket.name.encode()
    transaction.delete(Table.BUCKETS, name)
    transaction.delete(Table.BUCKETS_BY_OWNER, owner_prefix(bucket.owner_id) + name)
    delete_statistics(transaction, bucket.bucket_id)


def document_digest(bucket: BucketInfo, name: str) -> bytes:
    """Returns a digest of one of a bucket's documents, which is empty if the bucket has none."""
    document = bucket.configurations.get(name)
    return b"" if document is None else hashlib.sha256(document).digest()


def put_configuration(
    command: PutBucketConfiguration, hlc: int, transaction: Transaction
) -> Outcome:
    """Sets or deletes a configuration document. As in S3, deleting a missing document succeeds."""
    bucket = find_bucket(transaction, command.bucket_name)
    if bucket is None or bucket.bucket_id != command.bucket_id:
        return no_such_bucket()
    if any(document_digest(bucket, name) != digest for name, digest in command.seen):
        return Conflicted()
    configurations = dict(bucket.configurations)
    configurations.pop(command.configuration, None)
    if command.document is not None:
        configurations[command.configuration] = command.document
    configured = msgspec.structs.replace(bucket, configurations=configurations)
    transaction.put(Table.BUCKETS, command.bucket_name.encode(), BUCKET.encode(configured))
    if command.configuration == QUOTA:
        sync_quota_counters(configured, transaction)
    elif command.configuration == IMPORT:
        sync_import_flag(configured, transaction)
    elif command.configuration == OBJECT_LOCK:
        protect_held_versions(transaction, command.region, bucket.name, hlc)
    register = RegisterKind.DOCUMENT, command.bucket_name, command.configuration
    record_change(transaction, command.region, hlc, register)
    return Committed(hlc)


def transfer_bucket(command: GiveBucket, hlc: int, transaction: Transaction) -> Outcome:
    """Transfers a bucket to another owner."""
    bucket = find_bucket(transaction, command.bucket_name)
    if bucket is None or bucket.bucket_id != command.bucket_id:
        return no_such_bucket()
    configurations = {**bucket.configurations, OWNERSHIP: command.ownership}
    configurations.pop(ACL, None)
    transferred = msgspec.structs.replace(
        bucket, owner_id=command.owner_id, configurations=configurations
    )
    name = command.bucket_name.encode()
    transaction.delete(Table.BUCKETS_BY_OWNER, owner_prefix(bucket.owner_id) + name)
    transaction.put(Table.BUCKETS_BY_OWNER, owner_prefix(transferred.owner_id) + name, b"")
    transaction.put(Table.BUCKETS, name, BUCKET.encode(transferred))
    sync_quota_counters(transferred, transaction)
    return Committed(hlc)


def put_versioning(command: PutBucketVersioning, hlc: int, transaction: Transaction) -> Outcome:
    """Enables or suspends versioning. Existing versions are kept."""
    bucket = find_bucket(transaction, command.bucket_name)
    statistics = find_statistics(transaction, command.bucket_id)
    if bucket is None or statistics is None or bucket.bucket_id != command.bucket_id:
        return no_such_bucket()
    if OBJECT_LOCK in bucket.configurations and command.versioning != VERSIONING_ENABLED:
        return Rejected(
            InvalidBucketState.code,
            "An Object Lock configuration is present on this bucket, so the versioning state "
            "cannot be changed.",
        )
    changed = msgspec.structs.replace(bucket, versioning=command.versioning)
    transaction.put(Table.BUCKETS, command.bucket_name.encode(), BUCKET.encode(changed))
    put_statistics(
        transaction,
        command.bucket_id,
        msgspec.structs.replace(statistics, versioning=command.versioning),
    )
    record_change(transaction, command.region, hlc, (RegisterKind.VERSIONING, command.bucket_name))
    if command.versioning == VERSIONING_ENABLED:
        protect_held_versions(transaction, command.region, bucket.name, hlc)
    return Committed(hlc)
