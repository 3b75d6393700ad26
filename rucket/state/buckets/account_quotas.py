"""Starts and stops counting the usage of an account, as its quota is set and removed. No I/O.

While an account has a quota, the statistics of each of its buckets name the account, and
`rucket.state.rows.put_statistics` adds every change to the account's usage. The limits are read
from the account's entity.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import QuotaCounters
from rucket.ports.index import Table
from rucket.state.buckets.quota_counters import (
    ROWS_PER_STEP,
    count_uploads,
    schedule_counting,
    sync_quota_counters,
)
from rucket.state.cluster_version import cluster_version
from rucket.state.iam.user_facts import ACCOUNT_QUOTA
from rucket.state.regions.entities import key_of_entity_row, kind_prefix
from rucket.state.replay_versions import TENANT_LIMITS_VERSION
from rucket.state.rows import (
    ACCOUNT_USAGE_PREFIX,
    bucket_prefix,
    find_account_usage,
    find_bucket,
    find_statistics,
    owner_prefix,
    prefix_end,
    put_account_usage,
    put_statistics,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.records import BucketInfo, BucketStatistics
    from rucket.ports.index import Snapshot, Transaction


def owned_buckets(
    snapshot: Snapshot, owner_id: str
) -> Iterator[tuple[BucketInfo, BucketStatistics]]:
    """Yields the buckets of an account, and their statistics."""
    prefix = owner_prefix(owner_id)
    for key, _ in snapshot.scan(Table.BUCKETS_BY_OWNER, prefix, prefix_end(prefix), sys.maxsize):
        bucket = find_bucket(snapshot, key[len(prefix) :].decode())
        if bucket is not None and (statistics := find_statistics(snapshot, bucket.bucket_id)):
            yield bucket, statistics


def sync_account_quota(owner_id: str, transaction: Transaction) -> None:
    """Updates the counters of an account's buckets after a possible change to its quota."""
    has_quota = (
        ACCOUNT_QUOTA.get(transaction, owner_id) is not None
        and cluster_version(transaction) >= TENANT_LIMITS_VERSION
    )
    if has_quota == (find_account_usage(transaction, owner_id) is not None):
        return
    if has_quota:
        _start_counting(owner_id, transaction)
        return
    transaction.delete(Table.META, ACCOUNT_USAGE_PREFIX + owner_id.encode())
    for bucket, _ in owned_buckets(transaction, owner_id):
        sync_quota_counters(bucket, transaction)


def _start_counting(owner_id: str, transaction: Transaction) -> None:
    put_account_usage(transaction, owner_id, 0, 0)
    row_count = 0
    for bucket, statistics in owned_buckets(transaction, owner_id):
        bucket_id = bucket.bucket_id
        is_uncounted = statistics.quota is None and statistics.upload_count > 0
        start = bucket_prefix(bucket_id) if is_uncounted else None
        quota = statistics.quota or QuotaCounters(None, None, 0, start)
        counted = msgspec.structs.replace(statistics, quota=quota, quota_account_id=owner_id)
        put_statistics(transaction, bucket_id, counted)
        if is_uncounted and row_count < ROWS_PER_STEP:
            row_count += count_uploads(bucket_id, transaction)
        elif is_uncounted:
            schedule_counting(bucket_id, transaction)


def accounts_with_quota(snapshot: Snapshot) -> list[str]:
    """Returns the canonical IDs of the accounts that have a quota."""
    prefix = kind_prefix(ACCOUNT_QUOTA.number)
    rows = snapshot.scan(Table.ENTITIES, prefix, prefix_end(prefix), sys.maxsize)
    owner_ids = (key_of_entity_row(key).owner for key, _ in rows)
    return [each for each in owner_ids if ACCOUNT_QUOTA.get(snapshot, each) is not None]
