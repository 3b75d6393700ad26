"""The building blocks of problem rules. Each has a local form and a PromQL form."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.observe.problems.readings import Series

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from rucket.observe.problems.readings import Readings

UP: Final = 'up{job="rucket"}'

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


type Finder = Callable[[EvaluationContext], Iterable[Series]]
"""Returns the series for which a condition currently holds on this node."""


@dataclass(frozen=True, slots=True)
class Condition:
    """A condition, as a node evaluates it and as Prometheus evaluates it for all nodes."""

    find: Finder
    promql: str


def promql_duration(seconds: float) -> str:
    """Formats a whole number of seconds in the largest unit that divides it, such as ``5m``."""
    units = (("d", 86_400), ("h", 3600), ("m", 60), ("s", 1))
    return next(f"{seconds // size:.0f}{unit}" for unit, size in units if seconds % size == 0)


def where(metric: str, test: Callable[[float], bool], **labels: tuple[str, ...]) -> Finder:
    """Matches each series that has one of the given label values and passes `test`."""

    def find(context: EvaluationContext) -> Iterable[Series]:
        return [
            series
            for series in context.readings.series(metric)
            if test(series.value) and all(series.labels[key] in labels[key] for key in labels)
        ]

    return find


def above(metric: str, limit: float, across: str = "", /, **labels: tuple[str, ...]) -> Condition:
    """Corresponds to ``metric > limit``.

    Args:
        across: how Prometheus aggregates the series of all nodes, such as ``max by (region)``.
    """
    return Condition(
        where(metric, lambda value: value > limit, **labels),
        f"{_aggregated(across, _selector(metric, labels))} > {limit}",
    )


def is_zero(metric: str, across: str = "") -> Condition:
    """Corresponds to ``metric == 0``."""
    return Condition(where(metric, lambda value: value == 0), f"{_aggregated(across, metric)} == 0")


def counted(condition: Condition, labels: str) -> Condition:
    """Makes Prometheus report the number of matching series for each value of `labels`."""
    return Condition(condition.find, f"count by ({labels}) ({condition.promql})")


def increased(
    metric: str, window_s: float, across: str = "", /, **labels: tuple[str, ...]
) -> Condition:
    """Corresponds to ``increase(metric[window]) > 0``.

    A node assumes that a new counter has started at zero, so its first increase also matches.
    """
    select = above(metric, 0, **labels).find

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

    increase = f"increase({_selector(metric, labels)}[{promql_duration(window_s)}])"
    return Condition(find, f"{_aggregated(across, increase)} > 0")


def increased_or_appeared(metric: str, window_s: float, **labels: tuple[str, ...]) -> Condition:
    """Like `increased`, for a series that starts at 1 and so shows no increase in Prometheus."""
    increase = increased(metric, window_s, **labels)
    offset = f"offset {promql_duration(window_s)}"
    return Condition(
        increase.find,
        f"{increase.promql}\nor\n({_selector(metric, labels)} > 0 unless {metric} {offset})\n"
        f"  and on (instance) {UP} {offset} == 1",
    )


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

    window = f"{metric}[{promql_duration(window_s)}]"
    return Condition(find, f"min_over_time({window}) > 0 and delta({window}) > 0")


def combined(left: str, right: str, combine: Callable[[float, float], float | None]) -> Finder:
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
    return Condition(
        lambda context: [series for each in conditions for series in each.find(context)],
        # The last match wins on a node, but the first match wins in PromQL.
        "\nor\n".join(each.promql for each in reversed(conditions)),
    )


def both(first: Condition, second: Condition) -> Condition:
    """Corresponds to ``a and b``."""

    def find(context: EvaluationContext) -> Iterable[Series]:
        keys = {_key("", each) for each in second.find(context)}
        return [each for each in first.find(context) if _key("", each) in keys]

    return Condition(find, f"{first.promql} and {second.promql}")


def _selector(metric: str, labels: dict[str, tuple[str, ...]]) -> str:
    matchers = ", ".join(
        f'{name}{"=~" if len(values) > 1 else "="}"{"|".join(values)}"'
        for name, values in labels.items()
    )
    return f"{metric}{{{matchers}}}" if matchers else metric


def _aggregated(across: str, expression: str) -> str:
    return f"{across} ({expression})" if across else expression


def _key(metric: str, series: Series) -> str:
    return f"{metric}{sorted(series.labels.items())}"
