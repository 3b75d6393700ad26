"""Estimates the shift between paired measurements, without assuming their distribution.

The estimate is that of Hodges and Lehmann, and the interval inverts Wilcoxon's signed-rank test.
Source: Hollander, Wolfe and Chicken, "Nonparametric Statistical Methods", sections 3.1 to 3.3.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from functools import cache
from itertools import accumulate, combinations_with_replacement
from statistics import median
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

PAIRS_MAX = 200
"""The exact distribution takes cubic time."""


class Shift(NamedTuple):
    """An estimate and its confidence interval, which is infinite if there are too few pairs."""

    estimate: float
    low: float
    high: float


def estimate_shift(differences: Sequence[float], error_rate: float) -> Shift:
    """Return an interval that misses the true shift with a probability of at most `error_rate`."""
    means = sorted((a + b) / 2 for a, b in combinations_with_replacement(differences, 2))
    rank = critical_rank(len(differences), error_rate)
    if not rank:
        return Shift(median(means), -math.inf, math.inf)
    return Shift(median(means), means[rank - 1], means[-rank])


@cache
def critical_rank(pair_count: int, error_rate: float) -> int:
    """Return how many of the smallest rank sums are significant in a two-sided test."""
    ways = [1]  # The number of ways to choose the signs, by the sum of the positive ranks.
    for rank in range(1, pair_count + 1):
        padding = [0] * rank
        ways = [a + b for a, b in zip(ways + padding, padding + ways, strict=True)]
    return bisect_right(list(accumulate(ways)), 2**pair_count * error_rate / 2)
