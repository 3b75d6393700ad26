"""Metrics for the rate limits of buckets, users and accounts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.observe.metrics.metric_factory import counter, gauge

if TYPE_CHECKING:
    from collections.abc import Callable

    from prometheus_client import Counter, Gauge

NAMED_LIMITS_MAX: Final = 500
"""The number of limits that a process reports by name. Further limits share `OTHER_NAME`."""

OTHER_NAME: Final = "(other)"


class _Series(NamedTuple):
    refused: Counter
    delay: Counter
    last_reached: Gauge


class RateLimitMetrics:
    """Implements `LimitObserver`. A limit has series only after it has been reached."""

    def __init__(self, wall_ms: Callable[[], int]) -> None:
        self._wall_ms = wall_ms
        self._refused = counter(
            "rucket_rate_limit_refused_requests_total",
            "Requests that a rate limit of a bucket, user or account refused with SlowDown.",
            "scope",
            "name",
            "limit",
        )
        self._delay = counter(
            "rucket_rate_limit_delay_seconds_total",
            "Time for which a rate limit delayed requests and transfers, in seconds.",
            "scope",
            "name",
            "limit",
        )
        self._last_reached = gauge(
            "rucket_rate_limit_last_reached_timestamp_seconds",
            "Unix time at which a rate limit last refused or delayed a request.",
            "scope",
            "name",
            "limit",
            mode="max",
        )
        self._series: dict[tuple[str, str, str], _Series] = {}

    def refused(self, scope: str, name: str, kind: str) -> None:
        """See `LimitObserver.refused`."""
        self._reach(scope, name, kind).refused.inc()

    def delayed(self, scope: str, name: str, kind: str, duration_s: float) -> None:
        """See `LimitObserver.delayed`."""
        self._reach(scope, name, kind).delay.inc(duration_s)

    def _reach(self, scope: str, name: str, kind: str) -> _Series:
        labels = scope, name, kind
        if labels not in self._series and len(self._series) >= NAMED_LIMITS_MAX:
            labels = scope, OTHER_NAME, kind
        if (series := self._series.get(labels)) is None:
            series = self._series[labels] = _Series(
                self._refused.labels(*labels),
                self._delay.labels(*labels),
                self._last_reached.labels(*labels),
            )
        series.last_reached.set(self._wall_ms() / 1000)
        return series
