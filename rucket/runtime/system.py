"""Operating system implementations of the clock and random ports, and a disk read counter."""

from __future__ import annotations

import os
import random
import resource
import time
from typing import override

from rucket.ports.clock import Clock


class SystemClock(Clock):
    """Implements the `Clock` port with the operating system's clocks."""

    # Bound directly to avoid a method call, because every request reads the clock several times.
    monotonic_s = staticmethod(time.monotonic)

    @override
    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000


class SystemRandom:
    """Implements the `Random` port with the operating system's random number generator."""

    token_bytes = staticmethod(os.urandom)

    def __init__(self) -> None:
        self._generator = random.SystemRandom()

    def uniform(self, low: float, high: float) -> float:
        """See `Random.uniform`."""
        return self._generator.uniform(low, high)


def disk_read_count() -> int:
    """Returns the number of blocks that the calling thread has read from disk, including pages of
    mapped files. Reads served from memory are not counted.
    """
    return resource.getrusage(resource.RUSAGE_THREAD).ru_inblock
