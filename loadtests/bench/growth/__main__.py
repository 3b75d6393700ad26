"""Benchmark how throughput scales with the number of nodes. Requires root, for cgroups.

The clusters run in sequence on this machine, and each node gets the same share of a CPU core. The
measured cost per request on the leader and the followers is used to predict the throughput and the
first bottleneck of larger clusters.
"""

import argparse
import os
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path
from statistics import fmean

import psutil

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.clients.http_load import LoadError, Request, run_scripts
from loadtests.bench.clients.store import Store, body_of, object_key
from loadtests.bench.gates.calibration import background_calibration
from loadtests.bench.growth.model import Cluster, Load, Usage, normalize_cpu_speed
from loadtests.bench.growth.report import growth_result
from loadtests.bench.hardware.cpu_groups import CpuGroup, cpu_groups
from loadtests.bench.program import Benchmark, log
from loadtests.bench.reporting.results import Result
from loadtests.bench.rounds import percentile
from loadtests.bench.servers.rucket import LEADER, Rucket, metric_total
from loadtests.bench.units import number_between
from rucket_platform.command_line import positive_int
from rucket_platform.faults.processes import Role
from rucket_platform.faults.processes import processes_with_role as processes_of
from rucket_platform.topology import SettingValue

KIB = 1024
SIZES_BYTES = (KIB, 64 * KIB)
NODE_COUNTS = (1, 3, 5, 7)
SETTINGS: Mapping[str, Mapping[str, SettingValue]] = {"server": {"workers": 1}}
SETTLING_S = 2.0
IDLE_S = 4.0
WARM_UP_S = 1.0
CONNECTION_MULTIPLIER = 8
"""The connection count is multiplied by this factor for the second small-PUT run.

The additional connections produce larger batches.
"""
OBJECT_COUNT = 1000
TRIES_MAX = 3
SHARE_MAX = 0.6
"""The maximum fraction of the machine's CPU for all nodes combined. The clients need the rest."""


