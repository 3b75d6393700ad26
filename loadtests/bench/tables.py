"""Prints report tables on the terminal."""

from rich import box
from rich.console import Console
from rich.table import Table as Rows

from rucket_platform.reports.content import Table
from rucket_platform.reports.page import format_cell, is_numeric


def print_table(table: Table, console: Console) -> None:
    """Print a table with its numeric columns aligned to the right."""
    rows = Rows(title=table.title, box=box.SIMPLE_HEAD)
    for number, column in enumerate(table.columns):
        rows.add_column(column, justify="right" if is_numeric(table, number) else "left")
    for row in table.rows:
        rows.add_row(*map(format_cell, row))
    console.print(rows)
