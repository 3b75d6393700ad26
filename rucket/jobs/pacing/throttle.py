"""Limits the I/O and network rate of background work, so that client requests take priority.

Each job has its own rate limit, and all jobs of a node also share a common budget. Separate limits
apply to traffic to other regions, other S3 servers and backup targets.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.jobs.pacing.governor import Governor
    from rucket.ports.clock import Clock
    from rucket.ports.threads import Threads


class Throttle:
    """A thread-safe rate limiter.

    Args:
        bytes_per_s_max: The average rate limit, or 0 for no limit.
        burst_s: How much idle time can be saved up for a burst.
    """

    def __init__(
        self, clock: Clock, threads: Threads, bytes_per_s_max: int, burst_s: float = 0.0
    ) -> None:
        self._clock = clock
        self._lock = threads.lock()
        self.bytes_per_s_max = bytes_per_s_max
        self._burst_s = burst_s
        self._free_at_s = 0.0

    def wait_s(self, size_bytes: int) -> float:
        """Returns how long to wait before transferring `size_bytes`."""
        start_s, _ = self._reserve(size_bytes)
        return max(0.0, start_s)

    def pause_s(self, size_bytes: int, elapsed_s: float = 0.0) -> float:
        """Returns how long to pause after a transfer of `size_bytes` that took `elapsed_s`."""
        _, end_s = self._reserve(size_bytes, elapsed_s)
        return max(0.0, end_s)

    def _reserve(self, size_bytes: int, elapsed_s: float = 0.0) -> tuple[float, float]:
        """Reserves a time slot for `size_bytes`. Returns its start and end in seconds from now."""
        if not self.bytes_per_s_max:
            return 0.0, 0.0
        with self._lock:
            now_s = self._clock.monotonic_s()
            start_s = max(self._free_at_s, now_s - self._burst_s - elapsed_s)
            self._free_at_s = start_s + size_bytes / self.bytes_per_s_max
            return start_s - now_s, self._free_at_s - now_s


def pause_s(
    size_bytes: int, bytes_per_s_max: float, throttle: Throttle | None, elapsed_s: float = 0.0
) -> float:
    """Returns the pause that satisfies both a job's own rate limit and the shared budget.

    Args:
        bytes_per_s_max: The job's limit, or 0 for no limit.
        elapsed_s: The time that the work took, which is deducted from the pause.
    """
    job_pause_s = size_bytes / bytes_per_s_max - elapsed_s if bytes_per_s_max else 0.0
    return max(job_pause_s, 0.0 if throttle is None else throttle.pause_s(size_bytes, elapsed_s))


class Pacer:
    """Computes the pauses of one job, and measures the time that the job works between them.

    Args:
        clock: Without a clock, the work is assumed to take no time.
        bytes_per_s_max: The job's rate limit. If it is 0, `governor` sets the pace.
    """

    def __init__(
        self,
        clock: Clock | None,
        bytes_per_s_max: float,
        throttle: Throttle | None = None,
        governor: Governor | None = None,
    ) -> None:
        self._now_s: Callable[[], float] = (lambda: 0.0) if clock is None else clock.monotonic_s
        self._bytes_per_s_max = bytes_per_s_max
        self._throttle = throttle
        self._governor = None if bytes_per_s_max else governor
        self._started_s = self._now_s()

    def start(self) -> None:
        """Records that work starts now. By default, it starts when the previous pause ends."""
        self._started_s = self._now_s()

    def pause_s(self, size_bytes: int) -> float:
        """Returns how long to pause after work that cost `size_bytes`."""
        now_s = self._now_s()
        elapsed_s = max(0.0, now_s - self._started_s)
        delay_s = pause_s(size_bytes, self._bytes_per_s_max, self._throttle, elapsed_s)
        if self._governor is not None:
            delay_s = max(delay_s, self._governor.pause_s(elapsed_s))
        self._started_s = now_s + delay_s
        return delay_s
