"""The commands `size`, which measures a workload, and `plan`, which reuses a measurement."""

from __future__ import annotations

import argparse
import re
import tempfile
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from loadtests.errors import LoadTestError
from loadtests.options import add_load_options, load_test
from loadtests.presentation import operations_table, table_text
from loadtests.shapes import ShapeName
from loadtests.sizing import NODE_COUNT_MAX, REPLICA_COUNT
from loadtests.targets import TEMPORARY_SETTINGS, load_target
from loadtests.verdict import judge
from rucket_platform.command_line import ExitCode, number, positive_int
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.targets.product import identify
from rucket_platform.targets.selection import add_options, external_target
from rucket_platform.terminal_text import one_line
from rucket_platform.tools.progress import Progress
from rucket_platform.wait import poll
lazy from loadtests.sizing.model import Goal, Hardware, check_node_counts, size
lazy from loadtests.sizing.readings import check_nodes, read_nodes
lazy from loadtests.sizing.report import read_measurement, report_files, report_text, verdict_of
lazy from loadtests.sizing.trial import run_trial
lazy from rucket_platform.targets.local_cluster import NodeLocation, combined_target, local_cluster

if TYPE_CHECKING:
    from collections.abc import Iterator

    from loadtests.execution import LoadTest
    from loadtests.sizing.measurement import Measurement
    from rucket_platform.targets.target import Target

_USERS = 64
_START_TIMEOUT_S = 60.0
_VOLUME = re.compile(r"(\d{1,9}(?:\.\d{1,9})?) ?([kmgtp])(i?)b", re.ASCII | re.IGNORECASE)


def add_size_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `size`."""
    _add_plan_options(parser, Path("dist/load-size"))
    add_load_options(parser, f"{_USERS}")
    parser.add_argument(
        "--duration-s",
        metavar="N",
        type=positive_int,
        default=30,
        help="duration of the measured load (default: 30)",
    )
    parser.add_argument(
        "--metrics",
        metavar="URL,...",
        type=lambda text: tuple(url.strip() for url in text.split(",")),
        help="address of each node's /metrics. --endpoint requires it, and --stack knows it",
    )
    add_options(parser)
    parser.epilog = "The temporary server is a cluster of three nodes, unless you pass --nodes 1."
    parser.set_defaults(
        run=_size,
        concurrency=_USERS,
        rate=None,
        latency_ms=None,
        shape=ShapeName.STEADY,
        keep=None,
        expect_workers=0,
        listen=None,
    )


def add_plan_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `plan`."""
    parser.add_argument("measured", metavar="REPORT", type=Path, help="report directory of `size`")
    _add_plan_options(parser, Path("dist/load-plan"))
    parser.set_defaults(run=_plan)


def _add_plan_options(parser: argparse.ArgumentParser, report: Path) -> None:
    positive = number(0.001, 1_000_000_000)
    add = parser.add_argument_group("goal").add_argument
    add(
        "--rate",
        dest="target_rate",
        metavar="N",
        type=positive,
        required=True,
        help="requests per second that the store must serve",
    )
    add("--data", metavar="SIZE", type=_volume, required=True, help="data volume, such as 50TB")
    add(
        "--utilization",
        metavar="SHARE",
        type=number(0.05, 1),
        default=0.7,
        help="share of the capacity that the rate may use (default: %(default)s)",
    )
    add(
        "--cached-reads",
        metavar="SHARE",
        type=number(0, 1),
        default=0.0,
        help="share of the reads that need no disk (default: 0)",
    )
    add = parser.add_argument_group("planned hardware of each node").add_argument
    add(
        "--nodes",
        metavar="N,...",
        type=_node_counts,
        default=(),
        help=f"node counts to consider (default: {REPLICA_COUNT} to {NODE_COUNT_MAX})",
    )
    add("--cores", metavar="N", type=number(0.01, 1024), help="default: as on the measured nodes")
    add(
        "--disks",
        metavar="N",
        type=positive_int,
        help="number of data disks (default: as on the measured nodes)",
    )
    add("--disk-size", metavar="SIZE", type=_volume, help="size of each disk (default: any size)")
    add(
        "--disk-iops",
        metavar="N",
        type=positive,
        default=20_000,
        help="operations per second of each disk (default: %(default)s, an SSD)",
    )
    add(
        "--disk-mb-per-s",
        metavar="N",
        type=positive,
        default=400,
        help="throughput of each disk (default: %(default)s)",
    )
    add("--network-gbit", metavar="N", type=positive, default=10, help="default: %(default)s")
    parser.add_argument(
        "--report", metavar="DIR", type=Path, default=report, help="default: %(default)s"
    )


