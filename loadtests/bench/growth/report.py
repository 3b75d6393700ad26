"""Renders the scaling benchmark's report as terminal tables, HTML and JSON."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from rich.console import Console

from loadtests.bench.arguments import format_size
from loadtests.bench.growth.model import MB, Cluster, Load, Machine, Model
from loadtests.bench.tables import print_table
from rucket_platform.reports.content import (
    Cell,
    Chart,
    Facts,
    Report,
    Section,
    Series,
    Table,
    Text,
    Verdict,
)
from rucket_platform.reports.page import html

FORMAT_VERSION = 1
US = 1_000_000
LARGER_COUNTS = (3, 10, 30, 100)
LARGER_MACHINE = Machine(cores=4)
METHOD = (
    "All nodes run on this machine, each in a cgroup with the same share of a core. The CPU time "
    "of a request excludes the CPU time that idle nodes use. A fixed reference task is timed "
    "during each measurement, and rates and CPU times are scaled to its fastest run."
)
MODEL = (
    "In a cluster of n nodes, the cost of a request on every node is: each + (divided + away · "
    "(1 - 3/n)) / n. The leader additionally spends follower · (n - 1). A batch of commands has "
    "a cost of the same form, which its PUTs share. Forecasts assume the batch size that was "
    "measured with many connections. The constants are fitted to the multi-node clusters above. "
    "A node process uses at most one core, and gateways use all cores."
)


@dataclass(frozen=True, slots=True)
class GrowthReport:
    """The results of a completed scaling benchmark.

    Attributes:
        models: A model for each request type. Empty if too few clusters were measured.
    """

    command: str
    date: str
    commit: str
    machine: Mapping[str, str]
    connection_count: int
    clusters: Sequence[Cluster]
    models: Sequence[Model]


def write_report(report: GrowthReport, directory: Path) -> None:
    """Write `index.html` and `growth.json` into `directory`."""
    tables = {"batches": batch_table(report).rows, "forecast": forecast_table(report).rows}
    text = json.dumps(
        {"format_version": FORMAT_VERSION, **_to_json_data(report), **tables}, indent=2
    )
    text += "\n"
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "growth.json").write_text(text, encoding="utf-8")
    (directory / "index.html").write_text(html(to_page(report)), encoding="utf-8")


def print_report(report: GrowthReport, console: Console) -> None:
    """Print the results as tables."""
    for table in (
        measured_table(report),
        batch_table(report),
        idle_table(report),
        *_model_tables(report),
    ):
        print_table(table, console)


def to_page(report: GrowthReport) -> Report:
    """Build the HTML report, with results, charts and a description of the method."""
    facts: tuple[tuple[str, Cell], ...] = (
        ("command", report.command),
        ("commit", report.commit),
        ("date", report.date),
        *report.machine.items(),
        ("connections", report.connection_count),
    )
    sections = [
        Section(
            "Measured",
            (
                Text(METHOD),
                measured_table(report),
                *_charts(report),
                batch_table(report),
                idle_table(report),
            ),
        )
    ]
    if report.models:
        sections.append(Section("Larger clusters", (Text(MODEL), *_model_tables(report))))
    return Report(
        title="Cluster scaling",
        verdict=Verdict(None, _summary(report)),
        about=Facts(facts),
        sections=tuple(sections),
    )


def _to_json_data(report: GrowthReport) -> dict[str, object]:
    """Convert the report to JSON data, turning named tuples into objects."""

    def convert(value: object) -> object:
        if isinstance(value, tuple) and hasattr(value, "_asdict"):
            return convert(value._asdict())
        if isinstance(value, dict):
            return {key: convert(each) for key, each in value.items()}
        if isinstance(value, list | tuple):
            return [convert(each) for each in value]
        return value

    return {key: convert(value) for key, value in asdict(report).items()}


def _summary(report: GrowthReport) -> str:
    first, last = report.clusters[0], report.clusters[-1]
    ratios = ", ".join(
        f"{_name(load)} {after.per_second / load.per_second:.1f}"
        for load, after in zip(first.loads, last.loads, strict=True)
    )
    return f"Throughput of {last.node_count} nodes relative to {first.node_count}: {ratios}."


def _name(request: Load | Model) -> str:
    return f"{request.method} {format_size(request.size_bytes)}"


def measured_table(report: GrowthReport) -> Table:
    """Build the results table, with a row for each request type and cluster size."""
    models = {_name(model): model for model in report.models}
    rows: list[tuple[Cell, ...]] = []
    for number, first in enumerate(report.clusters[0].loads):
        for cluster in report.clusters:
            load = cluster.loads[number]
            leader, follower = cluster.costs(load)
            count, model = cluster.node_count, models.get(_name(first))
            expected = (
                model.limits(count, Machine(cluster.cores), load.batch_size)[0].per_second
                if model is not None and count > 1
                else None
            )
            rows.append(
                (
                    _name(load),
                    count,
                    round(load.per_second),
                    None if expected is None else round(expected),
                    round(load.yardstick_s * 1000, 1),
                    round(load.p50_ms, 1),
                    round(load.p99_ms, 1),
                    round(leader.cpu_s * US),
                    round(follower.cpu_s * US) if count > 1 else None,
                    round((leader.cpu_s + follower.cpu_s * (count - 1)) * US),
                    round(100 * load.leader.cpu_s / cluster.cores),
                    round(100 * load.other.cpu_s / cluster.cores) if count > 1 else None,
                )
            )
    return Table(
        f"each node is limited to {report.clusters[0].cores:g} CPU cores",
        (
            "request",
            "nodes",
            "per second",
            "predicted",
            "calibration ms",
            "p50 ms",
            "p99 ms",
            "CPU µs: leader",
            "follower",
            "all",
            "% of CPU limit: leader",
            "follower",
        ),
        tuple(rows),
    )


def batch_table(report: GrowthReport) -> Table:
    """Build the table that splits the cost of a small PUT into per-command and per-batch costs."""
    rows: list[tuple[Cell, ...]] = []
    for cluster in report.clusters:
        low_load, high_load = cluster.loads[0], cluster.crowded
        on_leader = (
            cluster.costs(low_load),
            cluster.costs(high_load),
            cluster.command_costs(high_load),
            cluster.batch_costs(),
        )
        rows.append(
            (
                cluster.node_count,
                round(low_load.batch_size, 1),
                round(high_load.batch_size, 1),
                *(round(leader.node_process_s * US) for leader, _ in on_leader),
            )
        )
    return Table(
        f"{_name(report.clusters[0].crowded)} in the leader's node process",
        (
            "nodes",
            "batch size: few clients",
            "many clients",
            "µs per PUT: few clients",
            "many clients",
            "µs per command",
            "µs per batch",
        ),
        tuple(rows),
    )


def idle_table(report: GrowthReport) -> Table:
    """Build the table of CPU usage on idle nodes."""
    return Table(
        "idle CPU usage",
        ("nodes", "% of a core: leader", "follower"),
        tuple(
            (
                each.node_count,
                round(100 * each.idle_leader.cpu_s, 2),
                round(100 * each.idle_other.cpu_s, 2) if each.node_count > 1 else None,
            )
            for each in report.clusters
        ),
    )


def _model_tables(report: GrowthReport) -> list[Table]:
    return [constants_table(report), forecast_table(report)] if report.models else []


def constants_table(report: GrowthReport) -> Table:
    """Build the table of the model's fitted constants."""
    rows: list[tuple[Cell, ...]] = []
    for model in report.models:
        for part, cost, unit in (
            ("node process, µs", model.node_process, US),
            ("gateways, µs", model.others, US),
            ("written, bytes", model.written, 1),
            ("batch: node process, µs", model.batch.node_process, US),
            ("batch: gateways, µs", model.batch.others, US),
            ("batch: written, bytes", model.batch.written, 1),
        ):
            if any(cost):
                rows.append((_name(model), part, *(round(value * unit, 1) for value in cost)))
    return Table(
        "cost per request",
        ("request", "part", "each", "divided", "away", "follower"),
        tuple(rows),
    )


