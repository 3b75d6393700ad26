"""Chooses operations, sizes and keys in constant memory."""

from __future__ import annotations

import math
from bisect import bisect
from itertools import accumulate
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence


GOLDEN_RATIO = (1 + math.sqrt(5)) / 2
"""The fractional parts of its multiples cover [0, 1) evenly, even in short runs."""


class Weighted[T]:
    """Divides the interval [0, 1) among values in proportion to their weights."""

    def __init__(self, weights: Sequence[tuple[T, float]]) -> None:
        self._values = [value for value, _ in weights]
        *sums, total = accumulate(weight for _, weight in weights)
        self._bounds = [partial / total for partial in sums]

    def at(self, position: float) -> T:
        """Return the value at the fractional part of `position`."""
        return self._values[bisect(self._bounds, position % 1)]


def zipf_index(rng: random.Random, count: int, exponent: float) -> int:
    """Return an index below `count`, with a probability proportional to (index + 1) ** -exponent.

    Uses rejection-inversion sampling, which needs no table. An exponent of 0 is uniform.
    """
    if exponent == 0:
        return int(rng.random() * count)
    power = 1 - exponent

    def integral(rank: float) -> float:
        return math.expm1(power * math.log(rank)) / power if power else math.log(rank)

    while True:
        area = rng.uniform(integral(1.5) - 1, integral(count + 0.5))
        inverse = math.exp(math.log1p(power * area) / power if power else area)
        rank = min(count, max(1, round(inverse)))
        if area >= integral(rank + 0.5) - rank**-exponent:
            return rank - 1
