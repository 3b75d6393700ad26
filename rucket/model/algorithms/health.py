"""A φ accrual failure detector that derives a node's health from its heartbeats. Performs no I/O.

φ grows as a heartbeat becomes overdue relative to the intervals observed so far. At φ = 1, the
chance that the heartbeat will still arrive is 1 in 10, and at φ = 8 it is 1 in 100 million. A node
that responds slowly is degraded, and traffic avoids it if possible. A flapping node has a longer
probation period after each failure.

Source: Hayashibara et al., "The φ Accrual Failure Detector" (2004), with a normal distribution.
"""

from __future__ import annotations

import enum
import math
import statistics
from collections import deque
from typing import Final

HEARTBEAT_S: Final = 1.0
FAILED_PHI: Final = 8.0
WARNING_PHI: Final = 3.0
SLOW_S: Final = 0.5
"""A node whose median heartbeat latency exceeds this value is considered slow."""

_SAMPLES_MAX: Final = 100
_DEVIATION_MIN_S: Final = 0.2
_PHI_MAX: Final = 300.0
_PROBATION_S: Final = 5.0
_PROBATION_S_MAX: Final = 5 * 60.0
_FAILURE_COUNT_RESET_S: Final = 30 * 60.0


@enum.unique
class Health(enum.StrEnum):
    """The health of a node."""

    HEALTHY = "healthy"
    WARNING = "warning"
    """The node is slow, has a late heartbeat, or has just recovered. Prefer other nodes."""

    FAILED = "failed"


class FailureDetector:
    """Tracks the heartbeats of a node. Thread-safe.

    Health is queried for every blob, so the statistics are computed when a heartbeat arrives.

    Args:
        now_s: the time at which monitoring starts. It counts as the first heartbeat.
    """

    def __init__(self, now_s: float) -> None:
        self._last_s = now_s
        self._intervals_s: deque[float] = deque([HEARTBEAT_S], _SAMPLES_MAX)
        self._latencies_s: deque[float] = deque(maxlen=9)
        self._interval_stats_s = HEARTBEAT_S, _DEVIATION_MIN_S
        self._is_slow = False
        self._is_suspended = self._has_gap = False
        self._has_failed = False
        self._failure_count = 0
        self._recovered_s = -math.inf

    def record_heartbeat(self, now_s: float, latency_s: float) -> None:
        """Records a heartbeat response and its latency."""
        if self.phi(now_s) >= FAILED_PHI or self._has_failed:
            if now_s - self._recovered_s > _FAILURE_COUNT_RESET_S:
                self._failure_count = 0
            self._has_failed = False
            self._failure_count += 1
            self._recovered_s = now_s
        elif not self._has_gap:
            self._intervals_s.append(now_s - self._last_s)
            intervals_s = tuple(self._intervals_s)  # other threads may append concurrently
            mean_s = statistics.fmean(intervals_s)
            # `statistics.pstdev` computes with exact fractions, which is much slower.
            deviation_s = math.hypot(*(each - mean_s for each in intervals_s))
            deviation_s /= math.sqrt(len(intervals_s))
            self._interval_stats_s = mean_s, max(deviation_s, _DEVIATION_MIN_S)
        self._latencies_s.append(latency_s)
        self._is_slow = statistics.median(self._latencies_s) > SLOW_S
        self._last_s, self._has_gap = now_s, False

    def suspend(self) -> None:
        """Stops counting silence against the node, because no heartbeats are being requested."""
        self._is_suspended = True

    def resume(self, now_s: float) -> None:
        """Counts silence from `now_s` on. Does nothing unless the detector is suspended."""
        if self._is_suspended:
            self._last_s, self._has_gap, self._is_suspended = now_s, True, False

    @property
    def is_slow(self) -> bool:
        """Whether most recent heartbeats took longer than `SLOW_S`."""
        return self._is_slow

    def mark_failed(self) -> None:
        """Marks the node as failed immediately, for example after a lost connection."""
        self._has_failed = True

    def phi(self, now_s: float) -> float:
        """Returns the suspicion level φ that the node has failed."""
        if self._is_suspended:
            return 0.0
        mean_s, deviation_s = self._interval_stats_s
        p_later = math.erfc((now_s - self._last_s - mean_s) / (deviation_s * math.sqrt(2))) / 2
        return -math.log10(p_later) if p_later > 10**-_PHI_MAX else _PHI_MAX

    def health(self, now_s: float) -> Health:
        """Returns the node's current health."""
        phi = self.phi(now_s)
        if self._has_failed or phi >= FAILED_PHI:
            return Health.FAILED
        probation_s = min(_PROBATION_S * 2.0**self._failure_count, _PROBATION_S_MAX)
        is_on_probation = self._failure_count > 1 and now_s - self._recovered_s < probation_s
        is_suspect = phi >= WARNING_PHI or is_on_probation or self._is_slow
        return Health.WARNING if is_suspect else Health.HEALTHY
