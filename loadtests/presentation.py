"""Renders the report of a load test as HTML, JUnit and text."""

from __future__ import annotations

import json
import math
from typing import TYPE_CHECKING, Any

from loadtests.outcome import FIGURES, FILE_NAME, to_json
from loadtests.recording import merged
from loadtests.samples import cpu_cores, gauge_values, rates
from loadtests.thresholds import TOTAL
from loadtests.verdict import judge
from rucket_platform.reports.content import (
    Band,
    Case,
    Chart,
    Facts,
    Items,
    Report,
    Section,
    Series,
    SeriesStyle,
    Table,
    Text,
    Verdict,
)
from rucket_platform.reports.content import Outcome as CaseOutcome
from rucket_platform.reports.junit import junit_xml
from rucket_platform.reports.page import format_cell, html
from rucket_platform.terminal_text import one_line

if TYPE_CHECKING:
    from collections.abc import Sequence

    from loadtests.outcome import Outcome
    from loadtests.rate_search import RateSearch
    from loadtests.verdict import Judgment
    from rucket_platform.reports.content import Block

_STALL_SHOWN_S = 1.0
_PERCENTILES = (("p50", 0.50), ("p95", 0.95), ("p99", 0.99), ("max", 1))
_MISMATCHES_SHOWN = 50
_COLUMNS_MAX = 40
_FSYNC = "rucket_wal_fsync_duration_seconds"


def report_files(outcome: Outcome) -> dict[str, str | bytes]:
    """Return the report's files by name."""
    judgment = judge(outcome)
    return {
        "index.html": html(_report(outcome, judgment)),
        FILE_NAME: to_json(outcome, judgment.to_plain()),
        "junit.xml": junit_xml(judgment.cases),
    }


def skipped_report_files(
    profile: str, product: str, reason: str, exit_code: int
) -> dict[str, str | bytes]:
    """Return the report of a workload that the server does not support."""
    verdict = Verdict(None, reason, is_incomplete=True)
    result = CaseOutcome.ERROR if exit_code else CaseOutcome.SKIPPED
    plain = {"exit_code": exit_code, "summary": reason, "problems": [reason], "warnings": []}
    return {
        "index.html": html(Report(f"Load: {profile}", verdict, Facts((("server", product),)), ())),
        FILE_NAME: json.dumps({"verdict": plain, "figures": {}}),
        "junit.xml": junit_xml([Case(f"load {profile}", "the workload ran", result, 0, reason)]),
    }


def operations_table(outcome: Outcome) -> Table:
    """Return the figures of each operation."""
    return _figures_table("", "operation", outcome.figures())


def endpoints_table(outcome: Outcome) -> Table:
    """Return the figures and the longest stall of each endpoint."""
    stalls = {url: stall.duration_s for url, stall in outcome.recording.stalls.items()}
    figures = {
        url: outcome.figures_of(found) | {"stall": stalls.get(url)}
        for url, found in sorted(outcome.recording.by_endpoint.items())
    }
    return _figures_table("By endpoint", "endpoint", figures, "stall s")


def generator_cost(outcome: Outcome) -> str:
    """Describe the CPU time that the workers used during the measurement."""
    cores = sum(load.cpu_s / load.elapsed_s for load in outcome.recording.workers)
    if outcome.aborted or not cores:
        return "The generator's CPU time is unknown."
    rate = outcome.figures()[TOTAL]["throughput"] / cores
    return f"The generator used {cores:.2f} cores, or one core per {rate:,.0f} requests per second."


def table_text(table: Table) -> str:
    """Format a table for a terminal."""
    rows = [
        table.columns,
        *(tuple(one_line(format_cell(cell)) for cell in row) for row in table.rows),
    ]
    first_width, *widths = (max(map(len, column)) for column in zip(*rows, strict=True))
    return "\n".join(
        "  ".join((first.ljust(first_width), *map(str.rjust, rest, widths, strict=False)))
        for first, *rest in rows
    )


def _figures_table(
    title: str, subject: str, figures: dict[str, dict[str, Any]], *more: str
) -> Table:
    return Table(
        title,
        (subject, *FIGURES.values(), *more),
        tuple((name, *found.values()) for name, found in figures.items()),
        frozenset(number for number, found in enumerate(figures.values()) if found["errors"]),
    )


