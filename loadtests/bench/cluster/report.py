"""Renders the cluster benchmark's report as terminal tables, HTML and JSON."""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from rich.console import Console

from loadtests.bench.cluster.clients import READ, WRITE
from loadtests.bench.cluster.figures import (
    MB,
    SLOWDOWN_MAX,
    WAIT_S_MAX,
    FailoverResults,
    NodeLossResult,
)
from loadtests.bench.figures import DISTRIBUTION_SHARES, Ratio, Summary
from loadtests.bench.tables import print_table
from rucket_platform.reports.content import (
    Band,
    Cell,
    Chart,
    Facts,
    Report,
    Section,
    Series,
    SeriesStyle,
    Table,
    Text,
    Verdict,
)
from rucket_platform.reports.page import html

FORMAT_VERSION = 2
FAILOVER_METHOD = (
    "All processes of a node are killed at once while users write and read. A user whose request "
    "fails retries on another node. The result is the longest wait of any user. Each killed node "
    "is restarted before the next node is killed."
)
LOSS_METHOD = (
    "All processes of a voter are suspended and its data is deleted. Like a machine that has "
    "disappeared, the node neither responds nor refuses connections. The failure counts as "
    "detected when `rucket cluster list-nodes` reports it. Then either an empty node with the "
    "same name replaces the lost node, or the cluster continues without it. Repair is complete "
    "when no node has reported missing data for five seconds. These five seconds are not "
    "included in the repair time. Half of the bytes are in 1 MiB objects, which are "
    "erasure-coded with four or more nodes. The rest are in 256 KiB objects with three "
    "replicas. Users send requests for 1 KiB and 64 KiB objects throughout."
)
THROUGHPUT_METHOD = (
    "The connections are spread over all nodes of a store. Every store syncs its writes, and "
    "every object has a distinct body. Each round measures every store in turn. The figures are "
    "the medians of the rounds. CPU time covers all processes of a store, including idle work."
)


@dataclass(frozen=True, slots=True)
class ClusterReport:
    """The results of a completed cluster benchmark.

    Attributes:
        member_count: The cluster size in the failover and throughput measurements.
        seconds: The duration of each part, by name.
    """

    command: str
    date: str
    commit: str
    machine: Mapping[str, str]
    member_count: int
    deaths: Sequence[FailoverResults]
    losses: Sequence[NodeLossResult]
    summaries: Sequence[Summary]
    ratios: Sequence[Ratio]
    seconds: Mapping[str, float]


def write_report(report: ClusterReport, directory: Path) -> None:
    """Write `index.html` and `cluster.json` into `directory`."""
    text = json.dumps({"format_version": FORMAT_VERSION, **asdict(report)}, indent=2) + "\n"
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "cluster.json").write_text(text, encoding="utf-8")
    (directory / "index.html").write_text(html(to_page(report)), encoding="utf-8")


def print_report(report: ClusterReport, console: Console) -> None:
    """Print the results as tables."""
    for build_table in (failover_table, loss_table, client_latency_table, throughput_table):
        table = build_table(report)
        if table.rows:
            print_table(table, console)


def to_page(report: ClusterReport) -> Report:
    """Build the HTML report, with results, charts and a description of each method."""
    facts: tuple[tuple[str, Cell], ...] = (
        ("command", report.command),
        ("commit", report.commit),
        ("date", report.date),
        *report.machine.items(),
        *((f"{part}, s", round(duration_s)) for part, duration_s in report.seconds.items()),
    )
    return Report(
        title="Cluster benchmark",
        verdict=_verdict(report),
        about=Facts(facts),
        sections=tuple(_sections(report)),
    )


def _sections(report: ClusterReport) -> Iterator[Section]:
    """Yield a section for each part that was measured."""
    if report.deaths:
        yield Section("Node failure", (Text(FAILOVER_METHOD), failover_table(report)))
    if report.losses:
        tables = (loss_table(report), client_latency_table(report))
        charts = _loss_charts(report.losses)
        yield Section("Permanent loss of a node", (Text(LOSS_METHOD), *tables, *charts))
    if report.summaries:
        charts = [_rate_chart(report), *_latency_charts(report.summaries)]
        yield Section("Throughput", (Text(THROUGHPUT_METHOD), throughput_table(report), *charts))


def _verdict(report: ClusterReport) -> Verdict:
    if not (report.deaths or report.losses):
        return Verdict(
            None, "Throughput was measured for information only. No target is defined for it."
        )
    missed = [
        *(
            f"a write fails or waits longer than {WAIT_S_MAX:g} s when a {each.whose} dies"
            for each in report.deaths
            if not each.meets_goal
        ),
        *(
            f"users' p99 latency at least doubles while a lost node is {each.remedy}"
            for each in report.losses
            if not each.meets_goal
        ),
    ]
    if missed:
        return Verdict(False, f"Targets missed: {'; '.join(missed)}.")  # noqa: FBT003 -- that is the verdict
    return Verdict(
        True,  # noqa: FBT003 -- that is the verdict
        f"No write waits longer than {WAIT_S_MAX:g} s when a node fails, and the p99 latency "
        "during the repair stays below twice its normal value.",
    )


