"""Metrics for the audit log, reported by the gateways and the maintenance process."""

from __future__ import annotations

from rucket.observe.metrics.metric_factory import counter, gauge


class AuditMetrics:
    """Delivery metrics for a single audit sink, which is either ``file`` or ``webhook``."""

    def __init__(self, sink: str) -> None:
        self._sink = sink
        self._delivered = counter(
            "rucket_audit_records_delivered_total",
            "Audit records delivered, by destination (sink) and by record type (change or "
            "request).",
            "sink",
            "type",
        )
        self._dropped = counter(
            "rucket_audit_records_dropped_total",
            "Number of per-request audit records dropped because a queue was full, a gateway "
            "stopped or was killed, or an internal error occurred. Records of configuration "
            "changes are never dropped.",
            "sink",
        ).labels(sink)
        self._failures = counter(
            "rucket_audit_delivery_failures_total",
            "Failed deliveries of audit records, by sink. Failed deliveries are retried.",
            "sink",
        ).labels(sink)
        self._age = gauge(
            "rucket_audit_oldest_change_age_seconds",
            "Age of the oldest configuration change that is waiting to be written to the audit "
            "log, or 0 if none is waiting.",
            "sink",
        )
        # This is not a live gauge, so a gateway's value survives until its successor has read it.
        self._queued = gauge(
            "rucket_audit_records_queued",
            "Per-request audit records that are waiting in the memory of the gateways, by sink.",
            "sink",
            mode="sum",
        ).labels(sink)

    def set_queued(self, count: int) -> None:
        """Records the length of this gateway's queue."""
        self._queued.set(count)

    def drop_abandoned(self) -> int:
        """Counts the queue of this gateway's killed predecessor as dropped. Returns its length."""
        (metric,) = self._queued.collect()
        count = round(sum(sample.value for sample in metric.samples))
        self.dropped(count)
        self.set_queued(0)
        return count

    def delivered(self, record_type: str, count: int) -> None:
        """Records a successful delivery."""
        self._delivered.labels(self._sink, record_type).inc(count)

    def dropped(self, count: int) -> None:
        """Counts dropped request records."""
        self._dropped.inc(count)

    def failed(self) -> None:
        """Records a failed delivery."""
        self._failures.inc()

    def set_oldest_age(self, age_s: float) -> None:
        """Records the age of the oldest undelivered change record."""
        self._age.labels(self._sink).set(age_s)