def _report(outcome: Outcome, judgment: Judgment) -> Report:
    notes = {"Problems": judgment.problems, "Warnings": judgment.warnings}
    sections = [Section(title, (Items(items),)) for title, items in notes.items() if items]
    if outcome.steps:
        sections.append(_knee(outcome))
    if outcome.search:
        sections.append(_search(outcome.search))
    sections += [_overview(outcome), _timeline(outcome), _histograms(outcome), _errors(outcome)]
    sections.append(_generator(outcome))
    if outcome.samples:
        sections.append(_server(outcome))
    return Report(
        title=f"Load on {outcome.target}: {outcome.profile}, {outcome.shape}",
        verdict=judgment.verdict,
        about=Facts(
            (
                ("server", outcome.product),
                ("started", outcome.started),
                ("took", f"{outcome.duration_s:.0f} s, warm-up {outcome.warm_up_s:.0f} s"),
                *outcome.settings.items(),
                ("client machine", outcome.machine),
            )
        ),
        sections=tuple(sections),
    )


def _overview(outcome: Outcome) -> Section:
    recording = outcome.recording
    blocks: list[Block] = [operations_table(outcome), endpoints_table(outcome)]
    if first_bytes := tuple(
        (name, *(found.percentile_ms(share) for share in (0.5, 0.99, 0.999, 1)))
        for name, found in sorted(recording.first_byte.items())
    ):
        columns = ("operation", "p50 ms", "p99 ms", "p99.9 ms", "max ms")
        blocks.append(Table("Time to first byte", columns, first_bytes))
    if outcome.checks:
        rows = tuple(
            (check.operation, check.what, check.limit, check.measured, check.kept)
            for check in outcome.checks
        )
        failed = frozenset(n for n, check in enumerate(outcome.checks) if not check.kept)
        columns = ("operation", "threshold", "limit", "measured", "passed")
        blocks.append(Table("Thresholds", columns, rows, failed))
    if mismatches := recording.wrong_bytes:
        shown = tuple((text,) for text in mismatches[:_MISMATCHES_SHOWN])
        failed = frozenset(range(len(shown)))
        blocks.append(Table("Wrong data", ("mismatch",), shown, failed, is_long=True))
    elif count := recording.verified_reads:
        blocks.append(
            Text(f"{count:,} reads were compared with their writes, and all bytes matched.")
        )
    return Section("Operations", tuple(blocks))


def _search(search: RateSearch) -> Section:
    trials, label = search.trials, f"p{search.percentile} ms"
    series = [
        Series(
            name,
            tuple(trial.rate for trial in trials if bool(trial.problem) == is_failure),
            tuple(trial.latency_ms for trial in trials if bool(trial.problem) == is_failure),
            SeriesStyle.POINTS,
            is_failure=is_failure,
        )
        for name, is_failure in (("passed", False), ("failed", True))
    ]
    series.append(
        Series("target", (0, 1.05 * max(trial.rate for trial in trials)), (search.latency_ms,) * 2)
    )
    chart = Chart(
        "Latency by rate", "operations per second", label, tuple(series), is_y_logarithmic=True
    )
    table = Table(
        "",
        ("rate", "succeeded /s", label, "result"),
        tuple((t.rate, t.throughput, t.latency_ms, t.problem or "passed") for t in trials),
        frozenset(number for number, trial in enumerate(trials) if trial.problem),
    )
    note = Text("The following sections show the best trial, or the last trial of a failed search.")
    return Section("Rate search", (chart, table, note))


def _generator(outcome: Outcome) -> Section:
    rows = tuple(
        (number, 100 * load.cpu_s / load.elapsed_s, 100 * load.waiting_s / load.elapsed_s)
        for number, load in enumerate(outcome.recording.workers, 1)
    )
    columns = ("worker", "CPU, % of a core", "waiting for a core, %")
    return Section("The load generator", (Text(generator_cost(outcome)), Table("", columns, rows)))


