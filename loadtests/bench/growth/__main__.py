"""Benchmark how throughput scales with the number of nodes. Requires root, for cgroups.

The clusters run in sequence on this machine, and each node gets the same share of a CPU core. The
measured cost per request on the leader and the followers is used to predict the throughput and the
first bottleneck of larger clusters.
"""

import argparse
import os
import shlex
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from statistics import fmean
from typing import TypeVar

import psutil
from rich.console import Console

from loadtests.bench.calibration import background_calibration
from loadtests.bench.cluster.nodes import LEADER, BenchCluster, running_cluster
from loadtests.bench.cpu_groups import CpuGroup, cpu_groups
from loadtests.bench.endpoints import EndpointError
from loadtests.bench.figures import percentile
from loadtests.bench.growth.model import Cluster, Load, Usage, fit, normalize_cpu_speed
from loadtests.bench.growth.report import GrowthReport, print_report, write_report
from loadtests.bench.http_load import LoadError
from loadtests.bench.machine import commit, describe_machine
from loadtests.bench.store import Store
from loadtests.bench.workloads import GetObjects, PutObjects
from rucket_platform.command_line import ExitCode, positive_int, run_command
from rucket_platform.errors import TargetError, WaitTimeout
from rucket_platform.faults.processes import Role
from rucket_platform.faults.processes import processes_with_role as processes_of
from rucket_platform.targets.local_server import LocalServers, local_server
from rucket_platform.topology import SettingValue
from rucket_platform.wait import poll

T = TypeVar("T")

