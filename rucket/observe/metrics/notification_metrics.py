"""Metrics for the delivery of bucket notifications."""

from __future__ import annotations

from rucket.observe.metrics.metric_factory import counter, gauge


class NotificationMetrics:
    """Delivery metrics for a single target, which is identified as ``NAME:TYPE``."""

    def __init__(self, target: str) -> None:
        self._delivered = counter(
            "rucket_notification_delivered_total",
            "Bucket notifications that a target has acknowledged.",
            "target",
        ).labels(target)
        self._failures = counter(
            "rucket_notification_failures_total",
            "Failed deliveries of bucket notifications. Failed deliveries are retried.",
            "target",
        ).labels(target)
        self._refused = counter(
            "rucket_notification_refused_total",
            "Bucket notifications that were dropped because the bucket's owner is no longer "
            "allowed to use the target.",
            "target",
        ).labels(target)
        self._lost = counter(
            "rucket_notification_lost_records_total",
            "Log records that were discarded before their notifications reached a target.",
            "target",
        ).labels(target)
        self._last_loss = gauge(
            "rucket_notification_last_loss_timestamp_seconds",
            "Unix time at which notifications for the target were last lost, or 0 if none have "
            "been lost. The value survives restarts and leader changes.",
            "target",
        ).labels(target)
        self._backlog = gauge(
            "rucket_notification_backlog_records",
            "Log records that have not yet been processed for a notification target. Only the "
            "leader reports a backlog.",
            "target",
        ).labels(target)
        self._age = gauge(
            "rucket_notification_oldest_event_age_seconds",
            "Age of the oldest event that is waiting for a notification target, or 0 if there is "
            "none. Only the leader reports an age.",
            "target",
        ).labels(target)
        self._set_aside = gauge(
            "rucket_notification_set_aside_events",
            "Events that a notification target has not accepted, and later events of the same "
            "keys. Only the leader reports them.",
            "target",
        ).labels(target)

    def set_aside(self, count: int) -> None:
        """Sets the number of set-aside events."""
        self._set_aside.set(count)

    def delivered(self, count: int) -> None:
        """Counts acknowledged notifications."""
        self._delivered.inc(count)

    def failed(self) -> None:
        """Counts a failed delivery."""
        self._failures.inc()

    def refused(self) -> None:
        """Counts a notification that was dropped because the bucket was not allowed to send it."""
        self._refused.inc()

    def lost(self, record_count: int) -> None:
        """Counts log records that were discarded before they were processed."""
        self._lost.inc(record_count)

    def set_last_loss(self, time_s: float) -> None:
        """Records when notifications were last lost."""
        self._last_loss.set(time_s)

    def set_backlog(self, record_count: int, age_s: float) -> None:
        """Sets the number of unprocessed log records and the age of the oldest waiting event."""
        self._backlog.set(record_count)
        self._age.set(age_s)
