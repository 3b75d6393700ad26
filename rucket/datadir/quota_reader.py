"""Reads the quotas of all buckets and accounts, and the imports, for metrics."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.model.buckets.quotas import QUOTA, BucketQuota
from rucket.model.objects.imports import IMPORT, is_importing
from rucket.observe.metrics.quota_metrics import QuotaReading
from rucket.state.buckets.account_quotas import accounts_with_quota
from rucket.state.buckets.bucket_scan import buckets_with
from rucket.state.iam.user_facts import ACCOUNT_QUOTA
from rucket.state.quotas import account_usage, usage_of
from rucket.state.rows import find_statistics, find_user_name
from rucket.store.index.sqlite_index import SqliteIndexReader

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, QuotaCounters
    from rucket.ports.index import Snapshot
    from rucket.state.quotas import Usage


class QuotaReader:
    """Reads limits and usage. Uses its own index connection, because it runs on the metrics
    thread.
    """

    def __init__(self, data_dir: str) -> None:
        self._path = DataDirectory(data_dir, OsDisk()).index
        self._index: SqliteIndexReader | None = None

    def __call__(self) -> list[QuotaReading]:
        """Returns every limit that is set. The cost is proportional to the number of buckets."""
        with self._opened().snapshot() as snapshot:
            buckets = buckets_with(snapshot, QUOTA)
            return [reading for bucket in buckets for reading in _readings(snapshot, bucket)]

    def account_quotas(self) -> list[QuotaReading]:
        """Returns every limit of an account."""
        with self._opened().snapshot() as snapshot:
            owner_ids = accounts_with_quota(snapshot)
            return [reading for each in owner_ids for reading in _account_readings(snapshot, each)]

    def importing_buckets(self) -> list[str]:
        """Returns the names of the buckets that an import blocks."""
        with self._opened().snapshot() as snapshot:
            return [each.name for each in buckets_with(snapshot, IMPORT) if is_importing(each)]

    def _opened(self) -> SqliteIndexReader:
        if self._index is None:
            self._index = SqliteIndexReader(self._path)
        return self._index


def _readings(snapshot: Snapshot, bucket: BucketInfo) -> list[QuotaReading]:
    statistics = find_statistics(snapshot, bucket.bucket_id)
    if statistics is None or statistics.quota is None:
        return []
    return _limit_readings(bucket.name, statistics.quota, usage_of(statistics))


def _account_readings(snapshot: Snapshot, owner_id: str) -> list[QuotaReading]:
    name = find_user_name(snapshot, "canonical_id", owner_id) or owner_id
    quota = ACCOUNT_QUOTA.get(snapshot, owner_id) or BucketQuota()
    return _limit_readings(name, quota, account_usage(snapshot, owner_id))


def _limit_readings(
    name: str, quota: QuotaCounters | BucketQuota, usage: Usage
) -> list[QuotaReading]:
    limits = (
        ("bytes", quota.max_bytes, usage.size_bytes),
        ("objects", quota.max_objects, usage.object_count),
    )
    return [
        QuotaReading(name, unit, limit, used) for unit, limit, used in limits if limit is not None
    ]