KIB = 1024
SIZES_BYTES = (KIB, 64 * KIB)
NODE_COUNTS = (1, 3, 5, 7)
SETTINGS: Mapping[str, Mapping[str, SettingValue]] = {"server": {"workers": 1}}
SETTLING_S = 2.0
IDLE_S = 4.0
WARM_UP_S = 1.0
LEADER_TIMEOUT_S = 60.0
CONNECTION_MULTIPLIER = 8
"""The connection count is multiplied by this factor for the second small-PUT run.

The additional connections produce larger batches.
"""
TRIES_MAX = 3
SHARE_MAX = 0.6
"""The maximum fraction of the machine's CPU for all nodes combined. The clients need the rest."""
FILE_WIDTH = 160


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and write a report if it succeeds. All nodes are stopped on exit."""
    return run_command(_parser(), arguments)


def _run(options: argparse.Namespace) -> int:
    messages = Console(stderr=True)

    def log(text: str) -> None:
        messages.print(text, markup=False, highlight=False)

    folder = options.data_dir or Path(tempfile.gettempdir())
    try:
        _check_share(max(options.nodes) * options.cores)
        folder.mkdir(parents=True, exist_ok=True)
        machine = describe_machine(folder)
        counts = sorted(set(options.nodes))
        clusters = normalize_cpu_speed([measure_cluster(count, options, log) for count in counts])
    except (EndpointError, LoadError) as error:
        log(f"{error}\nNo report was written.")
        return ExitCode.UNJUDGED
    report = GrowthReport(
        command=f"python -m loadtests.bench.growth {shlex.join(sys.argv[1:])}".rstrip(),
        date=datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC"),
        commit=commit(),
        machine=machine,
        connection_count=options.connections,
        clusters=clusters,
        models=fit(clusters),
    )
    console = Console()
    if not console.is_terminal:
        console.width = FILE_WIDTH
    print_report(report, console)
    if options.report is not None:
        write_report(report, options.report)
        log(f"report: {options.report / 'index.html'}")
    return ExitCode.PASSED


def _check_share(cores: float) -> None:
    cores_max = SHARE_MAX * (os.cpu_count() or 1)
    if cores > cores_max:
        raise EndpointError(
            f"the nodes would use {cores:.2f} cores in total, but only {cores_max:.2f} are "
            "available. Reduce --cores or --nodes."
        )


def measure_cluster(
    node_count: int, options: argparse.Namespace, log: Callable[[str], None]
) -> Cluster:
    """Start a cluster of `node_count` nodes and measure each workload.

    Raises:
        EndpointError: The CPU limits could not be applied.
        LoadError: Requests failed in every attempt.
    """
    log(f"starting {node_count} {'node' if node_count == 1 else 'nodes'}")
    connection_count = options.connections
    workloads: list[PutObjects | GetObjects] = [
        *(PutObjects(size, connection_count=connection_count) for size in SIZES_BYTES),
        *(GetObjects(size, connection_count=connection_count) for size in SIZES_BYTES),
    ]
    with cpu_groups(node_count) as groups, _running_nodes(groups, options.data_dir) as members:
        store = Store(members.endpoint())
        store.open()
        for workload in workloads:
            workload.prepare(store)
        if node_count > 1:
            members.await_caught_up()
        with _cpu_limits(groups, options.cores):
            time.sleep(SETTLING_S)
            _, idle = _measure_usage(members, lambda: time.sleep(IDLE_S))
            idle_leader, idle_other = _by_role(idle, _find_leader(members))
            loads = [
                _measure(members, store, workload, options.seconds, log) for workload in workloads
            ]
            high_concurrency_puts = PutObjects(
                KIB, connection_count=connection_count * CONNECTION_MULTIPLIER
            )
            high_concurrency_load = _measure(
                members, store, high_concurrency_puts, options.seconds, log
            )
    return Cluster(
        node_count, options.cores, idle_leader, idle_other, tuple(loads), high_concurrency_load
    )


@contextmanager
def _running_nodes(groups: Sequence[CpuGroup], data_dir: Path | None) -> Iterator[BenchCluster]:
    """Run a node in each cgroup."""
    prefixes = [group.command_prefix for group in groups]
    if len(prefixes) > 1:
        with running_cluster(len(prefixes), data_dir, SETTINGS, prefixes) as members:
            yield members
        return
    folder = Path(tempfile.mkdtemp(prefix="rucket-node-", dir=data_dir))
    with local_server(SETTINGS, directory=folder, command_prefix=prefixes[0]) as server:
        yield BenchCluster(LocalServers([server]))


@contextmanager
def _cpu_limits(groups: Sequence[CpuGroup], cores: float) -> Iterator[None]:
    """Limit CPU usage only inside the context, so that setup and shutdown run at full speed."""
    try:
        for group in groups:
            group.limit(cores)
        yield
    finally:
        for group in groups:
            group.limit(None)


def _measure(
    members: BenchCluster,
    store: Store,
    workload: PutObjects | GetObjects,
    seconds: float,
    report: Callable[[str], None],
) -> Load:
    """Measure a workload, retrying if requests fail or the leader changes."""
    for _ in range(TRIES_MAX - 1):
        try:
            return _measure_once(members, store, workload, seconds)
        except LoadError as error:
            report(f"{error}; retrying the measurement")
    return _measure_once(members, store, workload, seconds)


def _measure_once(
    members: BenchCluster, store: Store, workload: PutObjects | GetObjects, seconds: float
) -> Load:
    workload.stage(store).run(WARM_UP_S)
    staged = workload.stage(store)
    leader = _find_leader(members)
    wal_before = members.wal_totals(leader)
    with background_calibration() as calibrations_s:
        measured, usages = _measure_usage(members, lambda: staged.run(seconds))
    batch_size = members.wal_totals(leader).batch_size_since(wal_before)
    staged.verify()
    if _find_leader(members) != leader:
        raise LoadError(f"{workload.name}: the leader changed during the measurement")
    leader_usage, follower_usage = _by_role(usages, leader)
    latencies_s = [each for times in measured.latencies_s.values() for each in times]
    return Load(
        method="GET" if isinstance(workload, GetObjects) else "PUT",
        size_bytes=workload.size_bytes,
        per_second=measured.unit_count / measured.elapsed_s,
        p50_ms=percentile(latencies_s, 0.5) * 1000,
        p99_ms=percentile(latencies_s, 0.99) * 1000,
        leader=leader_usage,
        other=follower_usage,
        yardstick_s=calibrations_s[0],
        batch_size=batch_size,
    )


def _find_leader(members: BenchCluster) -> int:
    """Return the leader's node number. A single node counts as the leader."""
    found: list[int] = []
    if len(members.targets) == 1:
        return 0

    def is_known() -> bool:
        with suppress(TargetError):
            found.append(members.find(LEADER))
        return bool(found)

    if not poll(is_known, timeout_s=LEADER_TIMEOUT_S):
        raise WaitTimeout(f"the cluster did not report a leader within {LEADER_TIMEOUT_S:g} s")
    return found[0]


