"""Renders a benchmark's result for the terminal, and as Markdown, HTML and JSON."""

import sys
from collections.abc import Iterable
from dataclasses import asdict
from pathlib import Path

import msgspec
from rich import box
from rich.console import Console
from rich.table import Table as TerminalTable

from loadtests.bench.reporting.results import Result, Run
from rucket_platform.reports.content import Cell, Facts, Report, Section, Table, Text
from rucket_platform.reports.page import format_cell, html, is_numeric
from rucket_platform.terminal_text import unescaped

FORMAT_VERSION = 2
FILE_WIDTH = 200


def print_result(result: Result) -> None:
    """Print the paragraphs, the tables and the verdict."""
    console = Console(file=unescaped(sys.stdout), markup=False, highlight=False, emoji=False)
    if not console.is_terminal:
        console.width = FILE_WIDTH
    for block in (*result.blocks, Text(result.verdict.sentence)):
        if isinstance(block, Text):
            console.print(block.text, soft_wrap=True)
        elif isinstance(block, Table):
            table = TerminalTable(title=block.title, box=box.SIMPLE_HEAD)
            for number, column in enumerate(block.columns):
                is_number = is_numeric(block, number)
                table.add_column(column, justify="right" if is_number else "left", overflow="fold")
            for row in block.rows:
                table.add_row(*map(format_cell, row))
            console.print(table)


def markdown_table(table: Table) -> str:
    """Format a table without its title. Numeric columns are aligned to the right."""

    def line(cells: Iterable[Cell]) -> str:
        return "| " + " | ".join(format_cell(cell).replace("|", r"\|") for cell in cells) + " |"

    rule = "".join("---:|" if is_numeric(table, n) else "---|" for n in range(len(table.columns)))
    return "\n".join([line(table.columns), f"|{rule}", *map(line, table.rows)])


def write_report(result: Result, run: Run, directory: Path, name: str) -> None:
    """Write `index.html`, `NAME.md` and `NAME.json` into `directory`."""
    facts: tuple[tuple[str, Cell], ...] = tuple(run.machine.items())
    facts += (("cores used by other programs", run.other_cores),)
    paragraphs = [
        f"# {result.title}",
        f"`{run.command}`",
        f"Commit {run.commit}, {run.date}.",
        result.verdict.sentence,
        markdown_table(Table("", ("machine", ""), facts)),
    ]
    for block in result.blocks:
        if isinstance(block, Text):
            paragraphs.append(block.text)
        elif isinstance(block, Table):
            paragraphs += [f"## {block.title}", markdown_table(block)]
    about = Facts((("command", run.command), ("commit", run.commit), ("date", run.date), *facts))
    page = Report(result.title, result.verdict, about, (Section("Results", tuple(result.blocks)),))
    document = {
        "format_version": FORMAT_VERSION,
        **asdict(run),
        **result.data,
        "tables": result.tables,
        "published": result.published or result.tables,
    }
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "index.html").write_text(html(page), encoding="utf-8")
    (directory / f"{name}.md").write_text("\n\n".join(paragraphs) + "\n", encoding="utf-8")
    (directory / f"{name}.json").write_bytes(msgspec.json.format(msgspec.json.encode(document)))
