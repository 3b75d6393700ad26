"""Serves the metrics of all nodes of a machine at one endpoint.

Each series gets an ``instance`` label for its node, which Prometheus stores as
``exported_instance``. The dashboards and alerts treat the machine as one target.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import TYPE_CHECKING, Final, override

from prometheus_client.core import Metric
from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.registry import Collector

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rucket.model.encoding.bind_address import BindAddress

_TIMEOUT_S: Final = 4.0


class MachineMetrics(Collector):
    """Collects the metrics from the private endpoint of each instance that responds."""

    def __init__(self, instances: Mapping[str, BindAddress]) -> None:
        self._instances = instances

    @override
    def collect(self) -> Iterable[Metric]:
        with ThreadPoolExecutor(len(self._instances)) as pool:
            pages = list(pool.map(_fetch, self._instances.values()))
        merged: dict[str, Metric] = {}
        for instance, page in zip(self._instances, pages, strict=True):
            for found in text_string_to_metric_families(page):
                family = merged.setdefault(
                    found.name, Metric(found.name, found.documentation, found.type)
                )
                for sample in found.samples:
                    labels = {**sample.labels, "instance": instance}
                    family.add_sample(sample.name, labels, sample.value)
        return merged.values()


def _fetch(address: BindAddress) -> str:
    """Returns the metrics of a node, or nothing if it is down. The other nodes report that."""
    try:
        with closing(HTTPConnection(address.host, address.port, _TIMEOUT_S)) as connection:
            connection.request("GET", "/metrics")
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else ""  # noqa: PLR2004 -- OK
    except OSError, HTTPException:
        return ""