def _volume(text: str) -> float:
    match = _VOLUME.fullmatch(text.strip())
    if match is None or not float(match[1]):
        raise argparse.ArgumentTypeError("expected a size with a unit, such as 500GB or 20TiB")
    factor: int = (1024 if match[3] else 1000) ** " kmgtp".index(match[2].lower())
    return float(match[1]) * factor


def _node_counts(text: str) -> tuple[int, ...]:
    counts = tuple(int(word) if word.strip().isdecimal() else 0 for word in text.split(","))
    if counts != (1,) and not all(REPLICA_COUNT <= count <= NODE_COUNT_MAX for count in counts):
        raise argparse.ArgumentTypeError(
            f"expected 1, or counts from {REPLICA_COUNT} to {NODE_COUNT_MAX} such as 3,5,8"
        )
    return counts


def _size(options: argparse.Namespace) -> int:
    progress = Progress(Console(stderr=True))
    test = load_test(options)
    if test.workload.feature:
        raise LoadTestError(
            f"the profile {test.workload.feature} has no sizes and no mix to calculate with. "
            "Pass a workload file."
        )
    if options.endpoint and not options.metrics:
        raise LoadTestError(
            "--endpoint requires --metrics with the address of each node's metrics, such as "
            "http://10.0.0.1:9001/metrics,http://10.0.0.2:9001/metrics."
        )
    if options.metrics and not (options.endpoint or options.stack):
        raise LoadTestError("--metrics describes an existing store. Pass --endpoint or --stack.")
    check_folder(options.report, (options.thresholds, options.users))
    leftovers: list[str] = []
    with _target(options, test, progress) as target:
        check_node_counts(len(target.metrics), options.nodes)
        outcome, measured = run_trial(test, target, progress, leftovers.append)
    if measured is None:
        judgment = judge(replace(outcome, leftovers=tuple(leftovers)))
        lines = (
            *judgment.problems,
            f"{judgment.verdict.label}: {judgment.summary} Only a run that passes yields costs.",
        )
        _print("\n".join((table_text(operations_table(outcome)), *map(one_line, lines))))
        return ExitCode.UNJUDGED
    exit_code = _report(measured, options)
    if leftovers:
        _print("Incomplete: The cleanup did not finish, so delete the test data yourself.")
    return exit_code or (ExitCode.UNJUDGED if leftovers else ExitCode.PASSED)


def _plan(options: argparse.Namespace) -> int:
    measured = read_measurement(options.measured)
    check_folder(options.report, (options.measured,))
    return _report(measured, options)


def _report(measured: Measurement, options: argparse.Namespace) -> int:
    hardware = Hardware(
        cores=options.cores or measured.costs.cores,
        disk_count=options.disks or measured.costs.disk_count,
        disk_bytes=options.disk_size,
        disk_operations_per_s=options.disk_iops,
        disk_bytes_per_s=options.disk_mb_per_s * 1e6,
        network_bytes_per_s=options.network_gbit * 1e9 / 8,
    )
    goal = Goal(options.target_rate, options.data, options.utilization, options.cached_reads)
    sizing = size(measured, hardware, goal, options.nodes)
    _print(report_text(sizing))
    write_folder(options.report, report_files(sizing))
    _print(f"report: {options.report / 'index.html'}")
    return verdict_of(sizing).exit_code


@contextmanager
def _target(options: argparse.Namespace, test: LoadTest, progress: Progress) -> Iterator[Target]:
    with ExitStack() as stack:
        if options.endpoint or options.stack or options.nodes == (1,):
            target = stack.enter_context(load_target(options, test, progress))
            target = replace(target, metrics=options.metrics or target.metrics)
        else:
            external_target(options, progress)  # Refuses the options of an existing server.
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rucket-own-")))
            locations = [NodeLocation(folder / str(each)) for each in range(REPLICA_COUNT)]
            cluster = stack.enter_context(local_cluster(locations, TEMPORARY_SETTINGS))
            progress.log(f"starting a cluster of {REPLICA_COUNT} nodes for this run")
            target = identify(combined_target(cluster.start()))
        if not target.metrics:
            raise LoadTestError("the stack publishes no metrics. Pass their URLs with --metrics.")
        if not (options.endpoint or options.stack):
            # The metrics of a new node lag behind its readiness. The trial reports what remains.
            poll(lambda: _is_measurable(target), timeout_s=_START_TIMEOUT_S)
        yield target


def _is_measurable(target: Target) -> bool:
    try:
        check_nodes(read_nodes(target.metrics))
    except LoadTestError:
        return False
    return True


def _print(text: str) -> None:
    print(text, flush=True)  # noqa: T201 -- a command's output
