"""The metric for buckets that an object import blocks."""

from __future__ import annotations

from typing import TYPE_CHECKING

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator


class ImportMetrics(Collector):
    """Collects the running imports on each scrape.

    Args:
        read: Returns the names of their buckets. Runs on the metrics thread.
    """

    def __init__(self, read: Callable[[], Iterable[str]]) -> None:
        self._read = read

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yields a series for each blocked bucket."""
        family = GaugeMetricFamily(
            "rucket_bucket_import_running",
            "1 for each bucket that refuses writes because an object import has not ended.",
            labels=["bucket"],
        )
        for bucket in self._read():
            family.add_metric([bucket], 1)
        yield family
