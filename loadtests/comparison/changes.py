"""Gives each figure of two runs a change, a confidence interval and a verdict."""

from __future__ import annotations

import math
from dataclasses import dataclass
from enum import StrEnum
from statistics import median
from typing import TYPE_CHECKING

from loadtests.comparison.intervals import PAIRS_MAX, estimate_shift
from loadtests.spread import MEDIAN, TAIL
from rucket_platform.reports.page import format_cell

if TYPE_CHECKING:
    from collections.abc import Sequence

    from loadtests.spread import Spread

TOLERANCE_PERCENT = 10.0
ERROR_RATE = 0.05
"""The probability that any interval of a comparison misses the true change."""

_TAIL_FACTOR = 3


class Trend(StrEnum):
    """The verdict on a figure."""

    SLOWER = "slower"
    FASTER = "faster"
    UNCHANGED = "unchanged"
    UNKNOWN = "not enough evidence"


@dataclass(frozen=True, slots=True)
class Change:
    """How a figure differs between two runs. Changes and the tolerance are in percent.

    Attributes:
        first: The median of the first run's rounds, or None if the operation never ran.
        percent: The estimate, or None if the operation ran in no round of both runs.
        interval: The confidence interval. It is infinite if there are too few rounds, and None for
            a figure that is measured only once, which is taken at face value.
    """

    operation: str
    figure: str
    first: float | None
    second: float | None
    percent: float | None
    interval: tuple[float, float] | None
    tolerance: float

    @property
    def trend(self) -> Trend:
        """A change counts if it is significant, and if its estimate exceeds the tolerance."""
        least, estimate, most = self._losses()
        if least > 0 and estimate > self.tolerance:
            return Trend.SLOWER
        if most < 0 and estimate < -self.tolerance:
            return Trend.FASTER
        return Trend.UNCHANGED if max(-least, most) <= self.tolerance else Trend.UNKNOWN

    @property
    def may_be_slower(self) -> bool:
        """Whether the interval includes a loss above the tolerance."""
        return self._losses()[-1] > self.tolerance

    @property
    def interval_text(self) -> str:
        """The confidence interval in words."""
        if self.interval is None:
            return "measured once"
        low, high = self.interval
        return f"{low:+,.0f}% to {high:+,.0f}%" if math.isfinite(high) else "too few rounds"

    def _losses(self) -> list[float]:
        estimate = self.percent or 0
        sign = 1 if self.figure.endswith("_ms") else -1
        return sorted(sign * each for each in (estimate, *(self.interval or (estimate,) * 2)))

    def __str__(self) -> str:
        if self.percent is None:
            return f"{self.operation} {self.figure} was measured in no round of both runs"
        return (
            f"{self.operation} {self.figure} changed by {self.percent:+,.0f}% "
            f"({self.interval_text}), from {format_cell(self.first)} to {format_cell(self.second)}"
        )


def compare_spreads(first: Spread, second: Spread, tolerance_percent: float) -> list[Change]:
    """Compare each round of a run with the same round of another run."""
    figures = dict.fromkeys(
        (operation, figure)
        for spread in (first, second)
        for operation, by_figure in spread.rounds.items()
        for figure in by_figure
    )
    values = {
        key: [spread.rounds.get(key[0], {}).get(key[1], []) for spread in (first, second)]
        for key in figures
    }
    # A rare operation has no tail, but one that is missing from a run must be reported.
    values = {key: both for key, both in values.items() if all(both) or key[1] == MEDIAN}
    error_rate = ERROR_RATE / max(1, len(values))  # Bonferroni's correction
    return [
        _change(operation, figure, before, after, tolerance_percent, error_rate)
        for (operation, figure), (before, after) in values.items()
    ]


def _change(
    operation: str,
    figure: str,
    before: Sequence[float | None],
    after: Sequence[float | None],
    tolerance: float,
    error_rate: float,
) -> Change:
    ratios = [math.log(b / a) for a, b in zip(before, after, strict=False) if a and b]
    percent, interval = None, (-math.inf, math.inf)
    if ratios:
        shift = estimate_shift(ratios[:PAIRS_MAX], error_rate)
        percent, low, high = (100 * math.expm1(each) for each in shift)
        interval = (low, high) if math.isfinite(high) else interval
    first, second = (median(filter(None, each)) if any(each) else None for each in (before, after))
    factor = _TAIL_FACTOR if figure == TAIL else 1
    return Change(operation, figure, first, second, percent, interval, tolerance * factor)
