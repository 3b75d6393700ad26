"""Presents a sizing as text, HTML and JSON, and reads the measurement back from the JSON."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import msgspec

from loadtests.errors import LoadTestError
from loadtests.outcome import FILE_NAME
from loadtests.presentation import table_text
from loadtests.sizing.measurement import Measurement
from loadtests.sizing.model import SATURATED_SHARE, Basis, Resource
from loadtests.sizing.storage import Layout
from rucket_platform.errors import UnreadableFile
from rucket_platform.reports.content import Facts, Items, Report, Section, Table, Verdict
from rucket_platform.reports.page import html
from rucket_platform.settings_file.text_file import read_text
from rucket_platform.terminal_text import one_line

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from loadtests.sizing.measurement import NodeCost
    from loadtests.sizing.model import Demand, Estimate, Sizing

FORMAT_VERSION = 1
_SHOWN_COUNTS = (3, 4, 6, 9, 12)
_US_PER_S = 1_000_000


class _Saved(msgspec.Struct):
    measurement: Measurement


def read_measurement(folder: Path) -> Measurement:
    """Load the measurement from a report directory or its results file.

    Raises:
        LoadTestError: The file is missing or invalid.
    """
    file = folder / FILE_NAME if folder.is_dir() else folder
    advice = "Pass the report directory of a successful `size` run."
    try:
        return msgspec.json.decode(read_text(file), type=_Saved).measurement
    except UnreadableFile as error:
        raise LoadTestError(f"there is no measurement in {folder}: {error}. {advice}") from error
    except msgspec.DecodeError as error:
        raise LoadTestError(f"{file} holds no measurement: {error}. {advice}") from error


def verdict_of(sizing: Sizing) -> Verdict:
    """Return the answer and the first bottleneck."""
    chosen, goal = sizing.chosen, sizing.goal
    count = chosen.layout.node_count
    nodes = f"{_nodes(count)} with {_cores(sizing.hardware.cores)}{' each' * (count > 1)}"
    wanted = f"{goal.rate:,.10g} requests per second and {_bytes(goal.volume_bytes)}"
    if not chosen.has_space:
        return Verdict(
            passed=False,
            sentence=f"{nodes} cannot hold {_bytes(goal.volume_bytes)}. The first bottleneck is "
            f"{Resource.SPACE}. Add disks, or choose larger disks.",
        )
    limit = (
        f"The first bottleneck is {chosen.bottleneck}, at about {_number(chosen.capacity)} "
        f"requests per second ({Basis.MEASURED if _is_measured(sizing) else Basis.EXTRAPOLATED})."
    )
    if chosen.bottleneck is Resource.WRITER:
        limit += (
            " The writer is one process, so neither more nodes nor more cores raise this limit. "
            "Use faster cores, or divide the buckets among several stores."
        )
    if chosen.meets(goal):
        return Verdict(passed=True, sentence=f"{nodes} can serve {wanted}. {limit}")
    if len(sizing.estimates) > 1:
        nodes = f"No node count is enough. The best choice, {nodes},"
    return Verdict(
        passed=False,
        sentence=f"{nodes} cannot serve {wanted} at {goal.utilization:.0%} utilization. {limit}",
    )


def report_text(sizing: Sizing) -> str:
    """Return the report for a terminal. The answer comes last."""
    tables = [_costs_table(sizing.measurement), _counts_table(sizing), _needs_table(sizing)]
    verdict = verdict_of(sizing)
    lines = [
        *(f"warning: {text}" for text in _warnings(sizing)),
        *(f"extrapolated: {text}" for text in _extrapolations(sizing)),
        f"{verdict.label}: {verdict.sentence}",
    ]
    parts = [f"{table.title}\n{table_text(table)}" for table in tables]
    return "\n\n".join([*parts, "\n".join(map(one_line, lines))])


def report_files(sizing: Sizing) -> dict[str, str | bytes]:
    """Return the report's files by name."""
    measured, verdict = sizing.measurement, verdict_of(sizing)
    warnings, extrapolations = tuple(_warnings(sizing)), tuple(_extrapolations(sizing))
    sections = [
        *([Section("Warnings", (Items(warnings),))] if warnings else []),
        Section("Needs", (_needs_table(sizing), _counts_table(sizing))),
        Section("What is extrapolated", (Items(extrapolations),)),
        Section("The measured run", (_costs_table(measured), _run_facts(measured))),
    ]
    about = (("server", measured.product), ("started", measured.started))
    facts = Facts((*about, *measured.workload.settings().items()))
    results = {
        "format_version": FORMAT_VERSION,
        "verdict": {"exit_code": verdict.exit_code, "summary": verdict.sentence},
        "warnings": warnings,
        "extrapolated": extrapolations,
        "goal": sizing.goal,
        "hardware": sizing.hardware,
        "chosen": _plain(sizing.chosen, sizing),
        "estimates": [_plain(each, sizing) for each in _shown(sizing)],
        "measurement": measured,
    }
    return {
        "index.html": html(Report(f"Sizing: {measured.name}", verdict, facts, tuple(sections))),
        FILE_NAME: msgspec.json.format(msgspec.json.encode(results)) + b"\n",
    }


