"""Benchmark a cluster: failover time, repair after a node loss, and throughput.

All nodes run on this machine and share its CPUs and disk. Clients retry failed requests on another
node.
"""

import argparse
import re
import shlex
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from enum import StrEnum
from pathlib import Path

from rich.console import Console

from loadtests.bench.arguments import parse_options, parse_seconds
from loadtests.bench.cluster.failover import measure_failovers
from loadtests.bench.cluster.figures import FailoverResults, NodeLossResult, RecoveryAction
from loadtests.bench.cluster.nodes import FOLLOWER, LEADER, BenchCluster, running_cluster
from loadtests.bench.cluster.repair import fill, measure_loss
from loadtests.bench.cluster.report import ClusterReport, print_report, write_report
from loadtests.bench.cluster.throughput import (
    CLIENT_COUNTS,
    Peers,
    measure_throughput,
    throughput_workloads,
)
from loadtests.bench.endpoints import EndpointError
from loadtests.bench.figures import Ratio, Summary
from loadtests.bench.http_load import LoadError
from loadtests.bench.machine import commit, describe_machine
from loadtests.bench.peers.process import require_executable
from loadtests.bench.store import Store
from rucket_platform.command_line import ExitCode, positive_int, run_command

MIB = 1024 * 1024
MEMBER_COUNT = 3
REPAIR_MEMBER_COUNT = 4
MEMBER_COUNT_MIN = 3
FREE_SPACE_FACTOR = 1.5
FILE_WIDTH = 160


