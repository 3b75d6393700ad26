"""Reports a wrong system clock, and log timestamps in the future."""

from __future__ import annotations

from rucket.observe.metrics.metric_factory import gauge

_MS_PER_S = 1000


class ClockMetrics:
    """The metrics of `rucket.daemon.monitors.clock_watch`."""

    def __init__(self) -> None:
        self._jump = gauge(
            "rucket_clock_jump_seconds",
            "Size of a forward jump of the system clock that other regions or nodes dispute, in "
            "seconds. The value is 0 if there is no such jump.",
        )
        self._log_ahead = gauge(
            "rucket_log_ahead_seconds",
            "How far the newest log timestamp is ahead of the system clock, in seconds.",
        )

    def update(self, *, jump_ms: int, log_ahead_ms: int) -> None:
        """Records both differences."""
        self._jump.set(jump_ms / _MS_PER_S)
        self._log_ahead.set(max(0, log_ahead_ms) / _MS_PER_S)
