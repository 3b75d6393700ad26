"""Searches for the highest arrival rate that meets a latency target."""

from __future__ import annotations

import math
from dataclasses import dataclass

_RATE_MIN = 1.0
_PRECISION = 1.05


@dataclass(frozen=True, slots=True)
class Trial:
    """A measurement at one rate.

    Attributes:
        latency_ms: The latency at the target's percentile.
        problem: Why the trial failed. Empty if it passed.
        is_overloaded: Whether the backlog was so large that a second attempt is pointless.
        is_generator_bound: Whether the load generator was the bottleneck.
    """

    rate: float
    throughput: float
    latency_ms: float | None
    problem: str = ""
    is_overloaded: bool = False
    is_generator_bound: bool = False


@dataclass(frozen=True, slots=True)
class RateSearch:
    """Doubles the rate until a trial fails, and then bisects to within 5%.

    A failed rate gets a second trial, so that a single pause does not end the search far too low.

    Attributes:
        percentile: A key of `thresholds.PERCENTILES`.
    """

    percentile: str
    latency_ms: float
    first_rate: float
    rate_max: float
    trials: tuple[Trial, ...] = ()

    @property
    def target(self) -> str:
        """The latency target in words."""
        return f"p{self.percentile} of at most {self.latency_ms:g} ms"

    @property
    def best_rate(self) -> float:
        """The highest rate that passed, or 0."""
        return max((trial.rate for trial in self.trials if not trial.problem), default=0)

    @property
    def limit(self) -> Trial | None:
        """The failed trial with the lowest rate above `best_rate`."""
        higher = (trial for trial in self.trials if trial.rate > self.best_rate)
        return min(higher, key=lambda trial: trial.rate, default=None)

    def next_rate(self) -> float | None:
        """Return the rate of the next trial, or None if the search is over."""
        if not self.trials:
            return min(self.first_rate, self.rate_max)
        *earlier, last = self.trials
        if last.problem and not last.is_overloaded and all(t.rate != last.rate for t in earlier):
            return last.rate
        best, limit = self.best_rate, self.limit
        if limit is None:
            return min(2 * best, self.rate_max) if best < self.rate_max else None
        if not best:
            return max(_RATE_MIN, limit.rate / 4) if limit.rate > _RATE_MIN else None
        if limit.rate <= best * _PRECISION:
            return None
        return float(f"{math.sqrt(best * limit.rate):.3g}")
