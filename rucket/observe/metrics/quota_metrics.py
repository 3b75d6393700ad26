"""Metrics for the quotas of buckets and accounts."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator


class QuotaReading(NamedTuple):
    """A single quota limit on a bucket or an account. `unit` is ``bytes`` or ``objects``."""

    name: str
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
        yield from _filled(families, self._read())


class AccountQuotaMetrics(Collector):
    """Like `QuotaMetrics`, for accounts. An account has the name or the ID of its root user."""

    def __init__(self, read: Callable[[], Iterable[QuotaReading]]) -> None:
        self._read = read

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yields the limits and the usage, by account."""
        families = {
            ("limit", "bytes"): GaugeMetricFamily(
                "rucket_account_quota_limit_bytes",
                "Size quota for all buckets of the account, in bytes.",
                labels=["account"],
            ),
            ("used", "bytes"): GaugeMetricFamily(
                "rucket_account_quota_used_bytes",
                "Bytes that count toward the account's size quota.",
                labels=["account"],
            ),
            ("limit", "objects"): GaugeMetricFamily(
                "rucket_account_quota_limit_objects",
                "Maximum number of objects that the account's quota allows.",
                labels=["account"],
            ),
            ("used", "objects"): GaugeMetricFamily(
                "rucket_account_quota_used_objects",
                "Objects that count toward the account's object quota.",
                labels=["account"],
            ),
        }
        yield from _filled(families, self._read())


def _filled(
    families: dict[tuple[str, str], GaugeMetricFamily], readings: Iterable[QuotaReading]
) -> Iterable[GaugeMetricFamily]:
    for reading in readings:
        families["limit", reading.unit].add_metric([reading.name], reading.limit)
        families["used", reading.unit].add_metric([reading.name], reading.used)
    return families.values()
