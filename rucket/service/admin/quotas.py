"""Admin operations on bucket quotas. The caller is responsible for authorization."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.quotas import QUOTA_SETTING, quota_of
from rucket.model.records import BucketStatistics
from rucket.ports.index import Table
from rucket.service.admin.settings import change_setting
from rucket.service.commits import committed, new_commit_id
from rucket.service.s3.buckets import existing_bucket
from rucket.state.buckets.account_quotas import owned_buckets
from rucket.state.commands import ClearLeftovers
from rucket.state.quotas import usage_of
from rucket.state.rows import BUCKET, find_statistics

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

BUCKETS_PER_PAGE: Final = 1000
"""How many buckets `list_quotas` examines per page.

The page is empty if none of these buckets has a quota.
"""

_COUNTING_STEPS_MAX: Final = 200
"""The maximum number of commits that `change_quota` makes to count a bucket's existing uploads.

The garbage collection job counts any remaining uploads later.
"""


class QuotaView(msgspec.Struct, frozen=True):
    """The quota and the usage of a bucket.

    Attributes:
        max_bytes, max_objects: The limits. None means that there is no limit.
        used_bytes: The size of all versions, plus `upload_bytes`.
        used_objects: The number of versions and unfinished uploads, excluding delete markers.
        upload_bytes: The size of the parts of unfinished uploads. None if the bucket has no quota,
            because parts are then not counted.
        is_counting: Whether some uploads that predate the quota are still uncounted.
    """

    bucket: str
    max_bytes: int | None
    max_objects: int | None
    used_bytes: int
    used_objects: int
    upload_bytes: int | None
    is_counting: bool


def quota_view(snapshot: Snapshot, bucket: BucketInfo) -> QuotaView:
    """Returns the limits that this cluster enforces for a bucket, and the bucket's usage."""
    statistics = find_statistics(snapshot, bucket.bucket_id) or BucketStatistics()
    quota, usage = statistics.quota, usage_of(statistics)
    if quota is None:
        return QuotaView(bucket.name, None, None, *usage, None, is_counting=False)
    return QuotaView(
        bucket.name,
        quota.max_bytes,
        quota.max_objects,
        *usage,
        quota.upload_bytes,
        is_counting=quota.uncounted_from is not None,
    )


def get_quota(context: ServiceContext, bucket_name: str) -> QuotaView:
    """Returns the quota and the usage of a bucket.

    Raises:
        NoSuchBucket: The bucket does not exist.
    """
    with context.index.snapshot() as snapshot:
        return quota_view(snapshot, existing_bucket(snapshot, bucket_name))


def list_quotas(context: ServiceContext, after: str = "") -> tuple[list[QuotaView], str]:
    """Returns a page of quotas in bucket order, and the marker for the next page.

    The marker is empty on the last page.
    """
    start = after.encode() + b"\0" if after else b""
    with context.index.snapshot() as snapshot:
        rows = snapshot.scan(Table.BUCKETS, start, None, BUCKETS_PER_PAGE)
        buckets = BUCKET.decode_all([value for _, value in rows])
        views = [quota_view(snapshot, bucket) for bucket in buckets if quota_of(bucket)]
    return views, buckets[-1].name if len(rows) == BUCKETS_PER_PAGE else ""


async def change_quota(
    context: ServiceContext, bucket_name: str, changes: Mapping[str, int | None]
) -> QuotaView:
    """Changes the given limits of a bucket, and counts its uploads. See `change_setting`."""
    await change_setting(context, QUOTA_SETTING, bucket_name, changes)
    for _ in range(_COUNTING_STEPS_MAX):
        if not get_quota(context, bucket_name).is_counting:
            break
        committed(await context.commits.commit(ClearLeftovers(new_commit_id(context))))
    return get_quota(context, bucket_name)


async def count_account_uploads(context: ServiceContext, owner_id: str) -> None:
    """Counts the uploads that predate an account's quota, which has just been set."""

    def is_counting(snapshot: Snapshot) -> bool:
        quotas = (statistics.quota for _, statistics in owned_buckets(snapshot, owner_id))
        return any(each is not None and each.uncounted_from is not None for each in quotas)

    for _ in range(_COUNTING_STEPS_MAX):
        if not context.index.read(is_counting):
            return
        committed(await context.commits.commit(ClearLeftovers(new_commit_id(context))))
