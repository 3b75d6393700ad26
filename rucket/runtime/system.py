"""Ports on the operating system: the time, randomness, and whether a thread waits for disks."""

from __future__ import annotations

import os
import random
import resource
import time

from typing_extensions import override

from rucket.ports.clock import Clock


class SystemClock(Clock):
    """The `Clock` port on the operating system's clocks."""

    # Not in a method: every request asks several times.
    monotonic_s = staticmethod(time.monotonic)

    @override
    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000


class SystemRandom:
    """The `Random` port on the operating system's generator."""

    token_bytes = staticmethod(os.urandom)

    def __init__(self) -> None:
        self._generator = random.SystemRandom()

    def uniform(self, low: float, high: float) -> float:
        """See `Random.uniform`."""
        return self._generator.uniform(low, high)


def disk_read_count() -> int:
    """How much the calling thread has had read from disks until now, pages of mapped files
    included. What was in memory doesn't count.
    """
    return resource.getrusage(resource.RUSAGE_THREAD).ru_inblock