@dataclass(frozen=True, slots=True)
class _Workload:
    method: str
    size_bytes: int
    connection_count: int

    def scripts(self, store: Store) -> list[Iterator[Request]]:
        signer, requests, size_bytes = store.endpoint.signer(), [], self.size_bytes
        for number in range(OBJECT_COUNT):
            path, body = (
                store.path(object_key(str(size_bytes), number)),
                body_of(number, size_bytes),
            )
            if self.method == "PUT":
                head = signer.head("PUT", path, body_sha256=body.sha256, body_size=size_bytes)
                requests.append(Request("PUT", head, body.data))
            else:
                requests.append(Request("GET", signer.head("GET", path), expected_body=body.data))
        return [cycle(requests[n:] + requests[:n]) for n in range(self.connection_count)]


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and write a report if it succeeds. All nodes are stopped on exit."""
    parser = Benchmark("loadtests.bench.growth", __doc__)
    add, cores = parser.add_argument, number_between(float, 0.1, 64)
    add("--nodes", type=_node_count, nargs="+", default=NODE_COUNTS, help="default: 1 3 5 7")
    add("--cores", type=cores, default=0.12, help="CPU cores for each node (default: %(default)s)")
    parser.add_count("--connections", 32, "total number of client connections")
    parser.add_count("--seconds", 5, "duration of each workload")
    return parser.run(_measure_all, arguments)


def _measure_all(options: argparse.Namespace, folder: Path) -> Result:
    _check_share(max(options.nodes) * options.cores)
    clusters = [measure_cluster(count, options, folder) for count in sorted(set(options.nodes))]
    return growth_result(normalize_cpu_speed(clusters))


def _check_share(cores: float) -> None:
    cores_max = SHARE_MAX * (os.cpu_count() or 1)
    if cores > cores_max:
        raise EndpointError(
            f"the nodes would use {cores:.2f} cores in total, but only {cores_max:.2f} are "
            "available. Reduce --cores or --nodes."
        )


def measure_cluster(node_count: int, options: argparse.Namespace, folder: Path) -> Cluster:
    """Start a cluster of `node_count` nodes and measure each workload.

    Raises:
        EndpointError: The CPU limits could not be applied.
        LoadError: Requests failed in every attempt.
    """
    log(f"starting {node_count} {'node' if node_count == 1 else 'nodes'}")
    connection_count = options.connections
    workloads = [
        _Workload(method, size, connection_count)
        for method in ("PUT", "GET")
        for size in SIZES_BYTES
    ]
    with ExitStack() as stack:
        groups = stack.enter_context(cpu_groups(node_count))
        prefixes = [group.command_prefix for group in groups]
        members = Rucket(folder, node_count, settings=SETTINGS, prefixes=prefixes)
        store = stack.enter_context(members).store
        for size_bytes in SIZES_BYTES:
            store.seed(str(size_bytes), OBJECT_COUNT, size_bytes)
        members.await_caught_up()
        with _cpu_limits(groups, options.cores):
            time.sleep(SETTLING_S)
            _, idle = _measure_usage(members, lambda: time.sleep(IDLE_S))
            idle_leader, idle_other = _by_role(idle, members.find(LEADER))
            loads = [_measure(members, store, workload, options.seconds) for workload in workloads]
            high_concurrency_puts = _Workload("PUT", KIB, connection_count * CONNECTION_MULTIPLIER)
            high_concurrency_load = _measure(members, store, high_concurrency_puts, options.seconds)
    return Cluster(
        node_count, options.cores, idle_leader, idle_other, tuple(loads), high_concurrency_load
    )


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


def _measure(members: Rucket, store: Store, workload: _Workload, seconds: float) -> Load:
    """Measure a workload, retrying if requests fail or the leader changes."""
    for _ in range(TRIES_MAX - 1):
        try:
            return _measure_once(members, store, workload, seconds)
        except LoadError as error:
            log(f"{error}; retrying the measurement")
    return _measure_once(members, store, workload, seconds)


def _measure_once(members: Rucket, store: Store, workload: _Workload, seconds: float) -> Load:
    scripts = workload.scripts(store)
    run_scripts(store.endpoint, scripts, WARM_UP_S)
    leader = members.find(LEADER)
    metrics_before = members.metrics(leader)
    with background_calibration() as calibrations_s:
        measured, usages = _measure_usage(
            members, lambda: run_scripts(store.endpoint, scripts, seconds)
        )
    batch_size = mean_batch_size(metrics_before, members.metrics(leader))
    if members.find(LEADER) != leader:
        raise LoadError(f"{workload.method}: the leader changed during the measurement")
    leader_usage, follower_usage = _by_role(usages, leader)
    latencies_s = measured.latencies_s
    return Load(
        method=workload.method,
        size_bytes=workload.size_bytes,
        per_second=len(latencies_s) / measured.elapsed_s,
        p50_ms=percentile(latencies_s, 0.5) * 1000,
        p99_ms=percentile(latencies_s, 0.99) * 1000,
        leader=leader_usage,
        other=follower_usage,
        yardstick_s=calibrations_s[0],
        batch_size=batch_size,
    )


def mean_batch_size(before: str, after: str) -> float:
    """Return the commands per log batch between two readings of metrics, or 1 without writes."""
    if not (before and after):
        raise LoadError("the leader did not report its metrics")
    commands, batches = (
        (metric_total(after, name) or 0) - (metric_total(before, name) or 0)
        for name in ("rucket_wal_batch_entries_sum", "rucket_wal_batch_entries_count")
    )
    return commands / batches if batches else 1.0


def _measure_usage[T](members: Rucket, action: Callable[[], T]) -> tuple[T, list[Usage]]:
    """Call a function, and return its result and each node's resource usage per second."""
    before, began_s = _usage_by_node(members), time.monotonic()
    result = action()
    after, seconds = _usage_by_node(members), time.monotonic() - began_s
    return result, [
        Usage(*((new - old) / seconds for old, new in zip(*pair, strict=True)))
        for pair in zip(before, after, strict=True)
    ]


def _usage_by_node(members: Rucket) -> list[Usage]:
    """Return each node's total resource usage since its processes started."""
    return [_node_usage(server.pid) for server in members.servers]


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


def _node_count(text: str) -> int:
    count = positive_int(text)
    if count == 2:
        raise argparse.ArgumentTypeError("a cluster needs at least 3 nodes")
    return count


if __name__ == "__main__":
    sys.exit(main())
