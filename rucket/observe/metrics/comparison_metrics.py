"""Metrics for the comparison of regions (`rucket.jobs.regions.comparison`)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.observe.metrics.metric_factory import counter, gauge

if TYPE_CHECKING:
    from collections.abc import Mapping

_RESULTS: Final = ("equal", "different", "undecided", "unknown", "running")


class ComparisonMetrics:
    """The time and result of the last comparison with each peer region."""

    def __init__(self) -> None:
        self._result = gauge(
            "rucket_region_comparison_result",
            "Result of the last comparison with the peer region. The series for that result has "
            "the value 1.",
            "region",
            "result",
        )
        self._timestamp = gauge(
            "rucket_region_comparison_timestamp_seconds",
            "Unix time of the last complete comparison with the peer region, or 0 if there is no "
            "valid result.",
            "region",
        )
        self._differences = gauge(
            "rucket_region_comparison_differences",
            "Differences that remained after the last comparison with the peer region. The kind is "
            "`unrepaired` or `undecided`.",
            "region",
            "kind",
        )
        self._repaired = counter(
            "rucket_region_comparison_repaired_total",
            "Differences from the peer region that this region has repaired.",
            "region",
        )

    def compared(
        self, region: str, result: str, compared_ms: int | None, differences: Mapping[str, int]
    ) -> None:
        """Sets the result of the last comparison."""
        for each in _RESULTS:
            self._result.labels(region, each).set(each == result)
        self._timestamp.labels(region).set((compared_ms or 0) / 1000)
        for kind, count in differences.items():
            self._differences.labels(region, kind).set(count)

    def repaired(self, region: str, count: int) -> None:
        """Records the repairs of a pass."""
        self._repaired.labels(region).inc(count)
