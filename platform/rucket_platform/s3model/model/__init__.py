"""A model of one S3 bucket. It does no I/O, and shares no code with Rucket's server.

Each operation is a function of the bucket's state and of one request with its response. The
function lists the reasons to refuse the request, compares the response, and updates the state.
If the store accepts a write that it should have refused, the state follows the store, so that one
fault causes one difference. If a write has several allowed results, the model keeps a state for
each result until a response rules it out.
"""

from __future__ import annotations

from dataclasses import fields
from typing import TYPE_CHECKING, NamedTuple

from rucket_platform.s3model.model import (
    access,
    acls,
    buckets,
    listings,
    locks,
    protections,
    reads,
    refusals,
    settings,
    uploads,
    writes,
)
from rucket_platform.s3model.model.exchange import Exchange, UnknownState

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket_platform.s3model.model.state import Bucket

_ALTERNATIVES_MAX = 16
OPERATIONS: dict[str, Callable[[Bucket, Exchange], None]] = {
    "PutObject": writes.put_object,
    "CopyObject": writes.copy_object,
    "DeleteObject": writes.delete_object,
    "DeleteObjects": writes.delete_objects,
    "PutObjectTagging": writes.set_tags,
    "DeleteObjectTagging": writes.set_tags,
    "GetObject": reads.get_object,
    "HeadObject": reads.get_object,
    "GetObjectAttributes": reads.get_attributes,
    "GetObjectTagging": reads.get_tags,
    "ListObjects": listings.list_objects,
    "ListObjectsV2": listings.list_objects,
    "ListObjectVersions": listings.list_versions,
    "ListMultipartUploads": listings.list_uploads,
    "CreateMultipartUpload": uploads.create_upload,
    "UploadPart": uploads.upload_part,
    "UploadPartCopy": uploads.copy_part,
    "ListParts": uploads.list_parts,
    "CompleteMultipartUpload": uploads.complete_upload,
    "AbortMultipartUpload": uploads.abort_upload,
    "CreateBucket": buckets.create_bucket,
    "HeadBucket": buckets.head_bucket,
    "DeleteBucket": buckets.delete_bucket,
    "ListBuckets": buckets.list_buckets,
    "GetBucketVersioning": buckets.get_versioning,
    "PutBucketVersioning": buckets.put_versioning,
    "GetObjectAcl": acls.get_object_acl,
    "PutObjectAcl": acls.put_object_acl,
    "GetBucketAcl": acls.get_bucket_acl,
    "PutBucketAcl": acls.put_bucket_acl,
    "GetObjectRetention": locks.get_retention,
    "PutObjectRetention": locks.put_retention,
    "GetObjectLegalHold": locks.get_hold,
    "PutObjectLegalHold": locks.put_hold,
    "GetObjectLockConfiguration": locks.get_configuration,
    "PutObjectLockConfiguration": locks.put_configuration,
    "GetBucketPolicyStatus": settings.get_policy_status,
    "OptionsObject": lambda _bucket, _exchange: None,  # A preflight has only CORS headers.
    **{
        f"{verb}{name}": read if verb == "Get" else change
        for name, read, change in (
            ("BucketPolicy", settings.get_policy, settings.set_policy),
            ("PublicAccessBlock", settings.get_blocks, settings.set_blocks),
            ("BucketOwnershipControls", settings.get_ownership, settings.set_ownership),
            ("BucketEncryption", settings.get_encryption, settings.set_encryption),
            ("BucketCors", settings.get_cors, settings.set_cors),
        )
        for verb in ("Get", "Put", "Delete")
    },
}


def apply(bucket: Bucket, exchange: Exchange) -> None:
    """Record the response's differences in `exchange`, and update the bucket.

    Raises:
        UnknownState: The model cannot tell what the store now contains.
    """
    if not bucket.alternatives:
        _apply(bucket, exchange)
        return
    states, bucket.alternatives = [bucket, *bucket.alternatives], []
    trials = [Exchange(exchange.call, exchange.response) for _ in states]
    ranks = list(map(_try, states, trials, strict=False))
    best = min(ranks)
    vars(exchange).update(vars(trials[ranks.index(best)]))
    kept = [state for state, rank in zip(states, ranks, strict=True) if rank == best]
    first, *rest = (one for state in kept for one in (state, *state.alternatives))
    if best.is_unknown or len(rest) > _ALTERNATIVES_MAX:
        raise UnknownState
    for state in kept:
        state.alternatives = []
    for one in fields(bucket):
        setattr(bucket, one.name, getattr(first, one.name))
    bucket.alternatives = rest


class _Rank(NamedTuple):
    """How badly a response fits a state."""

    difference_count: int
    is_unknown: bool


def _try(bucket: Bucket, exchange: Exchange) -> _Rank:
    try:
        _apply(bucket, exchange)
    except UnknownState:
        return _Rank(len(exchange.differences), is_unknown=True)
    return _Rank(len(exchange.differences), is_unknown=False)


def _apply(bucket: Bucket, exchange: Exchange) -> None:
    bucket = bucket.named(exchange.given)
    access.check(bucket, exchange)
    if bucket.exists and bucket.is_protected:
        operation = OPERATIONS.get(exchange.call.operation, refusals.other_operation)
        protections.apply(bucket, exchange, operation)
    elif bucket.exists or exchange.call.operation == "ListBuckets":
        OPERATIONS[exchange.call.operation](bucket, exchange)
    else:
        buckets.use_missing_bucket(exchange)
