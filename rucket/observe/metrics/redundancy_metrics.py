"""The metric for a single server whose operator may expect it to survive a disk failure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

if TYPE_CHECKING:
    from collections.abc import Iterator


class RedundancyMetrics(Collector):
    """Reports the number of unprotected devices, which depends only on the settings."""

    def __init__(self, unprotected_count: int) -> None:
        self._unprotected_count = unprotected_count

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yields the number of devices."""
        yield GaugeMetricFamily(
            "rucket_storage_unprotected_devices",
            "Devices that a single server uses without redundancy. The value is 0 unless "
            "storage.warn_without_redundancy is set.",
            self._unprotected_count,
        )
