"""Renders the benchmark report as a terminal table, JSON and Markdown."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from rich import box
from rich.console import Console
from rich.table import Table

from loadtests.bench.client_limits import ClientLimit
from loadtests.bench.figures import Ratio, Summary
from loadtests.bench.gate import Cost, Verdict
from loadtests.bench.limits import LimitSummary

FORMAT_VERSION = 2
EMPTY_CELL = "-"

COLUMNS = (
    "workload",
    "store",
    "per s",
    "rounds min..max",
    "MiB/s",
    "p50 ms",
    "p99 ms",
    "server CPU µs",
    "client CPU µs",
    "PSS MiB",
    "target ÷ this",
)
LIMIT_COLUMNS = ("workload", "limit", "per s", "limit per s", "ratio", "goal")
NOT_ON_TERMINAL = {"rounds min..max", "client CPU µs"}


@dataclass(frozen=True, slots=True)
class Report:
    """The results of a completed benchmark."""

    command: str
    date: str
    commit: str
    quick: bool
    machine: Mapping[str, str]
    servers: Mapping[str, str]
    summaries: Sequence[Summary]
    ratios: Sequence[Ratio]
    client_limits: Sequence[ClientLimit] = ()
    limits: Sequence[LimitSummary] = ()
    costs: Sequence[Cost] = ()
    verdicts: Sequence[Verdict] = ()


def write_report(report: Report, directory: Path) -> None:
    """Write `bench.json` and `bench.md` into `directory`."""
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "bench.json").write_text(to_json(report), encoding="utf-8")
    (directory / "bench.md").write_text(to_markdown(report), encoding="utf-8")


def to_json(report: Report) -> str:
    """Serialize the report as a JSON object."""
    return json.dumps({"format_version": FORMAT_VERSION, **asdict(report)}, indent=2) + "\n"


def to_markdown(report: Report) -> str:
    """Render the report as Markdown, with the command, the machine and the results."""
    lines = [
        "# Benchmark",
        "",
        f"`{report.command}`",
        "",
        f"Commit {report.commit}, {report.date}." + _quick_run_warning(report),
        "",
        "| machine | |",
        "|---|---|",
        *(f"| {name} | {value} |" for name, value in report.machine.items()),
        "",
        "| store | reported by the server |",
        "|---|---|",
        *(f"| {name} | {value} |" for name, value in report.servers.items()),
        "",
        _markdown_row(COLUMNS),
        "|---|---|" + "---:|" * (len(COLUMNS) - 2),
        *(_markdown_row(row) for row in rows(report)),
        "",
        *_limit_lines(report),
        *_client_limit_lines(report),
    ]
    return "\n".join(lines)


def _limit_lines(report: Report) -> list[str]:
    if not report.limits:
        return []
    return [
        "Compared with the machine's limits:",
        "",
        _markdown_row(LIMIT_COLUMNS),
        "|---|---|" + "---:|" * (len(LIMIT_COLUMNS) - 2),
        *(_markdown_row(_limit_row(limit)) for limit in report.limits),
        "",
    ]


def _limit_row(limit: LimitSummary) -> tuple[str, ...]:
    return (
        limit.name,
        limit.limit,
        _number(limit.target_per_second),
        _number(limit.limit_per_second),
        f"{limit.ratio:.2f} ({limit.ratio_low:.2f}..{limit.ratio_high:.2f})",
        f"{limit.wanted:.1f}" + ("" if limit.is_met else ", missed"),
    )


def _client_limit_lines(report: Report) -> list[str]:
    if not report.client_limits:
        return []
    lines = [
        "Workloads that may be limited by the client's CPU (at least half of its maximum rate):",
        "",
    ]
    for limit in report.client_limits:
        ratios = ", ".join(
            f"{ratio_max:.1f} over {peer}" for peer, ratio_max in limit.ratios_max.items()
        )
        lines.append(
            f"- {limit.workload}: the client uses {_number(limit.client_cpu_us)} µs of CPU "
            f"time per request, which allows at most {_number(limit.per_second_max)} "
            f"requests per second. The target reaches {limit.reached:.0%} of that rate."
            + (f" The highest possible speedup is {ratios}." if ratios else "")
            + (
                f" The client spends this time in {'; '.join(limit.functions)}."
                if limit.functions
                else ""
            )
        )
    return [*lines, ""]


def print_report(report: Report, console: Console) -> None:
    """Print the results as a table."""
    visible_columns = [number for number, name in enumerate(COLUMNS) if name not in NOT_ON_TERMINAL]
    table = Table(
        title=f"{report.commit}, {report.date}.{_quick_run_warning(report)}", box=box.SIMPLE_HEAD
    )
    for number in visible_columns:
        table.add_column(COLUMNS[number], justify="left" if number < 2 else "right", no_wrap=True)
    previous = ""
    for row in rows(report):
        first = "" if row[0] == previous else row[0]
        table.add_row(first, *(row[number] for number in visible_columns[1:]))
        previous = row[0]
    console.print(table)
    if report.limits:
        limits_table = Table(title="compared with the machine's limits", box=box.SIMPLE_HEAD)
        for number, name in enumerate(LIMIT_COLUMNS):
            limits_table.add_column(name, justify="left" if number < 2 else "right", no_wrap=True)
        for limit in report.limits:
            limits_table.add_row(*_limit_row(limit))
        console.print(limits_table)
    for line in _client_limit_lines(report):
        console.print(line, markup=False, highlight=False)


def rows(report: Report) -> list[tuple[str, ...]]:
    """Return a row for each workload and store, with cells in the order of `COLUMNS`."""
    ratios = {(ratio.workload, ratio.peer): ratio for ratio in report.ratios}
    return [
        _row(summary, ratios.get((summary.workload, summary.store))) for summary in report.summaries
    ]


def _row(summary: Summary, ratio: Ratio | None) -> tuple[str, ...]:
    return (
        summary.workload,
        summary.store,
        _number(summary.per_second),
        f"{_number(summary.per_second_min)}..{_number(summary.per_second_max)}",
        _number(summary.mib_per_second),
        f"{summary.p50_ms:.2f}",
        f"{summary.p99_ms:.2f}",
        _number(summary.server_cpu_us_per_unit),
        _number(summary.client_cpu_us_per_unit),
        _number(summary.server_pss_mib),
        f"{ratio.median:.2f} ({ratio.low:.2f}..{ratio.high:.2f})" if ratio else EMPTY_CELL,
    )


def _number(value: float | None) -> str:
    """Format a number with one decimal place, or with none if it is 100 or more."""
    if value is None:
        return EMPTY_CELL
    if value >= 100:
        return f"{value:,.0f}"
    return f"{value:.1f}"


def _markdown_row(cells: Sequence[str]) -> str:
    return f"| {' | '.join(cells)} |"


def _quick_run_warning(report: Report) -> str:
    return " This was a quick run, so do not publish its figures." if report.quick else ""