def _measure_usage(members: BenchCluster, action: Callable[[], T]) -> tuple[T, list[Usage]]:
    """Call a function, and return its result and each node's resource usage per second."""
    before, began_s = _usage_by_node(members), time.monotonic()
    result = action()
    after, seconds = _usage_by_node(members), time.monotonic() - began_s
    return result, [
        Usage(*((new - old) / seconds for old, new in zip(*pair, strict=True)))
        for pair in zip(before, after, strict=True)
    ]


def _usage_by_node(members: BenchCluster) -> list[Usage]:
    """Return each node's total resource usage since its processes started."""
    return [_node_usage(target.pids[0]) for target in members.targets]


def _node_usage(supervisor_pid: int) -> Usage:
    node_process_s = other_processes_s = written_bytes = 0.0
    node_pids = {process.pid for process in processes_of(supervisor_pid, Role.NODE)}
    for process in processes_of(supervisor_pid, Role.GROUP):
        try:
            times = process.cpu_times()
            written_bytes += process.io_counters().write_bytes
        except psutil.NoSuchProcess:
            continue
        if process.pid in node_pids:
            node_process_s += times.user + times.system
        else:
            other_processes_s += times.user + times.system
    return Usage(node_process_s, other_processes_s, written_bytes)


def _by_role(usages: Sequence[Usage], leader: int) -> tuple[Usage, Usage]:
    """Return the leader's usage and the followers' mean usage. A single node counts as both."""
    followers = [each for number, each in enumerate(usages) if number != leader] or usages
    return usages[leader], Usage(*map(fmean, zip(*followers, strict=True)))


def _cores(text: str) -> float:
    cores = float(text)
    if not 0.1 <= cores <= 64:
        raise argparse.ArgumentTypeError("the number of cores must be between 0.1 and 64")
    return cores


def _node_count(text: str) -> int:
    count = positive_int(text)
    if count == 2:
        raise argparse.ArgumentTypeError("a cluster needs at least 3 nodes")
    return count


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m loadtests.bench.growth", description=__doc__)
    parser.set_defaults(run=_run)
    parser.add_argument(
        "--nodes",
        type=_node_count,
        nargs="+",
        default=NODE_COUNTS,
        metavar="COUNT",
        help="cluster sizes to benchmark (default: 1 3 5 7)",
    )
    parser.add_argument(
        "--cores",
        type=_cores,
        default=0.12,
        help="fraction of a CPU core that each node may use (%(default)s)",
    )
    parser.add_argument(
        "--connections",
        type=positive_int,
        default=32,
        help=(
            "total number of client connections (%(default)s). The small-object PUT workload "
            f"is also run with {CONNECTION_MULTIPLIER} times as many connections"
        ),
    )
    parser.add_argument(
        "--seconds", type=positive_int, default=5, help="duration of each workload (%(default)s)"
    )
    parser.add_argument(
        "--report",
        type=Path,
        metavar="DIR",
        help="directory in which to write index.html and growth.json",
    )
    parser.add_argument(
        "--data-dir", type=Path, metavar="DIR", help="directory in which the nodes store their data"
    )
    return parser


if __name__ == "__main__":
    sys.exit(main())