def _timeline(outcome: Outcome) -> Section:
    seconds = range(math.ceil(outcome.duration_s))
    by_second = [merged(outcome.recording.by_second.get(second, {}).values()) for second in seconds]
    bands: tuple[Band, ...] = ()
    if (stall := outcome.longest_stall) and stall.duration_s >= _STALL_SHOWN_S:
        bands = (Band("longest stall", stall.start_s, stall.start_s + stall.duration_s),)
    axis = tuple(float(second) for second in seconds)
    latency = Chart(
        "Latency of all operations",
        "seconds",
        "ms",
        tuple(
            Series(label, axis, tuple(totals.waits.percentile_ms(share) for totals in by_second))
            for label, share in _PERCENTILES
        ),
        bands,
        is_y_logarithmic=True,
    )
    throughput = Chart(
        "Completed operations per second",
        "seconds",
        "per second",
        (
            Series("succeeded", axis, tuple(float(totals.latency.count) for totals in by_second)),
            Series(
                "failed",
                axis,
                tuple(float(totals.errors.total()) for totals in by_second),
                is_failure=True,
            ),
        ),
        bands,
    )
    users = Chart(
        "Users",
        "seconds",
        "users",
        (
            Series(
                "users",
                tuple(at_s for at_s, _ in outcome.users),
                tuple(float(count) for _, count in outcome.users),
                SeriesStyle.STEPS,
            ),
        ),
        height_px=200,
    )
    return Section("Over time", (latency, throughput, users))


def _knee(outcome: Outcome) -> Section:
    steps = outcome.steps
    chart = Chart(
        "Throughput by number of users",
        "users",
        "operations per second",
        (
            Series(
                "throughput",
                tuple(float(step.users) for step in steps),
                tuple(step.throughput for step in steps),
            ),
        ),
    )
    rows = tuple((step.users, step.throughput, step == outcome.knee) for step in steps)
    return Section(
        "Saturation point", (chart, Table("", ("users", "operations per second", "knee"), rows))
    )


def _histograms(outcome: Outcome) -> Section:
    charts = []
    for name, found in outcome.operations().items():
        columns = found.waits.columns(_COLUMNS_MAX)
        charts.append(
            Chart(
                name,
                "ms",
                "requests",
                (
                    Series(
                        name,
                        tuple(round(start_ms, 3) for start_ms, _ in columns),
                        tuple(float(count) for _, count in columns),
                        SeriesStyle.STEPS,
                    ),
                ),
                is_x_logarithmic=True,
                height_px=220,
            )
        )
    return Section("Distribution of latencies", tuple(charts))


def _errors(outcome: Outcome) -> Section:
    rows = [
        (name, code, count)
        for name, found in outcome.operations().items()
        for code, count in found.errors.most_common()
    ]
    if not rows:
        return Section("Errors", (Text("None."),))
    failed = frozenset(range(len(rows)))
    return Section("Errors", (Table("", ("operation", "code", "count"), tuple(rows), failed),))


def _server(outcome: Outcome) -> Section:
    samples = outcome.samples
    charts = [
        _sample_chart("CPU of the server's processes", "cores", cpu_cores(samples)),
        _sample_chart(
            "Commands waiting to be written to the log",
            "waiting",
            gauge_values(samples, "rucket_wal_pending_entries"),
        ),
        _sample_chart(
            "Log entries written", "per second", rates(samples, "rucket_wal_appends_total")
        ),
        _sample_chart(
            "Time spent in log fsyncs", "seconds per second", rates(samples, f"{_FSYNC}_sum")
        ),
        _sample_chart("Log fsyncs", "per second", rates(samples, f"{_FSYNC}_count")),
    ]
    found = tuple(chart for chart in charts if chart is not None)
    if not found:
        return Section(
            "The server",
            (
                Text(
                    "Process statistics and server metrics could not be collected for this target."
                ),
            ),
        )
    return Section("The server", found)


def _sample_chart(title: str, unit: str, points: Sequence[tuple[float, float]]) -> Chart | None:
    if not points:
        return None
    series = Series(title, tuple(at_s for at_s, _ in points), tuple(value for _, value in points))
    return Chart(title, "seconds", unit, (series,), height_px=220)