class Part(StrEnum):
    """A part of the benchmark."""

    DEATHS = "deaths"
    LOSSES = "losses"
    THROUGHPUT = "throughput"


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and write a report if it succeeds. All nodes are stopped on exit."""
    return run_command(_parser(), arguments)


def _run(options: argparse.Namespace) -> int:
    messages = Console(stderr=True)

    def log(text: str) -> None:
        messages.print(text, markup=False, highlight=False)

    if options.report is not None:
        options.report.mkdir(parents=True, exist_ok=True)
    try:
        report = _bench(options, shlex.join(sys.argv[1:]), log)
    except (EndpointError, LoadError) as error:
        log(f"{error}\nNo report was written.")
        return ExitCode.UNJUDGED
    console = Console()
    if not console.is_terminal:
        console.width = FILE_WIDTH
    print_report(report, console)
    if options.report is not None:
        write_report(report, options.report)
        log(f"report: {options.report / 'index.html'}")
    return ExitCode.PASSED


def _bench(
    options: argparse.Namespace, command: str, report: Callable[[str], None]
) -> ClusterReport:
    if options.data_dir is not None:
        options.data_dir.mkdir(parents=True, exist_ok=True)
    folder = options.data_dir or Path(tempfile.gettempdir())
    require_executable("--minio", options.minio)
    require_executable("--garage", options.garage)
    require_executable("--baseline", options.baseline)
    if not throughput_workloads(options.clients, options.workloads):
        raise EndpointError(
            "--workloads matches no workload. An example of a workload name is '16 clients PUT "
            "1 KiB'."
        )
    parts = frozenset(options.only or Part)
    if Part.LOSSES in parts:
        _check_free_space(
            folder, (options.members or REPAIR_MEMBER_COUNT) * options.repair_mib * MIB
        )
    seconds: dict[str, float] = {}
    failovers: list[FailoverResults] = []
    losses: list[NodeLossResult] = []
    summaries: list[Summary] = []
    ratios: list[Ratio] = []
    if parts != {Part.LOSSES}:
        with _timed("failover and throughput", seconds):
            failovers, summaries, ratios = _measure_failover_and_throughput(parts, options, report)
    if Part.LOSSES in parts:
        with _timed("losses", seconds):
            losses = _measure_losses(options, report)
    return ClusterReport(
        command=f"python -m loadtests.bench.cluster {command}".rstrip(),
        date=datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC"),
        commit=commit(),
        machine=describe_machine(folder),
        member_count=options.members or MEMBER_COUNT,
        deaths=failovers,
        losses=losses,
        summaries=summaries,
        ratios=ratios,
        seconds=seconds,
    )


def _check_free_space(folder: Path, stored_bytes: int) -> None:
    """Check that there is enough free space before starting a long run.

    Raises:
        EndpointError: There is too little free space.
    """
    free_mib, required_mib = (
        shutil.disk_usage(folder).free // MIB,
        stored_bytes * FREE_SPACE_FACTOR // MIB,
    )
    if free_mib < required_mib:
        raise EndpointError(
            f"{folder} has {free_mib:,} MiB free, but the benchmark needs {required_mib:,.0f} MiB. "
            "Choose another --data-dir or reduce --repair-mib."
        )


@contextmanager
def _timed(part: str, seconds: dict[str, float]) -> Iterator[None]:
    started_s = time.monotonic()
    yield
    seconds[part] = time.monotonic() - started_s


def _measure_failover_and_throughput(
    parts: frozenset[Part], options: argparse.Namespace, report: Callable[[str], None]
) -> tuple[list[FailoverResults], list[Summary], list[Ratio]]:
    failovers: list[FailoverResults] = []
    summaries: list[Summary] = []
    ratios: list[Ratio] = []
    member_count = options.members or MEMBER_COUNT
    report(f"starting {member_count} nodes")
    with running_cluster(member_count, options.data_dir) as members:
        store = Store(members.endpoint())
        store.open()
        for role in (LEADER, FOLLOWER) if Part.DEATHS in parts else ():
            report(f"killing a {role} {options.deaths} times")
            failovers.append(measure_failovers(members, store, role, options.deaths, options.users))
        if Part.THROUGHPUT in parts:
            summaries, ratios = _throughput(members, options, report)
    return failovers, summaries, ratios


def _throughput(
    members: BenchCluster, options: argparse.Namespace, report: Callable[[str], None]
) -> tuple[list[Summary], list[Ratio]]:
    peers = Peers(options.minio, options.garage, options.baseline, options.single_node)
    workloads = throughput_workloads(options.clients, options.workloads)
    rounds = replace(
        parse_options([]),
        round_count=options.rounds,
        seconds=options.seconds,
        warm_up_s=options.warm_up,
    )
    with tempfile.TemporaryDirectory(prefix="rucket-beside-", dir=options.data_dir) as folder:
        return measure_throughput(members, peers, workloads, Path(folder), rounds, report)


def _measure_losses(
    options: argparse.Namespace, report: Callable[[str], None]
) -> list[NodeLossResult]:
    member_count = options.members or REPAIR_MEMBER_COUNT
    node_bytes = options.repair_mib * MIB
    report(f"starting {member_count} nodes, and filling each with {options.repair_mib} MiB")
    found = []
    with running_cluster(member_count, options.data_dir) as members:
        store = Store(members.endpoint())
        store.open()
        fill(members, store, node_bytes)
        for remedy in RecoveryAction:
            if remedy is RecoveryAction.REMOVED and member_count == MEMBER_COUNT_MIN:
                continue
            report(f"measuring the repair time when a lost node is {remedy}")
            loss = measure_loss(members, store, remedy, node_bytes, options.users, options.calm)
            found.append(loss)
    return found


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m loadtests.bench.cluster", description=__doc__)
    parser.set_defaults(run=_run)
    parser.add_argument(
        "--members",
        type=int,
        choices=(3, 4, 5),
        help=(
            "number of nodes (default: 4 for the node loss benchmark, otherwise 3). In a "
            "3-node cluster, a lost node is always replaced rather than removed"
        ),
    )
    parser.add_argument(
        "--deaths",
        type=positive_int,
        default=5,
        help="number of times to repeat the leader and follower failure tests",
    )
    parser.add_argument(
        "--users",
        type=positive_int,
        default=6,
        help="number of concurrent users during the failover test (%(default)s)",
    )
    parser.add_argument(
        "--repair-mib",
        type=positive_int,
        default=2048,
        help="amount of data to store on each node for the repair benchmark, in MiB (%(default)s)",
    )
    parser.add_argument(
        "--calm",
        type=positive_int,
        default=10,
        help="how long to run the load before a node is lost, in seconds (%(default)s)",
    )
    parser.add_argument(
        "--only",
        type=Part,
        choices=tuple(Part),
        action="append",
        help="run only this part of the benchmark. Can be repeated (default: all parts)",
    )
    _add_throughput_arguments(parser)
    parser.add_argument(
        "--report",
        type=Path,
        metavar="DIR",
        help="directory in which to write index.html and cluster.json",
    )
    parser.add_argument(
        "--data-dir", type=Path, metavar="DIR", help="directory in which the nodes store their data"
    )
    return parser


def _add_throughput_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--rounds", type=positive_int, default=3, help="number of throughput rounds (%(default)s)"
    )
    parser.add_argument(
        "--seconds", type=parse_seconds, default=2, help="duration of each round (%(default)s)"
    )
    parser.add_argument(
        "--warm-up",
        type=parse_seconds,
        default=1,
        metavar="SECONDS",
        help="warm-up before each round (%(default)s)",
    )
    parser.add_argument(
        "--clients",
        type=positive_int,
        nargs="+",
        default=CLIENT_COUNTS,
        metavar="COUNT",
        help="client counts to benchmark (default: 16 256)",
    )
    parser.add_argument(
        "--workloads",
        type=re.compile,
        metavar="REGEX",
        help="run only the throughput workloads with matching names, such as '16 clients PUT'",
    )
    parser.add_argument(
        "--minio",
        type=Path,
        metavar="FILE",
        default=shutil.which("minio"),
        help=("MinIO executable to run as a four-node cluster (default: minio, if installed)"),
    )
    parser.add_argument(
        "--garage",
        type=Path,
        metavar="FILE",
        default=shutil.which("garage"),
        help=("Garage executable to run as a three-node cluster (default: garage, if installed)"),
    )
    parser.add_argument(
        "--baseline",
        type=Path,
        metavar="FILE",
        help="another rucket executable to compare with, using the same number of nodes",
    )
    parser.add_argument(
        "--single-node",
        action=argparse.BooleanOptionalAction,
        default=True,
        help="also compare with a single server",
    )


if __name__ == "__main__":
    sys.exit(main())
