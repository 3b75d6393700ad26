"""Metrics for multi-region and bucket replication, reported by the maintenance process."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from rucket.observe.metrics.metric_factory import counter, gauge

if TYPE_CHECKING:
    from rucket.model.messages.backlog_messages import BacklogReport

LOCAL: Final = "local"
"""The target label for the local server."""

_BUCKET_LAG_S_MIN: Final = 5.0
_STATES: Final = ("following", "filling", "waiting", "unreachable", "refused")


class RegionMetrics:
    """Metrics for the replication streams to other regions (`rucket.jobs.regions.replication`)."""

    def __init__(self) -> None:
        self._sent = counter(
            "rucket_replication_sent_total", "Changes accepted by the peer region.", "region"
        )
        self._records = gauge(
            "rucket_replication_backlog_records",
            "Log records not yet replicated to the peer region.",
            "region",
        )
        self._lag = gauge(
            "rucket_replication_lag_seconds",
            "Age of the oldest change not yet replicated to the peer region.",
            "region",
        )
        self._pending = gauge(
            "rucket_replication_pending_versions",
            "Object versions that could not be delivered to the peer region and are being retried. "
            "At most 10,000 are counted.",
            "region",
        )
        self._state = gauge(
            "rucket_replication_state",
            "State of replication to the peer region. The series for the current state has the "
            "value 1.",
            "region",
            "state",
        )
        self._ahead = gauge(
            "rucket_hlc_ahead_seconds",
            "How far this region's clock is ahead of the peer region's clock, in seconds.",
            "region",
        )
        self._root_key = gauge(
            "rucket_region_root_key_differs",
            "1 if the peer region reported a different root key in its last handshake.",
            "region",
        )
        self._outdated = gauge(
            "rucket_region_outdated",
            "1 if the peer region is refused, because its cluster version is too old.",
            "region",
        )
        self._waits = counter(
            "rucket_hlc_waits_total",
            "Number of times that replication waited for the peer region's clock to catch up.",
            "region",
        )

    def sent(self, region: str, change_count: int) -> None:
        """Records changes that the region has accepted."""
        self._sent.labels(region).inc(change_count)

    def is_behind_by(self, region: str, record_count: int, lag_s: float) -> None:
        """Sets the number of unsent log records and the age of the oldest unsent record."""
        self._records.labels(region).set(record_count)
        self._lag.labels(region).set(lag_s)
        self._pending.labels(region)  # The series exists before any version is pending.

    def has_pending(self, region: str, version_count: int) -> None:
        """Sets the number of versions that the stream has passed without delivering them."""
        self._pending.labels(region).set(version_count)

    def clock_differs(self, region: str, ahead_ms: int) -> None:
        """Sets how far the local clock is ahead of the region's clock. Negative means behind."""
        self._ahead.labels(region).set(ahead_ms / 1000)

    def compared_root_keys(self, region: str, *, differ: bool) -> None:
        """Sets whether the region has a different root key."""
        self._root_key.labels(region).set(differ)

    def checked_version(self, region: str, *, is_outdated: bool) -> None:
        """Sets whether the region's cluster version is too old."""
        self._outdated.labels(region).set(is_outdated)

    def is_in(self, region: str, state: str) -> None:
        """Sets the current state of the stream."""
        for each in _STATES:
            self._state.labels(region, each).set(each == state)

    def waits(self, region: str) -> None:
        """Records that a change had to wait for the other region's clock."""
        self._waits.labels(region).inc()


