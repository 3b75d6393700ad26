"""Builds the result of the scaling benchmark."""

from collections.abc import Iterator, Sequence

from loadtests.bench.growth.model import MB, Cluster, Load, Machine, Model, fit
from loadtests.bench.reporting.results import Result, series_of, table_of
from loadtests.bench.units import format_size
from rucket_platform.reports.content import (
    Block,
    Cell,
    Chart,
    Table,
    Text,
)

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


def growth_result(clusters: Sequence[Cluster]) -> Result:
    """Tabulate the measurements, and a forecast if enough cluster sizes were measured."""
    models = fit(clusters)
    rates: dict[str, dict[int, float]] = {}
    for cluster in clusters:
        for load in cluster.loads:
            rates.setdefault(_name(load), {})[cluster.node_count] = load.per_second
    heading = f"Requests/s with {clusters[0].cores:.0%} of a core per node"
    rows: list[dict[str, Cell]] = [
        {heading: name, **{f"{count} nodes": rate for count, rate in by_size.items()}}
        for name, by_size in rates.items()
    ]
    published = [table_of("Throughput", rows)]
    series = tuple(series_of(name, by_size.items()) for name, by_size in rates.items())
    blocks: list[Block] = [
        Text(METHOD),
        table_of(heading, (row for each in clusters for row in _measured_rows(each, models))),
        Chart("Throughput by cluster size", "nodes", "per second", series, is_y_logarithmic=True),
        table_of(
            "Small PUTs in the leader's node process, and idle CPU", map(_batch_row, clusters)
        ),
    ]
    if models:
        blocks += [Text(MODEL), _constants_table(models), _forecast_table(models)]
        estimate: dict[str, Cell] = {
            f"Estimated requests/s with {LARGER_MACHINE.cores:g} cores per node": _name(models[0])
        }
        for count in LARGER_COUNTS:
            limit = models[0].limits(count, LARGER_MACHINE)[0]
            estimate[f"{count} nodes"] = round(limit.per_second, -2)
        published.append(table_of("Estimate", [estimate]))
    return Result("Cluster scaling", blocks, published=published, data={"clusters": clusters})


def _name(request: Load | Model) -> str:
    return f"{request.method} {format_size(request.size_bytes)}"


def _measured_rows(cluster: Cluster, models: Sequence[Model]) -> Iterator[dict[str, Cell]]:
    count, machine = cluster.node_count, Machine(cluster.cores)
    for number, load in enumerate(cluster.loads):
        leader, follower = cluster.costs(load)
        predicted = None
        if models and count > 1:
            predicted = models[number].limits(count, machine, load.batch_size)[0].per_second
        yield {
            "request": _name(load),
            "nodes": count,
            "per second": load.per_second,
            "predicted": predicted,
            "calibration ms": load.yardstick_s * 1000,
            "p50 ms": load.p50_ms,
            "p99 ms": load.p99_ms,
            "leader CPU µs": leader.cpu_s * US,
            "follower CPU µs": follower.cpu_s * US if count > 1 else None,
            "total CPU µs": (leader.cpu_s + follower.cpu_s * (count - 1)) * US,
            "leader busy %": round(100 * load.leader.cpu_s / cluster.cores),
            "follower busy %": round(100 * load.other.cpu_s / cluster.cores) if count > 1 else None,
        }


def _batch_row(cluster: Cluster) -> dict[str, Cell]:
    return {
        "nodes": cluster.node_count,
        "batch size, few clients": cluster.loads[0].batch_size,
        "batch size, many clients": cluster.crowded.batch_size,
        "µs per command": cluster.command_costs(cluster.crowded)[0].node_process_s * US,
        "µs per batch": cluster.batch_costs()[0].node_process_s * US,
        "idle leader, % of a core": 100 * cluster.idle_leader.cpu_s,
        "idle follower": 100 * cluster.idle_other.cpu_s if cluster.node_count > 1 else None,
    }


def _constants_table(models: Sequence[Model]) -> Table:
    """Build the table of the model's fitted constants."""
    rows: list[tuple[Cell, ...]] = []
    for model in models:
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


def _forecast_table(models: Sequence[Model]) -> Table:
    """Build the table that predicts the first two bottlenecks of larger clusters."""
    machine = LARGER_MACHINE
    rows: list[tuple[Cell, ...]] = []
    for model in models:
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
