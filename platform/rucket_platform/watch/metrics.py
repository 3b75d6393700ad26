"""The canary's Prometheus metrics, and the log of changed results."""

from __future__ import annotations

import logging
import time
from enum import StrEnum

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

_logger = logging.getLogger(__name__)


class Result(StrEnum):
    """The result of a check."""

    PASSED = "passed"
    FAILED = "failed"
    NOT_CHECKED = "not_checked"


class Metrics:
    """All metrics of one canary."""

    def __init__(self) -> None:
        self.registry = registry = CollectorRegistry()
        self.checks = Counter(
            "rucket_canary_checks_total",
            "Checks by result.",
            ("region", "check", "result"),
            registry=registry,
        )
        self.failing = Gauge(
            "rucket_canary_failing_seconds",
            "Time since a check began to fail, or 0 if it has passed since its last failure.",
            ("region", "check"),
            registry=registry,
        )
        self.duration = Histogram(
            "rucket_canary_request_duration_seconds",
            "Duration of the successful requests.",
            ("region", "check"),
            registry=registry,
        )
        self.damaged = Gauge(
            "rucket_canary_damaged_objects",
            "Objects that are lost, corrupted, revived or unreadable.",
            ("region", "kind"),
            registry=registry,
        )
        self.findings = Counter(
            "rucket_canary_findings_total",
            "Objects that were found damaged, including objects that have recovered.",
            ("region", "kind"),
            registry=registry,
        )
        self.unchecked = Gauge(
            "rucket_canary_unchecked_seconds",
            "Longest time for which an object in the manifest has not been checked.",
            ("region",),
            registry=registry,
        )
        self.replication_checks = Counter(
            "rucket_canary_replication_checks_total",
            "Checks of replication by result.",
            ("region", "destination", "result"),
            registry=registry,
        )
        self.replication_delay = Gauge(
            "rucket_canary_replication_delay_seconds",
            "Time that the last replicated object needed to reach the destination.",
            ("region", "destination"),
            registry=registry,
        )
        self.replication_pending = Gauge(
            "rucket_canary_replication_pending_seconds",
            "Time for which a write or a deletion is known to be missing at the destination.",
            ("region", "destination"),
            registry=registry,
        )


class Tally:
    """Counts the results of one check, and logs a result if it differs from the previous result."""

    def __init__(self, title: str, counter: Counter, *labels: str) -> None:
        self._title = title
        self._counters = {result: counter.labels(*labels, result) for result in Result}
        self._last: Result | None = None
        self._failing_since_s: float | None = None

    def failing_s(self) -> float:
        """Return the time since the first failure that no pass has followed, or 0."""
        since_s = self._failing_since_s
        return 0.0 if since_s is None else time.monotonic() - since_s

    def add(self, result: Result, reason: object = None) -> None:
        """Count one result."""
        self._counters[result].inc()
        if result is Result.PASSED:
            self._failing_since_s = None
        elif result is Result.FAILED and self._failing_since_s is None:
            self._failing_since_s = time.monotonic()
        if result is not self._last:
            details = f" ({reason})" if reason else ""
            _logger.info("%s: %s%s", self._title, result.replace("_", " "), details)
        self._last = result
