"""Metrics for object data that a region has lost (`rucket.jobs.regions.refetch`)."""

from __future__ import annotations

from rucket.observe.metrics.metric_factory import counter, gauge


class RefetchMetrics:
    """The lost versions of each region, and the versions that this region has refetched."""

    def __init__(self) -> None:
        self._lost = gauge(
            "rucket_region_lost_versions",
            "Versions whose data the region has lost and has not yet fetched from another region. "
            "The count stops at 1000.",
            "region",
        )
        self._refetched = counter(
            "rucket_region_refetched_versions_total",
            "Versions whose lost data this region has fetched from another region.",
        )

    def has_lost(self, region: str, version_count: int) -> None:
        """Sets the number of lost versions in this region or in a peer."""
        self._lost.labels(region).set(version_count)

    def refetched(self) -> None:
        """Records a version that is readable again."""
        self._refetched.inc()
