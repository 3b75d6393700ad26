"""Reads the quotas and the imports of all buckets, for metrics."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.model.buckets.quotas import QUOTA
from rucket.model.objects.imports import IMPORT, is_importing
from rucket.observe.metrics.quota_metrics import QuotaReading
from rucket.state.buckets.bucket_scan import buckets_with
from rucket.state.quotas import usage_of
from rucket.state.rows import find_statistics
from rucket.store.index.sqlite_index import SqliteIndexReader

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot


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
    quota, usage = statistics.quota, usage_of(statistics)
    limits = (
        ("bytes", quota.max_bytes, usage.size_bytes),
        ("objects", quota.max_objects, usage.object_count),
    )
    return [
        QuotaReading(bucket.name, unit, limit, used)
        for unit, limit, used in limits
        if limit is not None
    ]