class BacklogMetrics:
    """The backlogs between regions, and the effects of an outage. An unknown value is NaN."""

    def __init__(self) -> None:
        labels = "region", "direction"
        self._objects = gauge(
            "rucket_region_backlog_objects",
            "Object changes that have not arrived in the peer region (outgoing) or in this region "
            "(incoming). The leader reports the value, which is NaN if it is unknown.",
            *labels,
            mode="livemostrecent",
        )
        self._bytes = gauge(
            "rucket_region_backlog_bytes",
            "Size of the objects in the backlog. NaN if the size is unknown.",
            *labels,
            mode="livemostrecent",
        )
        self._age = gauge(
            "rucket_region_backlog_age_seconds",
            "Age of the oldest change in the backlog. NaN if the age is unknown.",
            *labels,
            mode="livemostrecent",
        )
        self._exact = gauge(
            "rucket_region_backlog_exact",
            "1 if the backlog was counted exactly. 0 if its values are bounds or are unknown.",
            *labels,
            mode="livemostrecent",
        )
        self._bucket_objects = gauge(
            "rucket_region_bucket_backlog_objects",
            "Object changes in the backlog, for the five buckets that lag most. NaN once the "
            "bucket is no longer among them.",
            *labels,
            "bucket",
            mode="livemostrecent",
        )
        self._bucket_bytes = gauge(
            "rucket_region_bucket_backlog_bytes",
            "Size of the objects in the backlog, for the five buckets that lag most.",
            *labels,
            "bucket",
            mode="livemostrecent",
        )
        self._bucket_age = gauge(
            "rucket_region_bucket_backlog_age_seconds",
            "Age of the oldest change in the backlog, for the five buckets that lag most.",
            *labels,
            "bucket",
            mode="livemostrecent",
        )
        self._away = gauge(
            "rucket_region_away", "1 if an operator has declared the peer region away.", "region"
        )
        self._blocking = gauge(
            "rucket_region_blocks_changes",
            "1 if the peer region does not confirm changes, and is not declared away.",
            "region",
        )
        self._held = gauge(
            "rucket_region_held_buckets",
            "Buckets whose objects cannot expire, because the peer region is unavailable.",
            "region",
        )
        self._broken = gauge(
            "rucket_region_link_broken",
            "1 if replication to the peer region is in this state (unreachable or refused), and "
            "the peer region is not declared away.",
            "region",
            "state",
        )
        self._catching_up = gauge(
            "rucket_region_catching_up",
            "1 if this region serves no clients, because it has not caught up with the others.",
        )
        self._setting_conflicts = gauge(
            "rucket_region_setting_conflicts",
            "Changes to buckets and identities that conflicted with a change in another region.",
        )
        self._listed: dict[tuple[str, str], set[str]] = {}

    def record_backlog(self, region: str, direction: str, report: BacklogReport) -> None:
        """Sets the backlog in one direction."""
        totals = self._objects, self._bytes, self._age
        for metric, value in zip(
            totals, (report.objects, report.size_bytes, report.age_s), strict=True
        ):
            metric.labels(region, direction).set(math.nan if value is None else value)
        self._exact.labels(region, direction).set(report.accuracy == "exact")
        # A series cannot be removed, so a bucket gets none for the usual lag of a healthy link.
        lagging = {
            each.bucket: (each.objects, each.size_bytes, each.age_s)
            for each in report.buckets
            if each.age_s >= _BUCKET_LAG_S_MIN
        }
        by_bucket = self._bucket_objects, self._bucket_bytes, self._bucket_age
        for bucket in self._listed.get((region, direction), set()) | lagging.keys():
            for metric, value in zip(by_bucket, lagging.get(bucket, [math.nan] * 3), strict=True):
                metric.labels(region, direction, bucket).set(value)
        self._listed[region, direction] = set(lagging)

    def record_outage(
        self, region: str, held_count: int, *, is_away: bool, is_blocking: bool
    ) -> None:
        """Sets whether a region is away or blocks changes, and how many buckets cannot expire."""
        self._blocking.labels(region).set(is_blocking)
        self._away.labels(region).set(is_away)
        self._held.labels(region).set(held_count)

    def record_link(self, region: str, state: str) -> None:
        """Sets the state of the stream to a region. It is empty if the region is away."""
        for each in ("unreachable", "refused"):
            self._broken.labels(region, each).set(each == state)

    def record_region(self, setting_conflict_count: int, *, is_catching_up: bool) -> None:
        """Sets the state of this region."""
        self._setting_conflicts.set(setting_conflict_count)
        self._catching_up.set(is_catching_up)


class ReplicationMetrics:
    """Bucket replication metrics, labeled by target."""

    def __init__(self) -> None:
        self.sent = counter(
            "rucket_bucket_replication_sent_total",
            "Versions and delete markers replicated to the target.",
            "target",
        )
        self.sent_bytes = counter(
            "rucket_bucket_replication_sent_bytes_total",
            "Bytes replicated to the target.",
            "target",
        )
        self.failed = counter(
            "rucket_bucket_replication_failed_total",
            "Object versions, delete markers and metadata changes that the target rejected "
            "permanently.",
            "target",
        )
        self.unreachable = counter(
            "rucket_bucket_replication_away_total",
            "Number of times that the target was unreachable or returned a transient error.",
            "target",
        )
        self.waiting = gauge(
            "rucket_bucket_replication_waiting_records",
            "Log records not yet processed for replication to the target.",
            "target",
        )
        self.lag = gauge(
            "rucket_bucket_replication_lag_seconds",
            "Age of the oldest change not yet replicated to the target.",
            "target",
        )

    def for_target(self, name: str) -> TargetMetrics:
        """Returns the metrics for a target. An empty name means the local server."""
        return TargetMetrics(self, name or LOCAL)


class TargetMetrics:
    """Replication metrics for a single target (`rucket.jobs.bucket_replication`)."""

    def __init__(self, metrics: ReplicationMetrics, target: str) -> None:
        self._sent = metrics.sent.labels(target)
        self._sent_bytes = metrics.sent_bytes.labels(target)
        self._failed = metrics.failed.labels(target)
        self._unreachable = metrics.unreachable.labels(target)
        self._waiting = metrics.waiting.labels(target)
        self._lag = metrics.lag.labels(target)

    def sent(self, size_bytes: int) -> None:
        """Records that a version was replicated."""
        self._sent.inc()
        self._sent_bytes.inc(size_bytes)

    def failed(self) -> None:
        """Records that the target permanently rejected a version."""
        self._failed.inc()

    def is_unreachable(self) -> None:
        """Records that the target was unreachable or failed. The request will be retried."""
        self._unreachable.inc()

    def is_behind(self, record_count: int, lag_s: float) -> None:
        """Sets the number of unprocessed log records and the age of the oldest such record."""
        self._waiting.set(record_count)
        self._lag.set(lag_s)
