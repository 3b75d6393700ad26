"""The building blocks of problem rules. Each corresponds to a common PromQL expression."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, TypeAlias

import msgspec

from rucket.observe.readings import Series

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from rucket.observe.readings import Readings

_MS_PER_S: Final = 1000
_TREND_POINTS_MAX: Final = 2000


class CounterState(msgspec.Struct):
    """The last value of a counter, and when the counter last increased."""

    value: float = 0.0
    increased_ms: int | None = None


@dataclass(slots=True)
class EvaluationContext:
    """Everything that a condition can examine.

    Attributes:
        uptime_s: the time since the server started.
        counters: the counters that conditions have examined, by series. Updated by the conditions.
        trends: the recent values of the gauges whose trend matters. Updated by the conditions.
    """

    readings: Readings
    now_ms: int
    uptime_s: float
    scrub_cycle_s: float
    counters: dict[str, CounterState] = field(default_factory=dict)
    trends: dict[str, deque[tuple[int, float]]] = field(default_factory=dict)


Condition: TypeAlias = "Callable[[EvaluationContext], Iterable[Series]]"
"""Returns the series for which a condition currently holds."""


def where(metric: str, test: Callable[[float], bool], **labels: tuple[str, ...]) -> Condition:
    """Matches each series that has one of the given label values and passes `test`."""

    def find(context: EvaluationContext) -> Iterable[Series]:
        return [
            series
            for series in context.readings.series(metric)
            if test(series.value) and all(series.labels[key] in labels[key] for key in labels)
        ]

    return find


def above(metric: str, limit: float, **labels: tuple[str, ...]) -> Condition:
    """Corresponds to ``metric > limit``."""
    return where(metric, lambda value: value > limit, **labels)


def is_zero(metric: str) -> Condition:
    """Corresponds to ``metric == 0``."""
    return where(metric, lambda value: value == 0)


def increased(metric: str, window_s: float, **labels: tuple[str, ...]) -> Condition:
    """Corresponds to ``increase(metric[window]) > 0``.

    A counter that has not been seen before is assumed to have started at zero, so its first
    increase also matches.
    """
    select = above(metric, 0, **labels)

    def find(context: EvaluationContext) -> Iterable[Series]:
        found = []
        for series in select(context):
            memory = context.counters.setdefault(_key(metric, series), CounterState())
            if series.value > memory.value:
                memory.increased_ms = context.now_ms
            memory.value = series.value
            last_ms = memory.increased_ms
            if last_ms is not None and context.now_ms - last_ms < window_s * _MS_PER_S:
                found.append(series)
        return found

    return find


def growing(metric: str, window_s: float) -> Condition:
    """Matches a gauge that has been above zero for the whole window and has risen during it."""

    def find(context: EvaluationContext) -> Iterable[Series]:
        found = []
        for series in context.readings.series(metric):
            trend = context.trends.setdefault(_key(metric, series), deque(maxlen=_TREND_POINTS_MAX))
            trend.append((context.now_ms, series.value))
            while trend[0][0] < context.now_ms - window_s * _MS_PER_S:
                trend.popleft()
            if min(value for _, value in trend) > 0 and series.value > trend[0][1]:
                found.append(series)
        return found

    return find


def combined(left: str, right: str, combine: Callable[[float, float], float | None]) -> Condition:
    """Joins two metrics by their labels. A series matches unless `combine` returns None for it."""

    def find(context: EvaluationContext) -> Iterable[Series]:
        right_values = {_key("", each): each.value for each in context.readings.series(right)}
        found = []
        for series in context.readings.series(left):
            other = right_values.get(_key("", series))
            if other is not None and (value := combine(series.value, other)) is not None:
                found.append(Series(series.labels, value))
        return found

    return find


def either(*conditions: Condition) -> Condition:
    """Corresponds to ``a or b``."""
    return lambda context: [series for condition in conditions for series in condition(context)]


def both(first: Condition, second: Condition) -> Condition:
    """Corresponds to ``a and b``."""

    def find(context: EvaluationContext) -> Iterable[Series]:
        keys = {_key("", each) for each in second(context)}
        return [each for each in first(context) if _key("", each) in keys]

    return find


def _key(metric: str, series: Series) -> str:
    return f"{metric}{sorted(series.labels.items())}"
