"""Estimates how much of a load's change may come from the machine instead of the store."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from loadtests.comparison.changes import TOLERANCE_PERCENT, compare_spreads
from loadtests.spread import MEDIAN, TAIL, THROUGHPUT, Spread

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from loadtests.comparison.changes import Change
    from loadtests.outcome import Outcome

_STEP_PERCENT, _PERCENT_MAX = 5, 10_000
_UNEVENNESS_MAX, _SLOWDOWN_MAX = 2, 10


def percent_by_figure(spread: Spread) -> dict[str, float]:
    """Return the tolerance that each median and the throughput need, or infinity if none suffices.

    Each round is compared with the round half a run later. The tolerance is twice the width of that
    interval's upper half, because the estimate of a later run also varies.
    """
    rotated = _mapped(spread, lambda _, row: row[len(row) // 2 :] + row[: len(row) // 2])
    return {
        f"{change.operation} {change.figure}": _tolerance(change)
        for change in compare_spreads(spread, rotated, 0)
        if change.figure != TAIL
    }


def generator_ms(outcome: Outcome) -> float | None:
    """Return the time per request that the generator ran or waited for a core."""
    busy_s = sum(worker.cpu_s + worker.waiting_s for worker in outcome.recording.workers)
    count = sum(operation.latency.count for operation in outcome.operations().values())
    return float(f"{1000 * busy_s / count:.3g}") if busy_s and count else None


def disturbance(outcome: Outcome, recorded_ms: float | None) -> str:
    """Return the evidence that the machine has slowed a run, or an empty string."""
    workers, now_ms = outcome.recording.workers, generator_ms(outcome)
    if recorded_ms and now_ms and now_ms > recorded_ms * (1 + TOLERANCE_PERCENT / 100):
        return f"the load generator needed {now_ms:g} ms per request instead of {recorded_ms:g} ms"
    if sum(worker.waiting_s - worker.cpu_s for worker in workers) > 0:
        return "the load generator waited for a core longer than it ran"
    return ""


def on_disturbed_machine(baseline: Spread, changes: Sequence[Change]) -> Spread:
    """Return the baseline with the largest slowdown that a busy machine can explain.

    The generator cannot measure that slowdown, because the store's processes get another share of
    the cores. The operation that has changed least shows it, but writes also wait for a busy disk.
    """
    medians = [one.percent for one in changes if one.figure == MEDIAN and one.percent is not None]
    shared = max(1, 1 + min(medians, default=0) / 100)
    scale = min(shared * _UNEVENNESS_MAX, _SLOWDOWN_MAX)

    def scaled(figure: str, row: list[float | None]) -> list[float | None]:
        return [one and (one / scale if figure == THROUGHPUT else one * scale) for one in row]

    return _mapped(baseline, scaled)


def _tolerance(change: Change) -> float:
    assert change.interval is not None
    if math.isinf(high := change.interval[1]):
        return math.inf
    percent = 100 * ((1 + high / 100) ** 2 - 1)
    return min(_PERCENT_MAX, _STEP_PERCENT * math.ceil(percent / _STEP_PERCENT))


def _mapped(
    spread: Spread, function: Callable[[str, list[float | None]], list[float | None]]
) -> Spread:
    rounds = {
        operation: {figure: function(figure, row) for figure, row in figures.items()}
        for operation, figures in spread.rounds.items()
    }
    return Spread(spread.settings, rounds)