def _plain(estimate: Estimate, sizing: Sizing) -> dict[str, object]:
    return {
        "nodes": estimate.layout.node_count,
        "layout": str(estimate.layout),
        "is_enough": estimate.meets(sizing.goal),
        "capacity": estimate.capacity,
        "bottleneck": estimate.bottleneck.name.lower(),
        "memory_bytes": estimate.memory_bytes,
        **estimate.space._asdict(),
        "resources": {
            demand.resource.name.lower(): {
                "needed": demand.at(sizing.goal.capacity),
                "available": demand.available,
                "capacity": demand.capacity,  # JSON has null in place of infinity.
                "basis": demand.basis,
            }
            for demand in estimate.demands
        },
    }


def _shown(sizing: Sizing) -> list[Estimate]:
    chosen = sizing.chosen.layout.node_count
    if len(sizing.estimates) <= 2 * len(_SHOWN_COUNTS):
        return list(sizing.estimates)
    counts = {*_SHOWN_COUNTS, chosen - 1, chosen}
    return [each for each in sizing.estimates if each.layout.node_count in counts]


def _counts_table(sizing: Sizing) -> Table:
    shown = _shown(sizing)
    return Table(
        f"Capacity with {_cores(sizing.hardware.cores)} per node",
        ("nodes", "large objects", "requests/s", "space per node", "first bottleneck", "enough"),
        tuple(
            (
                each.layout.node_count,
                str(each.layout),
                _number(each.capacity),
                _bytes(each.space.data_bytes + each.space.directory_bytes),
                str(each.bottleneck),
                "yes" if each.meets(sizing.goal) else "no",
            )
            for each in shown
        ),
    )


def _needs_table(sizing: Sizing) -> Table:
    chosen, goal, hardware = sizing.chosen, sizing.goal, sizing.hardware
    demands = {demand.resource: demand for demand in chosen.demands}
    # Any node can become the leader, so all need the cores of the busiest.
    cpu = [demands[each] for each in (Resource.LEADER_CPU, Resource.CPU) if each in demands]
    cores = max(cpu, key=lambda demand: demand.at(goal.capacity) or 0)

    def row(name: str, demand: Demand, text: Callable[[float], str]) -> tuple[str, ...]:
        needed = demand.at(goal.capacity)
        if needed is None:
            return name, "unknown", text(demand.available), "unknown", str(demand.basis)
        limit = "none" if math.isinf(demand.capacity) else _number(demand.capacity)
        return name, text(needed), text(demand.available), limit, str(demand.basis)

    def calculated(name: str, size_bytes: float, available: str = "") -> tuple[str, ...]:
        return name, _bytes(size_bytes), available, "", str(Basis.CALCULATED)

    disks = _bytes(hardware.disk_bytes * hardware.disk_count) if hardware.disk_bytes else ""
    rows = (
        row("cores", cores, _number),
        row("cores of the metadata writer", demands[Resource.WRITER], _number),
        row("cores of background jobs", demands[Resource.BACKGROUND], _number),
        calculated("memory, without page cache", chosen.memory_bytes),
        calculated("space on data disks", chosen.space.data_bytes, disks),
        calculated("space in the data directory", chosen.space.directory_bytes),
        row("disk operations/s", demands[Resource.DISK_OPERATIONS], _number),
        row("disk throughput", demands[Resource.DISK_THROUGHPUT], lambda n: f"{_bytes(n)}/s"),
        row("network", demands[Resource.NETWORK], lambda n: f"{_scaled(8 * n)}bit/s"),
    )
    return Table(
        f"Needs per node with {_nodes(chosen.layout.node_count)}, for {goal.rate:,.10g} requests "
        f"per second at {goal.utilization:.0%} utilization",
        ("resource", "needed", "available", "limit in requests/s", "basis"),
        rows,
    )


def _costs_table(measured: Measurement) -> Table:
    costs = measured.costs
    nodes = {"leader" if costs.follower else "server": costs.leader, "follower": costs.follower}
    return Table(
        f"CPU µs per request, measured on {_nodes(costs.node_count)} at "
        f"{_number(measured.rate)} requests per second",
        ("node", "metadata writer", "gateways", "background", "idle cores", "busy cores"),
        tuple(
            (
                name,
                *(round(s * _US_PER_S) for s in (cpu.writer, cpu.gateways, cpu.background)),
                _number(cost.idle.total),
                _number(_busy_cores(cost, measured)),
            )
            for name, cost in nodes.items()
            if cost is not None
            for cpu in [cost.request]
        ),
    )


