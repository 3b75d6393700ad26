"""Limits the I/O and network rate of background work, so that client requests take priority.

Each job has its own rate limit, and all jobs of a node also share a common budget. Separate limits
apply to traffic to other regions, other S3 servers and backup targets.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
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
        self._bytes_per_s_max = bytes_per_s_max
        self._burst_s = burst_s
        self._free_at_s = 0.0

    def wait_s(self, size_bytes: int) -> float:
        """Returns how long to wait before transferring `size_bytes`."""
        start_s, _ = self._reserve(size_bytes)
        return max(0.0, start_s)

    def pause_s(self, size_bytes: int) -> float:
        """Returns how long to pause after transferring `size_bytes`."""
        _, end_s = self._reserve(size_bytes)
        return max(0.0, end_s)

    def _reserve(self, size_bytes: int) -> tuple[float, float]:
        """Reserves a time slot for `size_bytes`. Returns its start and end in seconds from now."""
        if not self._bytes_per_s_max:
            return 0.0, 0.0
        with self._lock:
            now_s = self._clock.monotonic_s()
            start_s = max(self._free_at_s, now_s - self._burst_s)
            self._free_at_s = start_s + size_bytes / self._bytes_per_s_max
            return start_s - now_s, self._free_at_s - now_s


def pause_s(size_bytes: int, bytes_per_s_max: float, throttle: Throttle | None) -> float:
    """Returns the pause that satisfies both a job's own rate limit and the shared budget."""
    job_pause_s = size_bytes / bytes_per_s_max
    return job_pause_s if throttle is None else max(job_pause_s, throttle.pause_s(size_bytes))
