"""Converts the JSON reports of the benchmarks to the tables of the performance page."""

import json
from collections.abc import Sequence
from statistics import median

import msgspec

from loadtests.bench.arguments import format_size
from loadtests.bench.cluster.clients import READ, WRITE
from loadtests.bench.cluster.figures import MB
from loadtests.bench.cluster.report import ClusterReport
from loadtests.bench.cluster.throughput import BASELINE
from loadtests.bench.figures import Ratio, Summary
from loadtests.bench.growth.report import LARGER_MACHINE
from loadtests.bench.page.markdown import Cell, number, table
from loadtests.bench.regions.report import RegionsReport
from loadtests.bench.request_budget import ALL, CALLS, SYNCS, WRITTEN
from loadtests.bench.system_calls import Destination

TIMES = "\N{MULTIPLICATION SIGN}"


class _Throughput(msgspec.Struct):
    """The fields shared by the single-server report and the cluster report."""

    summaries: list[Summary]
    ratios: list[Ratio]


def single_server(report: bytes) -> str:
    """Render the throughput of a single server and its ratio to each peer."""
    found = msgspec.json.decode(report, type=_Throughput)
    return _throughput(found.summaries, found.ratios, "16 clients")


def cluster_throughput(report: bytes) -> str:
    """Render the throughput of a cluster and its ratio to each peer."""
    found = msgspec.json.decode(report, type=_Throughput)
    return _throughput(found.summaries, found.ratios, "Workload")


def _throughput(summaries: Sequence[Summary], ratios: Sequence[Ratio], heading: str) -> str:
    by_name = {(ratio.workload, ratio.peer): ratio for ratio in ratios}
    peers = list(dict.fromkeys(ratio.peer for ratio in ratios))
    cpu_peers = [peer for peer in peers if peer == BASELINE]
    return table(
        (
            *(heading, "Requests/s", "p50 ms", "p99 ms", "CPU µs"),
            *(f"{TIMES} {peer}" for peer in peers),
            *(f"CPU {TIMES} {peer}" for peer in cpu_peers),
        ),
        (
            (
                row.workload.removeprefix(f"{heading} "),
                *(row.per_second, row.p50_ms, row.p99_ms, row.server_cpu_us_per_unit),
                *(by_name[row.workload, peer].median for peer in peers),
                *(by_name[row.workload, peer].cpu_median for peer in cpu_peers),
            )
            for row in summaries
            if row.store == summaries[0].store
        ),
    )


def failover(report: bytes) -> str:
    """Render a table that shows how killing a node affects writes."""
    return table(
        (
            "Killed node",
            "Kills",
            "Longest write, median s",
            "Longest write, worst s",
            "Failed requests",
        ),
        (
            (
                each.whose.capitalize(),
                len(each.longest_write_s),
                median(each.longest_write_s),
                max(each.longest_write_s),
                each.lost_request_count,
            )
            for each in msgspec.json.decode(report, type=ClusterReport).deaths
        ),
    )


def repair(report: bytes) -> str:
    """Render the duration of a repair and its effect on clients."""
    return table(
        (
            *("The node is", "Detection s", "Full redundancy s", "Repaired MB", "MB/s"),
            *("GET p99 ms, before and during", "PUT p99 ms, before and during"),
        ),
        (
            (
                each.remedy.value.capitalize(),
                *(each.failed_after_s, each.whole_after_s, each.size_bytes / MB),
                each.mb_per_second,
                *(
                    f"{each.before_p99_ms[method]:,.0f}, {each.during_p99_ms[method]:,.0f}"
                    for method in (READ, WRITE)
                ),
            )
            for each in msgspec.json.decode(report, type=ClusterReport).losses
        ),
    )


def cost_per_request(report: bytes) -> str:
    """Render the system calls, messages and syncs of each request type."""
    columns = {
        CALLS: "System calls",
        Destination.NODE: "Messages between nodes",
        Destination.PROCESS: "Messages between processes",
        SYNCS: "Syncs",
        WRITTEN: "Bytes sent and written",
    }
    return table(
        ("Request", *columns.values()),
        (
            (kind, *(processes[ALL][column] for column in columns))
            for kind, processes in json.loads(report).items()
        ),
    )


def scaling(report: bytes) -> str:
    """Render the rates by cluster size, the costs of commands and batches, and the forecast."""
    found = json.loads(report)
    clusters = found["clusters"]
    rates = table(
        (
            f"Requests/s with {clusters[0]['cores']:.0%} of a core per node",
            *(f"{cluster['node_count']} nodes" for cluster in clusters),
        ),
        (
            (
                f"{loads[0]['method']} {format_size(loads[0]['size_bytes'])}",
                *(round(load["per_second"]) for load in loads),
            )
            for loads in zip(*(cluster["loads"] for cluster in clusters), strict=True)
        ),
    )
    batches = table(
        (
            *("Nodes", "Batch size, few clients", "Batch size, many clients"),
            *("Leader µs per command", "Leader µs per batch"),
        ),
        (
            (nodes, few, many, command_us, batch_us)
            for nodes, few, many, _, _, command_us, batch_us in found["batches"]
        ),
    )
    forecast = table(
        (f"Nodes with {LARGER_MACHINE.cores:g} cores", "Estimated 1 KiB PUTs/s", "Bottleneck"),
        (
            (nodes, round(rate, -2), part)
            for request, nodes, rate, part, *_ in found["forecast"]
            if request == "PUT 1 KiB"
        ),
    )
    return f"{rates}\n\n{batches}\n\n{forecast}"


def regions(report: bytes) -> str:
    """Render the results for replication lag, catch-up and region loss."""
    found = msgspec.json.decode(report, type=RegionsReport)
    lags = table(
        ("Store", "Target writes/s", "Achieved writes/s", "Lag p50 s", "Lag p99 s"),
        (
            (
                *(lag.pair, lag.wanted_per_second, round(lag.per_second)),
                *(_or_timeout(lag.percentile_s(share)) for share in (0.5, 0.99)),
            )
            for lag in found.lags
        ),
    )
    catch_ups = table(
        ("Store", "Missed objects", "Ready after s", "Caught up after s"),
        (
            (
                each.pair,
                f"{number(each.object_count)} of {format_size(each.size_bytes)}",
                each.ready_after_s,
                _or_timeout(each.whole_after_s),
            )
            for each in found.catch_ups
        ),
    )
    failovers = table(
        (
            "Region killed at writes/s",
            "RPO objects",
            "RPO s",
            "RTO s",
            "Both regions complete after s",
        ),
        (
            (
                *(round(each.per_second), each.lost_count, each.lost_s),
                *(max(each.waits_s), each.back_after_s),
            )
            for each in found.deaths
        ),
    )
    return f"{lags}\n\n{catch_ups}\n\n{failovers}"


def _or_timeout(seconds: float | None) -> Cell:
    return "timed out" if seconds is None else seconds
