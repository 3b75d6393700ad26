"""Decides how many requests a gateway works on at a time.

More concurrency helps only while the CPU has spare time. The limit therefore grows while requests
wait and the CPU is not the bottleneck, so slow clients, slow disks and elections build no queue.
While the CPU is the bottleneck, the limit shrinks to the number of requests that complete within a
target time. The remaining requests wait in `AdmissionQueue`, where they can be reordered and shed.
"""

from __future__ import annotations

import math
from typing import Final, NamedTuple


class Pace(NamedTuple):
    """How much work a gateway starts at a time while its CPU is the bottleneck.

    Attributes:
        work_s: The time in which the started requests should complete.
        seats_min: The lowest limit, however slowly the requests complete.
        growth_factor: How fast the limit grows while requests wait and the CPU has spare time.
    """

    work_s: float
    seats_min: int
    growth_factor: float = 2.0


CALM: Final = Pace(0.25, 64)
"""Ordinary load, which should never wait."""

FLOODED: Final = Pace(0.25, 16)
"""A flood from a single user, where throughput matters most."""

SHEDDING: Final = Pace(0.25, 16, 1.2)
"""A lasting flood. The limit grows slowly, so that a brief stall of a disk does not admit it."""

CONTENDED: Final = Pace(0.01, 2)
"""Heavy load from several users. A light user's request competes with all the started work."""

LARGE: Final = Pace(0.25, 4)
"""Large uploads, of which a few keep the CPU busy."""

_SHRINK_FACTOR: Final = 0.7
_RATE_WEIGHT: Final = 0.3


class SeatLimit:
    """The adaptive limit.

    Attributes:
        seats: The current limit.
    """

    def __init__(self, pace: Pace = CALM) -> None:
        self.seats = pace.seats_min
        self._completed_per_s = 0.0

    def adjust(
        self, pace: Pace, completed_per_s: float, demand: int, *, is_cpu_bound: bool
    ) -> None:
        """Adapts the limit to the last interval.

        Args:
            demand: The number of requests that have a seat or are waiting for one.
        """
        self._completed_per_s += _RATE_WEIGHT * (completed_per_s - self._completed_per_s)
        lowest = max(pace.seats_min, round(self._completed_per_s * pace.work_s))
        if is_cpu_bound:
            seats = int(self.seats * _SHRINK_FACTOR)
        elif demand > self.seats:
            seats = math.ceil(self.seats * pace.growth_factor)
        else:
            seats = min(self.seats, 2 * demand)
        self.seats = max(lowest, seats)
