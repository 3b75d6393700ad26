"""Decides how long a reader waits for a node before it also requests the data from other nodes.

A hedged request helps only if the other nodes are faster. If all nodes are slow, because they have
hard disks or are overloaded, hedging reads the parity too and makes every node slower still. The
delay therefore follows the median response time, which a minority of slow nodes does not change.
"""

from __future__ import annotations

from collections import deque
from statistics import median_low
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.ports.clock import Clock

HEDGE_AFTER_S: Final = 0.25
"""The shortest delay, which applies while most nodes respond quickly."""

HEDGE_AFTER_S_MAX: Final = 2.0
MEDIAN_FACTOR: Final = 6
"""The queue of a busy disk makes some responses several times as slow as the median."""

_SAMPLE_COUNT: Final = 31


class HedgeDelay:
    """The recent response times of all nodes, as one process sees them. Thread-safe."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self._samples_s = deque([0.0, 0.0], _SAMPLE_COUNT)  # A single sample has no effect.

    def record(self, sent_s: float) -> None:
        """Records that the data for a request has just arrived."""
        self._samples_s.append(self.clock.monotonic_s() - sent_s)

    @property
    def delay_s(self) -> float:
        """The time for which a reader waits before it hedges."""
        usual_s = median_low(self._samples_s)
        return min(max(HEDGE_AFTER_S, MEDIAN_FACTOR * usual_s), HEDGE_AFTER_S_MAX)
