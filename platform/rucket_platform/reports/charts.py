"""Lays out a chart for `chart.html.j2`, which draws it as SVG without any script.

All positions are percentages of the plot's width and height. The drawing therefore follows the
width of the screen, while its text keeps its size.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from itertools import groupby, pairwise
from typing import TYPE_CHECKING

from rucket_platform.reports.content import SeriesStyle

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket_platform.reports.content import Chart, Series

# These colours suit light and dark backgrounds. Red and orange are reserved for failures.
_COLOURS = ("#0072b2", "#009e73", "#9467bd", "#56b4e9", "#a6a11c", "#8a8a8a", "#1fc7b6")
_FAILURE_COLOUR = "#e5202e"
_BAND_COLOURS = ("#d55e00", "#56b4e9", "#cc79a7", "#009e73", "#e69f00", "#0072b2", "#8a8a8a")
_TICKS_MAX = 6
_MINOR_TICK_DECADES_MAX = 2


@dataclass(frozen=True, slots=True)
class Axis:
    """A scale from `low` to `high`, and the labels of its ticks by value."""

    low: float
    high: float
    ticks: dict[float, str]
    is_logarithmic: bool = False

    def percent(self, value: float) -> float:
        """Return the position of a value. Values outside the scale are drawn at its edge."""
        scale = math.log if self.is_logarithmic else float
        share = (scale(min(max(value, self.low), self.high)) - scale(self.low)) / (
            scale(self.high) - scale(self.low)
        )
        return round(100 * share, 1)


@dataclass(frozen=True, slots=True)
class Drawing:
    """The layout of a chart.

    Attributes:
        paths: Each series with its colour and its SVG path.
        band_colours: The colour of each band, by its name.
    """

    x: Axis
    y: Axis
    paths: list[tuple[Series, str, str]]
    band_colours: dict[str, str]


def lay_out(chart: Chart) -> Drawing:
    """Return the layout of a chart."""
    xs = [x for series in chart.series for x in series.x]
    labels = list(dict.fromkeys(x for x in xs if isinstance(x, str)))
    if labels:  # Only the ends are labelled, because long labels would cover one another.
        ticks = {0.0: labels[0], len(labels) - 1.0: labels[-1]}
        x_axis = Axis(0, max(1, len(labels) - 1), ticks)
    else:
        x_axis = _axis(map(float, xs), is_logarithmic=chart.is_x_logarithmic)
    ys = [y for series in chart.series for y in series.y if y is not None]
    y_axis = _axis([0, *ys], is_logarithmic=chart.is_y_logarithmic, ends_at_ticks=True)
    paths = []
    for number, series in enumerate(chart.series):
        places = (x_axis.percent(labels.index(x) if isinstance(x, str) else x) for x in series.x)
        heights = (None if y is None else round(100 - y_axis.percent(y), 1) for y in series.y)
        colour = _FAILURE_COLOUR if series.is_failure else _COLOURS[number % len(_COLOURS)]
        paths.append((series, colour, _path(zip(places, heights, strict=True), series.drawing)))
    names = dict.fromkeys(band.name for band in chart.bands)
    colours = {name: _BAND_COLOURS[n % len(_BAND_COLOURS)] for n, name in enumerate(names)}
    return Drawing(x_axis, y_axis, paths, colours)


def _axis(values: Iterable[float], *, is_logarithmic: bool, ends_at_ticks: bool = False) -> Axis:
    found = [value for value in values if value > 0 or not is_logarithmic] or [1.0]
    low, high = min(found), max(found)
    if low == high:
        low, high = (low / 2, high * 2) if is_logarithmic else (low, high + 1)
    if is_logarithmic:
        decades = range(math.floor(math.log10(low)), math.ceil(math.log10(high)) + 1)
        digits = (1,) if math.log10(high / low) > _MINOR_TICK_DECADES_MAX else (1, 2, 5)
        ticks = [digit * 10.0**decade for decade in decades for digit in digits]
    else:
        unit = 10.0 ** math.floor(math.log10((high - low) / _TICKS_MAX))
        step = next(n * unit for n in (1, 2, 5, 10) if (high - low) / (n * unit) <= _TICKS_MAX)
        ticks = [n * step for n in range(math.floor(low / step), math.ceil(high / step) + 1)]
    if ends_at_ticks:
        low = max((tick for tick in ticks if tick <= low), default=low)
        high = min((tick for tick in ticks if tick >= high), default=high)
    shown = {tick: f"{tick:,.10g}" for tick in ticks if low <= tick <= high}
    return Axis(low, high, shown, is_logarithmic)


def _path(points: Iterable[tuple[float, float | None]], style: SeriesStyle) -> str:
    """Return an SVG path with a gap for each missing value. A lone point becomes a dot."""
    runs = [list(run) for is_gap, run in groupby(points, lambda it: it[1] is None) if not is_gap]
    if style is SeriesStyle.POINTS:
        runs = [[point] for point in dict.fromkeys(point for run in runs for point in run)]
    segment = "H{}V{}" if style is SeriesStyle.STEPS else "L{} {}"
    return "".join(
        "M{} {}".format(*run[0]) + ("".join(segment.format(*to) for _, to in pairwise(run)) or "h0")
        for run in runs
    )