def failover_table(report: ClusterReport) -> Table:
    """Build the failover table, with a row for each role."""
    return Table(
        f"impact of one node failing in a {report.member_count}-node cluster",
        (
            "killed node",
            "kills",
            "slowest write (s): p50",
            "p99",
            "failed attempts",
            "failed requests",
            "target met",
        ),
        tuple(
            (
                each.whose,
                len(each.longest_write_s),
                round(each.p50_s, 2),
                round(each.p99_s, 2),
                each.failed_try_count,
                each.lost_request_count,
                _goal_cell(is_missed=not each.meets_goal),
            )
            for each in report.deaths
        ),
        frozenset(number for number, each in enumerate(report.deaths) if not each.meets_goal),
    )


def loss_table(report: ClusterReport) -> Table:
    """Build the repair table, with a row for each recovery action."""
    return Table(
        "permanent loss of a node",
        (
            "remedy",
            "nodes",
            "time to detection (s)",
            "time to full repair (s)",
            "MB",
            "MB/s",
        ),
        tuple(
            (
                each.remedy.value,
                each.member_count,
                round(each.failed_after_s, 1),
                round(each.whole_after_s, 1),
                round(each.size_bytes / MB),
                round(each.mb_per_second, 1),
            )
            for each in report.losses
        ),
    )


def client_latency_table(report: ClusterReport) -> Table:
    """Build the table of client latency during repair, by recovery action and request method."""
    rows = [(each, method) for each in report.losses for method in (READ, WRITE)]
    missed = {n for n, (each, method) in enumerate(rows) if each.slowdown(method) >= SLOWDOWN_MAX}
    return Table(
        "client latency during the repair",
        ("remedy", "requests", "p99 ms before", "p99 ms during", "ratio", "target met"),
        tuple(
            (
                each.remedy.value,
                method,
                round(each.before_p99_ms[method], 1),
                round(each.during_p99_ms[method], 1),
                round(each.slowdown(method), 2),
                _goal_cell(is_missed=number in missed),
            )
            for number, (each, method) in enumerate(rows)
        ),
        frozenset(missed),
    )


def _goal_cell(*, is_missed: bool) -> str:
    return "missed" if is_missed else "yes"


def throughput_table(report: ClusterReport) -> Table:
    """Build the throughput table, with a row for each workload and store."""
    ratios = {(ratio.workload, ratio.peer): ratio for ratio in report.ratios}
    target = f"{report.member_count} nodes"
    return Table(
        "throughput",
        (
            "workload",
            "store",
            "per second",
            "p50 ms",
            "p90 ms",
            "p99 ms",
            "p99.9 ms",
            "longest ms",
            "server CPU µs",
            f"{target} ÷ this",
            f"CPU of {target} ÷ this",
        ),
        tuple(
            (
                row.workload,
                row.store,
                round(row.per_second, 1),
                *(round(row.percentile_ms(share), 2) for share in (0.5, 0.9, 0.99, 0.999, 1.0)),
                cpu_us if (cpu_us := row.server_cpu_us_per_unit) is None else round(cpu_us),
                *_ratio_cells(ratios.get((row.workload, row.store))),
            )
            for row in report.summaries
        ),
    )


def _ratio_cells(ratio: Ratio | None) -> tuple[Cell, Cell]:
    if ratio is None:
        return None, None
    return round(ratio.median, 2), None if ratio.cpu_median is None else round(ratio.cpu_median, 2)


def _loss_charts(losses: Sequence[NodeLossResult]) -> list[Chart]:
    received = Chart(
        "Data received from peers",
        "seconds since the repair began",
        "MB",
        tuple(
            Series(
                each.remedy.value,
                tuple(at_s for at_s, _ in each.course),
                tuple(size_bytes / MB for _, size_bytes in each.course),
            )
            for each in losses
        ),
    )
    latency_charts = [
        Chart(
            f"Client p99 latency over time, before and after the node is {each.remedy.value}",
            "seconds since the repair began",
            "ms",
            tuple(
                Series(
                    method,
                    tuple(float(second) for second, _ in points),
                    tuple(p99_ms for _, p99_ms in points),
                )
                for method, points in each.waits.items()
            ),
            (Band("under-replicated", 0.0, each.whole_after_s),),
            is_y_logarithmic=True,
        )
        for each in losses
    ]
    return [received, *latency_charts]


def _rate_chart(report: ClusterReport) -> Chart:
    fastest: dict[str, float] = {}
    for row in report.summaries:
        fastest[row.workload] = max(row.per_second, fastest.get(row.workload, 0.0))
    return Chart(
        "Requests per second, relative to the fastest store",
        "",
        "% of the fastest",
        tuple(
            Series(
                store,
                tuple(row.workload for row in found),
                tuple(100 * row.per_second / fastest[row.workload] for row in found),
                SeriesStyle.BARS,
            )
            for store in dict.fromkeys(row.store for row in report.summaries)
            if (found := [row for row in report.summaries if row.store == store])
        ),
    )


def _latency_charts(summaries: Sequence[Summary]) -> list[Chart]:
    """Build a cumulative latency distribution chart for each workload."""
    shares = tuple(100 * share for share in DISTRIBUTION_SHARES)
    return [
        Chart(
            f"{workload}: cumulative distribution of request latency",
            "ms",
            "% of requests",
            tuple(
                Series(row.store, row.distribution_ms, shares)
                for row in summaries
                if row.workload == workload
            ),
            is_x_logarithmic=True,
            height_px=260,
        )
        for workload in dict.fromkeys(row.workload for row in summaries)
    ]
