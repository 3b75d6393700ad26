"""Metrics for bucket quotas."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator


class QuotaReading(NamedTuple):
    """A single quota limit on a bucket. `unit` is ``bytes`` or ``objects``."""

    bucket: str
    unit: str
    limit: int
    used: int


class QuotaMetrics(Collector):
    """Collects every limit that is set, and the corresponding usage, on each scrape.

    Args:
        read: Returns the limits. Runs on the metrics thread.
    """

    def __init__(self, read: Callable[[], Iterable[QuotaReading]]) -> None:
        self._read = read

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yields the limits and the usage, by bucket."""
        families = {
            ("limit", "bytes"): GaugeMetricFamily(
                "rucket_bucket_quota_limit_bytes",
                "Size quota of the bucket, in bytes.",
                labels=["bucket"],
            ),
            ("used", "bytes"): GaugeMetricFamily(
                "rucket_bucket_quota_used_bytes",
                "Bytes that count toward the bucket's size quota, including old versions and "
                "unfinished uploads.",
                labels=["bucket"],
            ),
            ("limit", "objects"): GaugeMetricFamily(
                "rucket_bucket_quota_limit_objects",
                "Maximum number of objects that the bucket's quota allows.",
                labels=["bucket"],
            ),
            ("used", "objects"): GaugeMetricFamily(
                "rucket_bucket_quota_used_objects",
                "Objects that count toward the bucket's object quota, including old versions and "
                "unfinished uploads.",
                labels=["bucket"],
            ),
        }
        for reading in self._read():
            families["limit", reading.unit].add_metric([reading.bucket], reading.limit)
            families["used", reading.unit].add_metric([reading.bucket], reading.used)
        yield from families.values()
