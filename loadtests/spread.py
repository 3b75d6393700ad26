"""The figures of a run in each of its rounds, which show how noisy the run was."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

from loadtests.recording import Operation, merged
from loadtests.thresholds import TOTAL

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

MEDIAN, TAIL, THROUGHPUT = "p50_ms", "p99_ms", "throughput"

_TAIL_REQUESTS_MIN = 1000
_ROUNDS_MAX = 30
_EMPTY_ROUND_COUNT = 0.5
"""A round without a success must count as slow, but zero has no logarithm."""


@dataclass(frozen=True, slots=True)
class Spread:
    """All that a comparison needs to know of a run.

    Attributes:
        settings: The description of the load. Only runs with equal settings are comparable.
        rounds: The value in each round, by operation and figure. None if the operation did not run.
    """

    settings: dict[str, str]
    rounds: dict[str, dict[str, list[float | None]]]


def default_round_s(measured_s: float) -> int:
    """Return the duration of the rounds into which an uninterrupted run is divided."""
    return max(1, math.ceil(measured_s / _ROUNDS_MAX))


def figures_by_round(
    rounds: Sequence[Mapping[str, Operation]], round_s: int, *, has_fixed_rate: bool
) -> dict[str, dict[str, list[float | None]]]:
    """Return `Spread.rounds`. A fixed rate dictates the throughput, which is then left out."""
    names = sorted({name for each in rounds for name in each})
    series = {TOTAL: [merged(each.values()) for each in rounds]}
    series |= {name: [each.get(name, Operation()) for each in rounds] for name in names}
    found: dict[str, dict[str, list[float | None]]] = {name: {} for name in series}
    if not has_fixed_rate:
        counts = (each.latency.count or _EMPTY_ROUND_COUNT for each in series[TOTAL])
        found[TOTAL][THROUGHPUT] = [_rounded(count / round_s) for count in counts]
    for name, operations in series.items():
        waits = [each.waits for each in operations]
        if name != TOTAL:  # The median of a mix jumps between its fast and its slow operations.
            found[name][MEDIAN] = [_rounded(each.percentile_ms(0.5)) for each in waits]
        if sum(each.count for each in waits) >= _TAIL_REQUESTS_MIN:
            found[name][TAIL] = [_rounded(each.percentile_ms(0.99)) for each in waits]
    return {name: figures for name, figures in found.items() if figures}


def _rounded(value: float | None) -> float | None:
    return None if value is None else float(f"{value:.4g}")
