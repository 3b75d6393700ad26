"""Metrics for the grants in bucket policies and trust policies."""

from __future__ import annotations

from typing import TYPE_CHECKING

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator


class GrantMetrics(Collector):
    """Reports the grants that name nobody.

    Args:
        read: Returns the resource and the principal of each grant. Runs on the metrics thread.
    """

    def __init__(self, read: Callable[[], Iterable[tuple[str, str]]]) -> None:
        self._read = read

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yields one series for each grant."""
        family = GaugeMetricFamily(
            "rucket_grant_names_nobody",
            "1 for each user or role that the policy of a bucket or role allows, but that did not "
            "exist when the grant was bound to an ID. At most 1,000 grants are listed.",
            labels=["resource", "principal"],
        )
        for resource, principal in self._read():
            family.add_metric([resource, principal], 1)
        yield family
