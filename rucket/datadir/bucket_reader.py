"""Reads the contents of the buckets, for metrics."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.datadir.run_files import bucket_savings_file
from rucket.observe.metrics.bucket_metrics import BucketReading
from rucket.state.compression_totals import compression_totals
from rucket.state.inspection.bucket_usage import REPORTED_BUCKETS_MAX, buckets_by_size

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.index import IndexReader

OTHER_BUCKETS: Final = "(other)"
"""No bucket can have this name."""


def read_buckets(index: Callable[[], IndexReader], directory: DataDirectory) -> list[BucketReading]:
    """Returns a reading for each large bucket, and one for the rest. Reads every bucket row."""
    with index().snapshot() as snapshot:
        buckets = buckets_by_size(snapshot)
        has_savings = bool(compression_totals(snapshot).saved_bytes)
    savings = bucket_savings_file(directory).read()
    readings = [
        BucketReading(
            each.name,
            each.statistics.size_bytes,
            each.statistics.noncurrent_size_bytes,
            each.statistics.object_count,
            savings.get(each.bucket_id) if has_savings else 0,
        )
        for each in buckets
    ]
    if others := readings[REPORTED_BUCKETS_MAX:]:
        readings[REPORTED_BUCKETS_MAX:] = [
            BucketReading(
                OTHER_BUCKETS,
                sum(each.size_bytes for each in others),
                sum(each.noncurrent_bytes for each in others),
                sum(each.object_count for each in others),
                None if has_savings else 0,
            )
        ]
    return readings