def _run_facts(measured: Measurement) -> Facts:
    costs, disks = measured.costs, measured.costs.disks
    found = {
        "users": measured.concurrency,
        "p99 ms": measured.p99_ms,
        "cores of the leader": costs.cores,
        "commands per batch": costs.batch_size,
        "memory of the largest node, bytes": costs.memory_bytes,
        "disk reads per request, all nodes": disks.reads if disks else None,
        "disk writes per request, all nodes": disks.writes if disks else None,
        "bytes written per request, all nodes": disks.written_bytes if disks else None,
        "network bytes per request, all nodes": costs.network_bytes,
    }
    return Facts(tuple((name, "none" if one is None else one) for name, one in found.items()))


def _busy_cores(cost: NodeCost, measured: Measurement) -> float:
    return cost.idle.total + cost.request.total * measured.rate


def _is_saturated(measured: Measurement) -> bool:
    costs = measured.costs
    nodes = [cost for cost in (costs.leader, costs.follower) if cost is not None]
    writer = costs.leader.idle.writer + costs.leader.request.writer * measured.rate
    busiest = max(_busy_cores(cost, measured) for cost in nodes)
    return max(writer, busiest / costs.cores) >= SATURATED_SHARE


def _is_measured(sizing: Sizing) -> bool:
    """Return whether the trial itself reached the bottleneck of the chosen store."""
    measured, chosen = sizing.measurement, sizing.chosen
    is_reached = measured.rate >= SATURATED_SHARE * chosen.capacity
    return is_reached and chosen.demands[0].basis is Basis.MEASURED


def _warnings(sizing: Sizing) -> Iterator[str]:
    measured, costs = sizing.measurement, sizing.measurement.costs
    yield from measured.warnings
    if not _is_saturated(measured):
        yield (
            "the run saturated neither a node's CPU nor the metadata writer. Busier nodes form "
            "larger batches, so the CPU costs may be too high. Raise --concurrency or --workers. "
            "If the rate stays the same, the disks, the network or a shared CPU limit it"
        )
    if costs.shares_host:
        yield (
            "the measured nodes shared a machine, so the run had no network delay. Its disk and "
            "network figures include all programs on that machine"
        )
    if costs.disks is None:
        yield (
            "a node reports no disk operations, because its file system has no block device of "
            "its own. The disks may limit the rate earlier than any resource in this report"
        )
    if costs.network_bytes is None:
        yield "a node reports no network traffic, so the network may limit the rate earlier"


def _extrapolations(sizing: Sizing) -> Iterator[str]:
    measured, goal, layout = sizing.measurement, sizing.goal, sizing.chosen.layout
    costs, workload = measured.costs, measured.workload
    old = Layout(costs.node_count, costs.disk_count)
    if layout.node_count != old.node_count:
        yield f"from {_nodes(old.node_count)} to {layout.node_count}"
    if sizing.hardware.cores != costs.cores:
        yield f"from {_cores(costs.cores)} per node to {sizing.hardware.cores:g} of the same speed"
    if goal.capacity > measured.rate:
        yield f"from {_number(measured.rate)} requests per second to {_number(goal.capacity)}"
    if layout.coding_of(workload.largest_bytes) != old.coding_of(workload.largest_bytes):
        yield f"from {old} for large objects to {layout}"
    if costs.batch_size and sizing.chosen.bottleneck is Resource.WRITER:
        yield (
            f"the writer's limit assumes {measured.concurrency} concurrent requests. More would "
            "form larger batches, which raise the limit"
        )
    low, high = sorted((layout.inline_bytes_max, old.inline_bytes_max))
    if low < high and any(last > low and first <= high for (first, last), _ in workload.sizes):
        yield "objects of 1 to 8 KiB are stored inline only with up to five nodes"
    yield (
        f"from {workload.objects:,} objects to {_number(sizing.chosen.space.object_count)}, with "
        f"the same cost per request and {goal.cached_share:.0%} of the reads from the page cache"
    )


def _nodes(count: int) -> str:
    return "1 node" if count == 1 else f"{count} nodes"


def _cores(count: float) -> str:
    return "1 core" if count == 1 else f"{count:g} cores"


def _number(value: float) -> str:
    """Round to three significant digits, because the model is no more precise."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{round(rounded, 4):g}"


def _scaled(value: float) -> str:
    """Return a number and a decimal prefix, to which the caller appends the unit."""
    rounded = float(f"{value:.3g}")
    power = min(5, int(math.log10(rounded)) // 3) if rounded >= 1 else 0
    return f"{_number(rounded / 1000**power)} {' KMGTP'[power].strip()}"


def _bytes(value: float) -> str:
    return f"{_scaled(value)}B"
