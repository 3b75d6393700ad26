"""Maintains `BucketStatistics.quota`: a bucket's limits and the size of its incomplete uploads.

The limits are copied from the bucket's quota document, which saves a row lookup on every write.
Parts are counted only while a bucket or its account has a quota. When a quota is first set, the
existing uploads are counted in key order. If one command cannot count them all, a row in LEFTOVERS
schedules the remainder for `ClearLeftovers`. This module performs no I/O.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.quotas import QUOTA, BucketQuota, quota_of
from rucket.model.records import QuotaCounters
from rucket.ports.index import Table
from rucket.state.buckets.bucket_scan import buckets_with
from rucket.state.cluster_version import cluster_version
from rucket.state.replay_versions import QUOTAS_VERSION
from rucket.state.rows import (
    PART,
    bucket_prefix,
    deferred_rows_key,
    delete_statistics,
    find_account_usage,
    find_statistics,
    key_of_upload_row,
    parts_range,
    prefix_end,
    put_statistics,
)

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, BucketStatistics
    from rucket.ports.index import Snapshot, Transaction


ROWS_PER_STEP: Final = 2000
"""A command stops counting uploads once it has read this many rows.

An upload is always counted as a whole. This limit is part of the state machine, so it must be the
same on all nodes.
"""

_ROWS_PER_SCAN: Final = 1000


def sync_quota_counters(bucket: BucketInfo, transaction: Transaction) -> None:
    """Updates a bucket's counters after its owner, quota or account quota may have changed."""
    statistics = find_statistics(transaction, bucket.bucket_id)
    if statistics is None:
        return
    configured, old = quota_of(bucket), statistics.quota
    account_id = _quota_account_id(transaction, bucket)
    if account_id and configured is None:
        configured = BucketQuota()
    if statistics.quota_account_id not in {"", account_id}:
        delete_statistics(transaction, bucket.bucket_id)  # This updates the former account's usage.
    statistics = msgspec.structs.replace(statistics, quota_account_id=account_id)
    if configured is None:
        if old is not None:
            _store(transaction, bucket.bucket_id, statistics, None)
    elif old is not None:
        new = QuotaCounters(
            configured.max_bytes, configured.max_objects, old.upload_bytes, old.uncounted_from
        )
        _store(transaction, bucket.bucket_id, statistics, new)
    elif cluster_version(transaction) >= QUOTAS_VERSION:
        start = bucket_prefix(bucket.bucket_id)
        new = QuotaCounters(configured.max_bytes, configured.max_objects, 0, start)
        _store(transaction, bucket.bucket_id, statistics, new)
        count_uploads(bucket.bucket_id, transaction)


def _quota_account_id(snapshot: Snapshot, bucket: BucketInfo) -> str:
    return "" if find_account_usage(snapshot, bucket.owner_id) is None else bucket.owner_id


def sync_all_quota_counters(transaction: Transaction) -> None:
    """Activates the quotas that other regions sent before this cluster supported quotas."""
    for bucket in buckets_with(transaction, QUOTA):
        sync_quota_counters(bucket, transaction)


def count_uploads(bucket_id: int, transaction: Transaction) -> int:
    """Counts the parts in the next batch of uncounted uploads. Returns the number of rows read."""
    statistics = find_statistics(transaction, bucket_id)
    if statistics is None or statistics.quota is None:
        return 0  # The bucket or its quota was deleted in the meantime.
    quota, prefix = statistics.quota, bucket_prefix(bucket_id)
    position, upload_bytes, row_count = quota.uncounted_from, quota.upload_bytes, 0
    while position is not None and row_count < ROWS_PER_STEP:
        uploads = transaction.scan(Table.UPLOADS, position, prefix_end(prefix), 1)
        position = None
        for row_key, _ in uploads:
            sizes = part_sizes(transaction, key_of_upload_row(row_key)[1])
            upload_bytes += sum(sizes)
            row_count += 1 + len(sizes)
            position = row_key + b"\0"
    counted = msgspec.structs.replace(quota, upload_bytes=upload_bytes, uncounted_from=position)
    _store(transaction, bucket_id, statistics, counted)
    if position is not None:
        schedule_counting(bucket_id, transaction)
    return row_count


def schedule_counting(bucket_id: int, transaction: Transaction) -> None:
    """Leaves a bucket's uncounted uploads to `ClearLeftovers`."""
    key = deferred_rows_key(Table.BUCKET_STATISTICS, bucket_prefix(bucket_id))
    transaction.put(Table.LEFTOVERS, key, b"")


def is_counted(quota: QuotaCounters, upload_key: bytes) -> bool:
    """Returns whether `upload_bytes` includes the upload that has this key in UPLOADS."""
    return quota.uncounted_from is None or upload_key < quota.uncounted_from


def with_upload_bytes(
    statistics: BucketStatistics, upload_key: bytes, added_bytes: int
) -> BucketStatistics:
    """Returns the counters after the size of an upload has changed by `added_bytes`."""
    quota = statistics.quota
    if quota is None or not is_counted(quota, upload_key):
        return statistics
    changed = msgspec.structs.replace(quota, upload_bytes=quota.upload_bytes + added_bytes)
    return msgspec.structs.replace(statistics, quota=changed)


def part_sizes(snapshot: Snapshot, upload_id: bytes) -> list[int]:
    """Returns the sizes of all parts of an upload."""
    sizes: list[int] = []
    position, stop = parts_range(upload_id)
    while True:
        rows = snapshot.scan(Table.PARTS, position, stop, _ROWS_PER_SCAN)
        sizes += [PART.decode(value).size_bytes for _, value in rows]
        if len(rows) < _ROWS_PER_SCAN:
            return sizes
        position = rows[-1][0] + b"\0"


def quota_problems(snapshot: Snapshot, bucket: BucketInfo) -> list[str]:
    """Returns the inconsistencies between a bucket's quota document and its counters."""
    statistics = find_statistics(snapshot, bucket.bucket_id)
    if statistics is None:
        return []
    configured = quota_of(bucket) if cluster_version(snapshot) >= QUOTAS_VERSION else None
    if statistics.quota_account_id != _quota_account_id(snapshot, bucket):
        return ["the bucket's counters do not match its account's quota. Clear it and set it again"]
    if statistics.quota_account_id and configured is None:
        configured = BucketQuota()
    expected, enforced = (
        None if each is None else (each.max_bytes, each.max_objects)
        for each in (configured, statistics.quota)
    )
    if expected == enforced:
        return []
    return [
        (
            f"the bucket's configured quota (bytes, objects) is {expected}, but the enforced quota "
            f"is {enforced}. Set the quota again with `rucket admin quota set`"
        )
    ]


def _store(
    transaction: Transaction,
    bucket_id: int,
    statistics: BucketStatistics,
    quota: QuotaCounters | None,
) -> None:
    put_statistics(transaction, bucket_id, msgspec.structs.replace(statistics, quota=quota))
