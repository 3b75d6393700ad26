"""Counters of stored objects and bytes, for metrics."""

from __future__ import annotations

from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.model.records import BucketStatistics
from rucket.observe.metrics.server_metrics import StoredCounts
from rucket.ports.index import Table
from rucket.state.compression_totals import compression_totals
from rucket.state.rows import STATISTICS, TRANSFERS_ID, bucket_prefix
from rucket.store.index.sqlite_index import SqliteIndexReader

_ROWS_PER_SCAN = 1000


class UsageCounter:
    """Counts stored objects and bytes. Uses its own index connection, because it runs on the
    metrics thread.
    """

    def __init__(self, data_dir: str) -> None:
        self._path = DataDirectory(data_dir, OsDisk()).index
        self._index: SqliteIndexReader | None = None

    def __call__(self) -> StoredCounts:
        """Returns the totals. The cost is proportional to the number of buckets."""
        if self._index is None:
            self._index = SqliteIndexReader(self._path)
        totals = BucketStatistics()
        bucket_count = 0
        start = b""
        while True:
            with self._index.snapshot() as snapshot:
                rows = snapshot.scan(Table.BUCKET_STATISTICS, start, None, _ROWS_PER_SCAN)
            for key, value in rows:
                if key == bucket_prefix(TRANSFERS_ID):
                    continue
                bucket_count += 1
                bucket = STATISTICS.decode(value)
                totals = BucketStatistics(
                    totals.object_count + bucket.object_count,
                    totals.size_bytes + bucket.size_bytes,
                    totals.upload_count + bucket.upload_count,
                    noncurrent_size_bytes=totals.noncurrent_size_bytes
                    + bucket.noncurrent_size_bytes,
                )
            if len(rows) < _ROWS_PER_SCAN:
                return StoredCounts(
                    bucket_count,
                    totals.object_count,
                    totals.size_bytes,
                    totals.upload_count,
                    totals.noncurrent_size_bytes,
                    self._index.read(compression_totals).saved_bytes,
                )
            start = rows[-1][0] + b"\0"
