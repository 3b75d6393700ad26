"""Metrics for IAM roles."""

from __future__ import annotations

from typing import TYPE_CHECKING

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator


class RoleMetrics(Collector):
    """Reports the roles that trust any repository.

    Args:
        read: Returns the ARNs of those roles. Runs on the metrics thread.
    """

    def __init__(self, read: Callable[[], Iterable[str]]) -> None:
        self._read = read

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yields one series for each role."""
        family = GaugeMetricFamily(
            "rucket_role_trusts_any_repository",
            "1 for each IAM role that trusts GitHub Actions or GitLab.com without naming the "
            "repository's owner.",
            labels=["arn"],
        )
        for arn in self._read():
            family.add_metric([arn], 1)
        yield family
