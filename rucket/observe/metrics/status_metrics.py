"""Metrics that let Prometheus judge a node as the built-in list of problems does."""

from __future__ import annotations

from typing import TYPE_CHECKING

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping


class StatusMetrics(Collector):
    """Collects the maintenance windows and the problems with settings on each scrape.

    Args:
        in_maintenance: returns for each node of the cluster whether it is in a maintenance window.
        count_settings: returns the number of this node's problems with its settings.
    """

    def __init__(
        self, in_maintenance: Callable[[], Mapping[str, bool]], count_settings: Callable[[], int]
    ) -> None:
        self._in_maintenance = in_maintenance
        self._count_settings = count_settings

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yields both metrics."""
        windows = GaugeMetricFamily(
            "rucket_cluster_node_in_maintenance",
            "1 if the node is in a maintenance window, otherwise 0.",
            labels=["node"],
        )
        for node, is_in_maintenance in self._in_maintenance().items():
            windows.add_metric([node], is_in_maintenance)
        yield windows
        yield GaugeMetricFamily(
            "rucket_settings_not_in_force",
            "Shared settings of this node that differ from the values that the store uses.",
            value=self._count_settings(),
        )
