"""Metrics for the size of each bucket, with a bound on the number of series."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator


class BucketReading(NamedTuple):
    """The contents of a bucket, or of several buckets. `saved_bytes` is None if it is unknown."""

    name: str
    size_bytes: int
    noncurrent_bytes: int
    object_count: int
    saved_bytes: int | None


class BucketMetrics(Collector):
    """Collects the contents of the buckets on each scrape.

    Args:
        read: Returns a bounded number of readings. Runs on the metrics thread.
    """

    def __init__(self, read: Callable[[], Iterable[BucketReading]]) -> None:
        self._read = read

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yields the sizes, the object counts and the savings, by bucket."""
        families = (
            GaugeMetricFamily(
                "rucket_bucket_size_bytes",
                "Size of the bucket's current objects, before compression and redundancy. The 500 "
                "largest buckets have their own series. All others are added up as `(other)`.",
                labels=["bucket"],
            ),
            GaugeMetricFamily(
                "rucket_bucket_noncurrent_bytes",
                "Size of the bucket's noncurrent versions, before compression and redundancy.",
                labels=["bucket"],
            ),
            GaugeMetricFamily(
                "rucket_bucket_objects", "Current objects in the bucket.", labels=["bucket"]
            ),
            GaugeMetricFamily(
                "rucket_bucket_compression_saved_bytes",
                "Space that compression saves in all versions of the bucket, before redundancy. "
                "The leader measures it in the background. It is absent until it is measured.",
                labels=["bucket"],
            ),
        )
        for name, *values in self._read():
            for family, value in zip(families, values, strict=True):
                if isinstance(value, int):
                    family.add_metric([name], value)
        yield from families
