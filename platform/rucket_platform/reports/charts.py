"""Renders interactive charts with Plotly."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import plotly.graph_objects as go
from markupsafe import escape
from plotly.offline import get_plotlyjs

from rucket_platform.reports.content import SeriesStyle

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.reports.content import Band, Chart, Series

# These colours suit light and dark backgrounds. Red and orange are reserved for failures.
_COLOURS = ("#0072b2", "#009e73", "#9467bd", "#56b4e9", "#a6a11c", "#8a8a8a", "#1fc7b6")
_FAILURE_COLOUR = "#e5202e"
_TEXT_COLOUR = "#7d8590"
_GRID = "rgba(125,133,144,0.25)"
_BAND_COLOURS = ("#d55e00", "#56b4e9", "#cc79a7", "#009e73", "#e69f00", "#0072b2", "#8a8a8a")
_BAND_OPACITY = 0.2
_BAND_WIDTH_MIN = 0.05
"""The minimum duration of a band. Shorter bands would be invisible and are drawn as lines."""
# Charts with more labelled bars are drawn horizontally, so that the labels fit on a phone.
_VERTICAL_BARS_MAX = 6
_BAR_HEIGHT_PX = 22
_MARGINS_PX = 90
_MINOR_TICK_DECADES_MAX = 3


def script() -> str:
    """Return the Plotly JavaScript source, for embedding in a self-contained page."""
    source: str = get_plotlyjs()
    return source


def render(chart: Chart) -> str:
    """Return the HTML of a chart. The page must include `script` once, before the first chart."""
    names = _category_labels(chart)
    is_horizontal = len(names) > _VERTICAL_BARS_MAX
    figure = go.Figure(
        [
            _trace(series, position, is_horizontal=is_horizontal)
            for position, series in enumerate(chart.series)
        ]
    )
    _add_bands(figure, chart.bands)
    axis = {"gridcolor": _GRID, "zeroline": False, "automargin": True}
    figure.update_layout(
        height=max(
            chart.height_px, _BAR_HEIGHT_PX * len(names) + _MARGINS_PX if is_horizontal else 0
        ),
        margin={"l": 8, "r": 8, "t": 8, "b": 8},
        paper_bgcolor="rgba(0,0,0,0)",
        plot_bgcolor="rgba(0,0,0,0)",
        font={"color": _TEXT_COLOUR, "family": "system-ui, sans-serif"},
        hovermode="x unified",
        barmode="group",
        legend={"orientation": "h", "y": 1, "yanchor": "bottom", "x": 0},
        showlegend=len(chart.series) > 1 or bool(chart.bands),
        xaxis={
            **axis,
            "title": {"text": chart.x_title},
            **_scale([x for series in chart.series for x in series.x], chart.is_x_logarithmic),
            **_x_range(chart),
        },
        yaxis={
            **axis,
            "title": {"text": chart.y_title},
            "rangemode": "normal" if chart.is_y_logarithmic else "tozero",
            **_scale([y for series in chart.series for y in series.y], chart.is_y_logarithmic),
        },
    )
    if is_horizontal:
        figure.update_layout(
            xaxis={"title": {"text": chart.y_title}, "type": "linear", "rangemode": "tozero"},
            yaxis={"title": {"text": chart.x_title}, "type": "category", "autorange": "reversed"},
        )
    html: str = figure.to_html(
        full_html=False,
        include_plotlyjs=False,
        config={"responsive": True, "displayModeBar": False},
    )
    return html


def _scale(
    values: Sequence[float | str | None],
    is_logarithmic: bool,  # noqa: FBT001 -- the only option
) -> dict[str, object]:
    """Return the options for a logarithmic axis, with ticks that suit its range.

    A short range gets ticks at 1, 2 and 5 in each decade. A long range gets only powers of ten.
    """
    positive = [value for value in values if isinstance(value, int | float) and value > 0]
    if not is_logarithmic or not positive:
        return {}
    decades = range(math.floor(math.log10(min(positive))), math.ceil(math.log10(max(positive))) + 1)
    digits = (1,) if len(decades) > _MINOR_TICK_DECADES_MAX else (1, 2, 5)
    ticks = [digit * 10.0**decade for decade in decades for digit in digits]
    return {"type": "log", "tickvals": ticks, "ticktext": [f"{tick:g}" for tick in ticks]}


def _x_range(chart: Chart) -> dict[str, object]:
    """Remove the x-axis padding of a scatter chart, so that it aligns with line charts."""
    x_values = [x for series in chart.series for x in series.x if isinstance(x, int | float)]
    has_points = any(series.drawing is SeriesStyle.POINTS for series in chart.series)
    if not has_points or not x_values or chart.is_x_logarithmic:
        return {}
    return {"range": [min(x_values), max(x_values)]}


def _category_labels(chart: Chart) -> list[str]:
    """Return the category labels of a bar chart."""
    return [
        x
        for series in chart.series[:1]
        for x in series.x
        if series.drawing is SeriesStyle.BARS and isinstance(x, str)
    ]


def _trace(series: Series, position: int, *, is_horizontal: bool) -> go.Bar | go.Scatter:
    colour = _FAILURE_COLOUR if series.is_failure else _COLOURS[position % len(_COLOURS)]
    x, y = list(series.x), list(series.y)
    if series.drawing is SeriesStyle.BARS:
        if is_horizontal:
            return go.Bar(name=series.name, x=y, y=x, orientation="h", marker={"color": colour})
        return go.Bar(name=series.name, x=x, y=y, marker={"color": colour})
    line = {"color": colour, "width": 2}
    if series.drawing is SeriesStyle.STEPS:
        line["shape"] = "hv"
    mode = "markers" if series.drawing is SeriesStyle.POINTS else "lines"
    marker = {"color": colour, "size": 6, "symbol": "x" if series.is_failure else "circle"}
    return go.Scatter(name=series.name, x=x, y=y, mode=mode, line=line, marker=marker)


def _add_bands(figure: go.Figure, bands: Sequence[Band]) -> None:
    """Add the bands to the chart.

    Labels on the chart itself would overlap, so each name is shown once in the legend instead.
    """
    names = list(dict.fromkeys(band.name for band in bands))
    for position, band in enumerate(bands):
        colour = _BAND_COLOURS[names.index(band.name) % len(_BAND_COLOURS)]
        is_instant = band.end - band.start < _BAND_WIDTH_MIN
        figure.add_shape(
            type="line" if is_instant else "rect",
            x0=band.start,
            x1=band.start if is_instant else band.end,
            y0=0,
            y1=1,
            yref="paper",
            layer="below",
            line={"color": colour, "dash": "dot", "width": 2 if is_instant else 0},
            fillcolor=colour,
            opacity=1 if is_instant else _BAND_OPACITY,
            name=str(escape(band.name)),
            legendgroup=f"band {band.name}",
            showlegend=band.name not in {earlier.name for earlier in bands[:position]},
        )
