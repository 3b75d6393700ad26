"""Benchmark a cluster: failover time, repair after a node loss, and throughput.

All nodes run on this machine and share its CPUs and disk. MinIO runs four nodes and Garage runs
three nodes, if these programs are installed.
"""

import argparse
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

from loadtests.bench.cluster.failover import measure_failovers
from loadtests.bench.cluster.figures import FailoverResults, NodeLossResult, RecoveryAction
from loadtests.bench.cluster.repair import fill, measure_loss
from loadtests.bench.cluster.report import failover_result, loss_result
from loadtests.bench.program import Benchmark, log, require_free_space
from loadtests.bench.reporting.figures import summarize_samples
from loadtests.bench.reporting.results import Result, combine
from loadtests.bench.reporting.throughput import BASELINE, throughput_result
from loadtests.bench.runner import ROUNDS_MIN_PUBLISHED, Rounds, run_rounds, select
from loadtests.bench.servers.deployment import Deployment
from loadtests.bench.servers.garage import Garage
from loadtests.bench.servers.minio import Minio
from loadtests.bench.servers.rucket import FOLLOWER, LEADER, Rucket
from loadtests.bench.units import KIB, MIB, parse_pattern
from loadtests.bench.workloads.basic_workloads import GetObjects, PutObjects, Workload
from loadtests.bench.workloads.random_reads import add_random_reads_flag, random_reads_of
from rucket_platform.command_line import positive_int

PARTS = ("deaths", "losses", "throughput")
ROUNDS = Rounds(ROUNDS_MIN_PUBLISHED, 2, 1)
NODE_COUNT = 3
REPAIR_NODE_COUNT = 4
FREE_SPACE_FACTOR = 1.5


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.cluster", __doc__, ["minio", "garage", "baseline"])
    parser.set_defaults(minio=shutil.which("minio"), garage=shutil.which("garage"))
    add = parser.add_argument
    add("--only", choices=PARTS, action="append", help="run only this part. Can be repeated")
    add("--members", type=int, choices=(3, 4, 5), help="nodes (default: 3, or 4 for losses)")
    parser.add_count("--deaths", 5, "number of times to kill the leader and a follower")
    parser.add_count("--users", 6, "number of clients during failover and repair")
    parser.add_count("--repair-mib", 2048, "MiB to store on each node before a node is lost")
    parser.add_count("--calm", 10, "seconds of load before a node is lost")
    ROUNDS.add_arguments(parser)
    add("--clients", type=positive_int, nargs="+", default=(16, 256), help="default: 16 256")
    add("--workloads", type=parse_pattern, metavar="REGEX", help="such as '16 clients PUT'")
    add_random_reads_flag(parser)
    add(
        "--single-node",
        action=argparse.BooleanOptionalAction,
        default=True,
        help="also compare with a single server",
    )
    return parser.run(_measure, arguments)


def throughput_workloads(client_counts: Sequence[int]) -> list[Workload]:
    """Return a PUT and a GET workload for each object size and client count."""
    return [
        kind(size, connection_count=count)
        for count in dict.fromkeys(client_counts)
        for kind in (PutObjects, GetObjects)
        for size in (KIB, 64 * KIB, MIB)
    ]


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    parts = options.only or PARTS
    offered = [*throughput_workloads(options.clients), *random_reads_of(options)]
    workloads = select(offered, options.workloads, "--workloads")
    results = []
    if "losses" in parts:
        results.append(loss_result(list(_measure_losses(options, folder))))
    if "deaths" in parts:
        results.append(failover_result(list(_measure_failovers(options, folder))))
    if "throughput" in parts:
        with ExitStack() as stack:
            stores = [stack.enter_context(each) for each in _stores(options, folder)]
            samples = run_rounds(stores, workloads, ROUNDS.overridden(options))
        results.append(throughput_result("Throughput", *summarize_samples(samples)))
    return combine("Cluster benchmark", results)


def _clusters(options: argparse.Namespace, folder: Path) -> Iterator[Rucket]:
    count = options.members or NODE_COUNT
    yield Rucket(folder, count, name=f"{count} nodes")
    if options.baseline:
        yield Rucket(folder, count, name=BASELINE, program=options.baseline)


def _stores(options: argparse.Namespace, folder: Path) -> Iterator[Deployment]:
    yield from _clusters(options, folder)
    if options.single_node:
        yield Rucket(folder, name="one node")
    if options.minio:
        yield Minio(folder, 4, program=options.minio)
    if options.garage:
        yield Garage(folder, 3, program=options.garage)


def _measure_failovers(options: argparse.Namespace, folder: Path) -> Iterator[FailoverResults]:
    for cluster in _clusters(options, folder):
        with cluster:
            for role in (LEADER, FOLLOWER):
                log(f"{cluster.endpoint.name}: killing a {role} {options.deaths} times")
                yield measure_failovers(cluster, role, options.deaths, options.users)


def _measure_losses(options: argparse.Namespace, folder: Path) -> Iterator[NodeLossResult]:
    node_count, node_bytes = options.members or REPAIR_NODE_COUNT, options.repair_mib * MIB
    require_free_space(folder, node_count * node_bytes * FREE_SPACE_FACTOR, "--repair-mib")
    log(f"starting {node_count} nodes, and filling each with {options.repair_mib} MiB")
    with Rucket(folder, node_count) as cluster:
        fill(cluster, node_bytes)
        for remedy in RecoveryAction:
            if remedy is RecoveryAction.REPLACED or node_count > NODE_COUNT:
                log(f"measuring the repair time when a lost node is {remedy}")
                yield measure_loss(cluster, remedy, node_bytes, options.users, options.calm)


if __name__ == "__main__":
    sys.exit(main())
