"""Formats Markdown tables, and replaces the generated blocks of a page."""

import re
from collections.abc import Iterable, Sequence

MISSING = "-"

Cell = str | float | None


class MarkerError(Exception):
    """A page lacks the markers of a generated block."""


def number(value: float) -> str:
    """Format a measurement with about three significant digits. Whole numbers are not rounded."""
    if isinstance(value, int) or value >= 100:
        return f"{value:,.0f}"
    return f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def table(columns: Sequence[str], rows: Iterable[Sequence[Cell]]) -> str:
    """Format a table with the first column aligned left and the other columns aligned right."""
    lines = [_line(columns), "|---|" + "---:|" * (len(columns) - 1), *map(_line, rows)]
    return "\n".join(lines)


def _line(cells: Sequence[Cell]) -> str:
    texts = (
        MISSING if cell is None else cell if isinstance(cell, str) else number(cell)
        for cell in cells
    )
    return f"| {' | '.join(texts)} |"


def replace_block(page: str, name: str, content: str) -> str:
    """Return the page with new content between the markers of the block `name`.

    Raises:
        MarkerError: The page does not have exactly one such block.
    """
    begin, end = f"<!-- generated: {name} -->", f"<!-- end: {name} -->"
    block = re.compile(f"{re.escape(begin)}.*?{re.escape(end)}", re.DOTALL)
    replaced, count = block.subn(lambda _: f"{begin}\n\n{content}\n\n{end}", page)
    if count != 1:
        raise MarkerError(
            f"the page must contain the markers {begin} and {end} exactly once, in that order"
        )
    return replaced