def forecast_table(report: GrowthReport) -> Table:
    """Build the table that predicts the first two bottlenecks of larger clusters."""
    machine = LARGER_MACHINE
    rows: list[tuple[Cell, ...]] = []
    for model in report.models:
        for count in LARGER_COUNTS:
            first, second, *_ = model.limits(count, machine)
            rows.append(
                (
                    _name(model),
                    count,
                    round(first.per_second),
                    first.part,
                    round(second.per_second),
                    second.part,
                )
            )
    disk, network = machine.disk_bytes_per_s / MB, machine.network_bytes_per_s / MB
    return Table(
        f"nodes with {machine.cores:g} cores, {disk:,.0f} MB/s of disk bandwidth and "
        f"{network:,.0f} MB/s of network bandwidth",
        ("request", "nodes", "per second", "first bottleneck", "next limit", "next bottleneck"),
        tuple(rows),
    )


def _charts(report: GrowthReport) -> list[Chart]:
    counts = tuple(float(each.node_count) for each in report.clusters)
    found = []
    for method in ("PUT", "GET"):
        kinds = [
            number for number, load in enumerate(report.clusters[0].loads) if load.method == method
        ]
        found.append(
            Chart(
                f"{method} throughput by cluster size",
                "nodes",
                "per second",
                tuple(
                    Series(
                        _name(report.clusters[0].loads[number]),
                        counts,
                        tuple(each.loads[number].per_second for each in report.clusters),
                    )
                    for number in kinds
                ),
            )
        )
    costs = [
        [cluster.costs(load) for load in cluster.loads if load.method == "PUT"]
        for cluster in report.clusters
    ]
    names = [_name(load) for load in report.clusters[0].loads if load.method == "PUT"]
    found.append(
        Chart(
            "CPU time per PUT by cluster size",
            "nodes",
            "µs",
            tuple(
                Series(
                    f"{name}, {role_name}",
                    counts,
                    tuple(each[kind][role].cpu_s * US for each in costs),
                )
                for kind, name in enumerate(names)
                for role, role_name in enumerate(("leader", "follower"))
            ),
        )
    )
    return found
