"""Limits the I/O and network rate of background work, so that client requests take priority.

Each job has its own rate limit, and all jobs of a node also share a common budget. Traffic to other
regions, to other S3 servers and to backup targets each has a separate limit.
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
        begin_s, _ = self._take(size_bytes)
        return max(0.0, begin_s)

    def pause_s(self, size_bytes: int) -> float:
        """Returns how long to pause after transferring `size_bytes`."""
        _, end_s = self._take(size_bytes)
        return max(0.0, end_s)

    def _take(self, size_bytes: int) -> tuple[float, float]:
        """Reserves a time slot for `size_bytes`. Returns its start and end in seconds from now."""
        if not self._bytes_per_s_max:
            return 0.0, 0.0
        with self._lock:
            now_s = self._clock.monotonic_s()
            begin_s = max(self._free_at_s, now_s - self._burst_s)
            self._free_at_s = begin_s + size_bytes / self._bytes_per_s_max
            return begin_s - now_s, self._free_at_s - now_s


def pause_s(size_bytes: int, bytes_per_s_max: float, throttle: Throttle | None) -> float:
    """Returns the pause that satisfies both a job's own rate limit and the shared budget."""
    own_s = size_bytes / bytes_per_s_max
    return own_s if throttle is None else max(own_s, throttle.pause_s(size_bytes))
