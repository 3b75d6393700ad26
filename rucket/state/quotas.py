"""Measures the usage of a bucket, and decides whether a write fits in the bucket's quota. No I/O.

The usage consists of all versions and all unfinished uploads. An upload counts as one object as
soon as it is created, and its parts count as bytes, so its completion never increases the usage.
Delete markers do not count, so a delete never increases the usage either.

A write is refused only if it increases the size or the object count and leaves that value above its
limit. A bucket that is over its quota therefore still accepts overwrites that do not make it
larger.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rucket.model.errors import QuotaExceeded
from rucket.model.records import NULL_VERSION
from rucket.ports.index import Table
from rucket.state.outcomes import Rejected
from rucket.state.rows import PART, find_object, part_row_key
from rucket.state.versions.object_versions import VERSIONING_ENABLED, find_version

if TYPE_CHECKING:
    from rucket.model.records import BucketStatistics
    from rucket.ports.index import Snapshot


class Usage(NamedTuple):
    """An amount of storage, or a change in that amount."""

    size_bytes: int
    object_count: int


def usage_of(statistics: BucketStatistics) -> Usage:
    """Returns the usage of a bucket. Parts are included only if the bucket has a quota."""
    upload_bytes = 0 if statistics.quota is None else statistics.quota.upload_bytes
    return Usage(
        statistics.size_bytes + statistics.noncurrent_size_bytes + upload_bytes,
        statistics.object_count + statistics.noncurrent_count + statistics.upload_count,
    )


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


def quota_refusal(statistics: BucketStatistics, growth: Usage) -> Rejected | None:
    """Returns the rejection for a write that does not fit in the quota, or None if it fits."""
    quota = statistics.quota
    if quota is None:
        return None
    limits = quota.max_bytes, quota.max_objects
    for unit, limit, used, added in zip(
        ("bytes", "objects"), limits, usage_of(statistics), growth, strict=True
    ):
        if limit is not None and added > 0 and used + added > limit:
            return Rejected(
                QuotaExceeded.code,
                f"The bucket's quota for {unit} is {limit}. Its usage is {used}, and this request "
                f"would add {added}. Delete objects or old versions, abort unfinished multipart "
                "uploads, or ask an administrator to raise the quota.",
            )
    return None
