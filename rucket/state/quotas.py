"""Measures the usage of a bucket, and decides whether a write fits in the quotas. No I/O.

The usage consists of all versions and all unfinished uploads. An upload counts as one object as
soon as it is created, and its parts count as bytes, so its completion never increases the usage.
Delete markers do not count, so a delete never increases the usage either.

A write is refused only if it increases the size or the object count and leaves that value above its
limit. A bucket that is over its quota therefore still accepts overwrites that do not make it
larger. The same rules apply to an account's quota, which covers all of the account's buckets.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rucket.model.errors import QuotaExceeded
from rucket.model.records import NULL_VERSION
from rucket.ports.index import Table
from rucket.state.buckets.account_quotas import owned_buckets
from rucket.state.iam.user_facts import ACCOUNT_QUOTA
from rucket.state.outcomes import Rejected
from rucket.state.rows import PART, counted_usage, find_account_usage, find_object, part_row_key
from rucket.state.versions.object_versions import VERSIONING_ENABLED, find_version

if TYPE_CHECKING:
    from rucket.model.buckets.quotas import BucketQuota
    from rucket.model.records import BucketStatistics, QuotaCounters
    from rucket.ports.index import Snapshot


class Usage(NamedTuple):
    """An amount of storage, or a change in that amount."""

    size_bytes: int
    object_count: int


def usage_of(statistics: BucketStatistics) -> Usage:
    """Returns the usage of a bucket. Parts are included only while a quota covers the bucket."""
    return Usage(*counted_usage(statistics))


def account_usage(snapshot: Snapshot, owner_id: str) -> Usage:
    """Returns the usage of all buckets of an account, given its root user's canonical ID."""
    counted = find_account_usage(snapshot, owner_id)
    return summed_usage(snapshot, owner_id) if counted is None else Usage(*counted)


def summed_usage(snapshot: Snapshot, owner_id: str) -> Usage:
    """Computes an account's usage from the statistics of its buckets."""
    usages = [usage_of(statistics) for _, statistics in owned_buckets(snapshot, owner_id)]
    return Usage(sum(each.size_bytes for each in usages), sum(each.object_count for each in usages))


def object_growth(
    snapshot: Snapshot, bucket_id: int, key: str, size_bytes: int, statistics: BucketStatistics
) -> Usage:
    """Returns how the bucket's usage would change if a new object version were stored."""
    replaced = None
    if not statistics.versioning:
        replaced = find_object(snapshot, bucket_id, key)
    elif statistics.versioning != VERSIONING_ENABLED:
        null_version = find_version(snapshot, bucket_id, key, NULL_VERSION)
        replaced = None if null_version is None else null_version[0]
    if replaced is None or replaced.is_delete_marker:
        return Usage(size_bytes, 1)
    return Usage(size_bytes - replaced.size_bytes, 0)


def part_growth(snapshot: Snapshot, upload_id: bytes, part_number: int, size_bytes: int) -> Usage:
    """Returns how the bucket's usage would change if a part were stored."""
    replaced = snapshot.get(Table.PARTS, part_row_key(upload_id, part_number))
    return Usage(size_bytes - (0 if replaced is None else PART.decode(replaced).size_bytes), 0)


def quota_refusal(
    snapshot: Snapshot, statistics: BucketStatistics, growth: Usage
) -> Rejected | None:
    """Returns the rejection for a write that exceeds the bucket's or the account's quota."""
    if statistics.quota is None:
        return None
    refusal = _refusal("bucket", statistics.quota, usage_of(statistics), growth)
    owner_id = statistics.quota_account_id
    if refusal is None and owner_id and (quota := ACCOUNT_QUOTA.get(snapshot, owner_id)):
        return _refusal("account", quota, account_usage(snapshot, owner_id), growth)
    return refusal


def _refusal(
    subject: str, quota: QuotaCounters | BucketQuota, usage: Usage, growth: Usage
) -> Rejected | None:
    limits = quota.max_bytes, quota.max_objects
    for unit, limit, used, added in zip(("bytes", "objects"), limits, usage, growth, strict=True):
        if limit is not None and added > 0 and used + added > limit:
            # The writer may be a stranger, who must not learn about the account's other buckets.
            problem = (
                f"The bucket's quota for {unit} is {limit}. Its usage is {used}, and this request "
                f"would add {added}."
                if subject == "bucket"
                else f"This request would exceed the quota for {unit} of the bucket's account."
            )
            return Rejected(
                QuotaExceeded.code,
                f"{problem} Delete objects or old versions, abort unfinished multipart uploads, or "
                "ask an administrator to raise the quota.",
            )
    return None
