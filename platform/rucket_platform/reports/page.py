"""Renders a report as a self-contained HTML file that needs no network access.

The page adapts to small and large screens and to light and dark themes. All text is escaped,
because test names, object keys and error messages come from the server under test.
"""

from __future__ import annotations

from functools import cache
from importlib.resources import files
from typing import TYPE_CHECKING

from jinja2 import Environment, FunctionLoader, StrictUndefined
from markupsafe import Markup

from rucket_platform.reports.charts import lay_out

if TYPE_CHECKING:
    from jinja2 import Template

    from rucket_platform.reports.content import Cell, Report, Table

_LARGE = 1000
_SMALL = 0.01


def html(report: Report) -> str:
    """Render the report as HTML."""
    return _template().render(report=report, style=Markup(_text("page.css")))


def format_cell(value: Cell) -> str:
    """Format a value for display, with four significant digits and thousands separators."""
    if value is None:
        return "\N{EN DASH}"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, int):
        return f"{value:,}"
    if isinstance(value, float):
        if value == 0 or abs(value) >= _LARGE:
            return f"{value:,.0f}"
        return f"{value:.2g}" if abs(value) < _SMALL else f"{value:.4g}"
    return value


def is_numeric(table: Table, column: int) -> bool:
    """Return whether a column contains only numbers and should be aligned to the right."""
    values = [row[column] for row in table.rows if row[column] is not None]
    return bool(values) and not any(isinstance(value, str) for value in values)


def _text(name: str) -> str:
    return (files("rucket_platform.reports") / name).read_text(encoding="utf-8")


@cache
def _template() -> Template:
    environment = Environment(
        loader=FunctionLoader(_text),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.filters["cell"] = format_cell
    environment.filters["is_numeric"] = is_numeric
    environment.filters["lay_out"] = lay_out
    environment.filters["kind"] = lambda block: type(block).__name__
    return environment.get_template("page.html.j2")
