"""Builds the results of the failover and node loss benchmarks."""

from collections.abc import Sequence

from loadtests.bench.cluster.clients import READ, WRITE
from loadtests.bench.cluster.figures import (
    MB,
    WAIT_S_MAX,
    FailoverResults,
    NodeLossResult,
)
from loadtests.bench.reporting.results import Result, first_columns, series_of, table_of
from rucket_platform.reports.content import (
    Band,
    Cell,
    Chart,
    Text,
    Verdict,
)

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


def failover_result(deaths: Sequence[FailoverResults]) -> Result:
    """Tabulate the effect of killing a node, with a row for each role."""
    rows: list[dict[str, Cell]] = [
        {
            "Killed node": each.whose,
            "Kills": len(each.longest_write_s),
            "Longest write, median s": each.p50_s,
            "Worst s": each.p99_s,
            "Failed requests": each.lost_request_count,
            "Failed attempts": each.failed_try_count,
            "Target": "met" if each.meets_goal else "missed",
        }
        for each in deaths
    ]
    table = table_of("Node failure", rows, (not each.meets_goal for each in deaths))
    missed = " or ".join(each.whose for each in deaths if not each.meets_goal)
    effect = f"write fails or waits longer than {WAIT_S_MAX:g} s when a {missed or 'node'} dies."
    verdict = Verdict(not missed, f"A {effect}" if missed else f"No {effect}")
    blocks = (Text(FAILOVER_METHOD), table)
    return Result(table.title, blocks, verdict, [first_columns(table, 5)], {"deaths": deaths})


def loss_result(losses: Sequence[NodeLossResult]) -> Result:
    """Tabulate each repair and its effect on clients."""
    rows: list[dict[str, Cell]] = [
        {
            "The node is": each.remedy.value,
            "Nodes": each.member_count,
            "Detection s": each.failed_after_s,
            "Repair s": each.whole_after_s,
            "MB": each.size_bytes / MB,
            "MB/s": each.mb_per_second,
            **{f"{method} p99 ms before": ms for method, ms in each.before_p99_ms.items()},
            **{f"{method} slowdown": each.slowdown(method) for method in (READ, WRITE)},
            "Target": "met" if each.meets_goal else "missed",
        }
        for each in losses
    ]
    table = table_of("Permanent loss of a node", rows, (not each.meets_goal for each in losses))
    axis = "seconds since the repair began"
    received = (series_of(each.remedy, ((s, n / MB) for s, n in each.course)) for each in losses)
    charts = [Chart("Data received from peers", axis, "MB", tuple(received))]
    for each in losses:
        title = f"Client p99 latency before and after the node is {each.remedy}"
        series = tuple(series_of(method, points) for method, points in each.waits.items())
        band = Band("under-replicated", 0.0, each.whole_after_s)
        charts.append(Chart(title, axis, "ms", series, (band,), is_y_logarithmic=True))
    missed = " or ".join(each.remedy for each in losses if not each.meets_goal)
    effect = f"at least doubles while a lost node is {missed}" if missed else "less than doubles"
    verdict = Verdict(not missed, f"During the repair, the clients' p99 latency {effect}.")
    return Result(
        table.title, [Text(LOSS_METHOD), table, *charts], verdict, data={"losses": losses}
    )
