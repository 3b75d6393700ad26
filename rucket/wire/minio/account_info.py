"""Serves ``account_info``, which describes the requester's own policies and buckets."""

from __future__ import annotations

import json
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import OBJECT_LOCK, bucket_tagging, find_configuration
from rucket.model.buckets.quotas import QUOTA, BucketQuota
from rucket.model.buckets.replication import REPLICATION
from rucket.model.errors import InvalidArgument, OperationNotImplemented
from rucket.model.hlc import physical_ms_of
from rucket.model.records import BucketStatistics
from rucket.service.authorization.visible_buckets import has_own_access, is_visible
from rucket.service.s3.buckets import list_buckets
from rucket.state.rows import find_statistics
from rucket.state.versions.object_versions import VERSIONING_ENABLED
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.minio.call import LIST_ITEMS_MAX, Route
from rucket.wire.minio.policies import to_minio_policy
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.wire.minio.call import AdminCall

_ERASURE_BACKEND: Final = 2
_HAS_TAGS: Final = {"XMLName": {"Space": "", "Local": "Tagging"}, "TagSet": {}}
"""MinIO's response shows only that a bucket has tags, and not what they are."""


async def _account_info(call: AdminCall) -> object:
    if call.request.query.get("prefix-usage") == "true":
        raise OperationNotImplemented(
            "Rucket does not report the usage of prefixes in the account information. Use `mc du`."
        )
    page = await list_buckets(
        call.context,
        call.requester,
        prefix="",
        region="",
        after="",
        limit=LIST_ITEMS_MAX,
        is_visible=lambda bucket: any(_access(call, bucket).values()),
    )
    if page.next_after is not None:
        raise InvalidArgument(f"There are more than {LIST_ITEMS_MAX} buckets. Use ListBuckets.")
    buckets = []
    for bucket in page.buckets:
        buckets.append(_describe(call, bucket))
        await call.context.tasks.sleep(0)
    return {
        "AccountName": _account_name(call),
        "Server": {"Type": _ERASURE_BACKEND},
        "Policy": {"Version": "2012-10-17", "Statement": await _statements(call)},
        "Buckets": buckets or None,
    }


def _account_name(call: AdminCall) -> str:
    """Returns the user's name. MinIO's name for the root user is its access key."""
    requester, root = call.requester, call.context.settings.users[0]
    is_root = requester.identity is None and requester.canonical_id == root.canonical_id
    return root.access_key_id if is_root else requester.name


async def _statements(call: AdminCall) -> list[object]:
    """Merges the requester's policies. Restricted credentials see only their own restriction."""
    requester = call.requester
    if requester.limits:
        policies = requester.limits[-1]
    elif requester.identity is not None:
        policies = requester.identity.policies
    else:
        admin = [{"Effect": "Allow", "Action": ["admin:*"]}] if requester.is_root else []
        return [*admin, {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}]
    statements: list[object] = []
    for policy in policies:
        found = json.loads(await to_minio_policy(call, policy.document)).get("Statement", [])
        statements += found if isinstance(found, list) else [found]
    return statements


def _allows(call: AdminCall, bucket: BucketInfo, action: str, key: str | None = None) -> bool:
    # The query of this request must not satisfy conditions that are meant for a listing.
    absent = dict.fromkeys(("s3:prefix", "s3:delimiter", "s3:max-keys"))
    return has_own_access(access_of(call.request, action, key=key).with_values(absent), bucket)


def _access(call: AdminCall, bucket: BucketInfo) -> dict[str, bool]:
    return {
        "read": is_visible(access_of(call.request, "s3:ListBucket"), bucket),
        "write": _allows(call, bucket, "s3:PutObject", ""),
    }


def _describe(call: AdminCall, bucket: BucketInfo) -> dict[str, object]:
    """Describes a bucket. Fields that the requester may not read have empty values."""
    allows, documents = partial(_allows, call, bucket), bucket.configurations
    counts = BucketStatistics()
    quota: dict[str, object] = {"quota": 0, "size": 0, "rate": 0, "requests": 0}
    if allows("s3:ListBucket"):
        with call.context.index.snapshot() as snapshot:
            counts = find_statistics(snapshot, bucket.bucket_id) or counts
    size_bytes = counts.size_bytes
    if allows("s3:ListBucketVersions"):
        size_bytes += counts.noncurrent_size_bytes
        limits = find_configuration(bucket, QUOTA, BucketQuota)
        if limits is not None and limits.max_bytes is not None:
            quota |= {"quota": limits.max_bytes, "size": limits.max_bytes, "quotatype": "hard"}
    versioning = bucket.versioning if allows("s3:GetBucketVersioning") else ""
    return {
        "name": bucket.name,
        "created": format_iso8601(physical_ms_of(bucket.created_hlc)),
        "size": size_bytes,
        "objects": counts.object_count,
        "objectHistogram": None,
        "objectsVersionsHistogram": None,
        "prefixUsage": None,
        "access": _access(call, bucket),
        "details": {
            "versioning": versioning == VERSIONING_ENABLED,
            "versioningSuspended": versioning not in ("", VERSIONING_ENABLED),
            "locking": OBJECT_LOCK in documents and allows("s3:GetBucketObjectLockConfiguration"),
            "replication": REPLICATION in documents and allows("s3:GetReplicationConfiguration"),
            "tags": _HAS_TAGS
            if bucket_tagging(bucket).tag_set.tag and allows("s3:GetBucketTagging")
            else None,
            "quota": quota,
        },
    }


ROUTES: Final = {"GET accountinfo": Route(_account_info, is_for_any_account=True)}
