"""Compare a cluster whose metadata is in PostgreSQL with a cluster whose metadata is embedded.

The database shares the machine's cores with the nodes, and its CPU time is counted. It has no
standby.
"""

import argparse
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from loadtests.bench.clients.store import Store
from loadtests.bench.coded import LARGE_GETS, LARGE_PUTS
from loadtests.bench.database_latency import measure_latency
from loadtests.bench.hardware.processes import ProcessTree
from loadtests.bench.program import Benchmark, log, require_free_space
from loadtests.bench.reporting.figures import Sample, summarize_samples
from loadtests.bench.reporting.results import Result, combine, table_of
from loadtests.bench.reporting.throughput import throughput_result
from loadtests.bench.runner import ROUNDS_MIN_PUBLISHED, Rounds, run_rounds, select
from loadtests.bench.servers.postgres import RucketOnPostgres, find_postgres
from loadtests.bench.servers.rucket import LEADER, Rucket
from loadtests.bench.units import MIB, number_between, parse_pattern
from loadtests.bench.workloads.basic_workloads import GetObjects, PutObjects, Workload
from rucket_platform.faults.processes import Role, processes_with_role
from rucket_platform.reports.content import Cell, Verdict

NODE_COUNT = 3
ROUNDS = Rounds(ROUNDS_MIN_PUBLISHED, 3, 1)
SMALL_PUTS = PutObjects(1024)
RATIOS_MIN: dict[Workload, float] = {
    SMALL_PUTS: 0.7,
    GetObjects(1024): 0.4,
    LARGE_PUTS: 0.95,
    LARGE_GETS: 0.95,
}
FLAT_RATIO_MAX = 1.25
"""A cost counts as flat if it grows by at most this factor."""

_OBJECTS_PER_UPLOAD = 10_000
_FILL_CONNECTIONS = 256
_FLUSH_WAIT_S = 6.0  # A node flushes its index every five seconds.
_BYTES_PER_OBJECT = 2000
_LARGE_BYTES_PER_ROUND = 3072 * MIB


class _Writer(NamedTuple):
    store: Store
    processes: ProcessTree


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.database", __doc__, ["postgres"])
    ROUNDS.add_arguments(parser)
    parser.add_argument("--only", choices=list(_PARTS), nargs="+", help="run only these parts")
    parser.add_argument("--workloads", type=parse_pattern, metavar="REGEX", help="such as 'KiB'")
    parser.add_argument(
        "--nodes",
        type=number_between(int, NODE_COUNT + 1, 32),
        default=9,
        metavar="N",
        help="size of the larger cluster in which the writer is measured (default: 9)",
    )
    parser.add_count("--objects", 1_000_000, "number of objects for the parts size and latency")
    parser.add_argument(
        "--latency-ms",
        type=number_between(float, 0, 100),
        default=2.0,
        metavar="MS",
        help="delay that the part latency adds to each round trip to the database (default: 2)",
    )
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    options.postgres = options.postgres or find_postgres()
    parts = [_PARTS[name](options, folder) for name in options.only or _PARTS]
    return combine("Metadata in PostgreSQL", parts)


def _measure_throughput(options: argparse.Namespace, folder: Path) -> Result:
    rounds = ROUNDS.overridden(options)
    workloads = select(list(RATIOS_MIN), options.workloads, "--workloads")
    if LARGE_PUTS in workloads:
        require_free_space(folder, rounds.count * _LARGE_BYTES_PER_ROUND, "--rounds")
    with (
        RucketOnPostgres(folder, NODE_COUNT, options.postgres) as external,
        Rucket(folder, NODE_COUNT, name="embedded") as embedded,
    ):
        return comparison_result(run_rounds([external, embedded], workloads, rounds))


def _measure_writer(options: argparse.Namespace, folder: Path) -> Result:
    costs = {}
    for node_count in (NODE_COUNT, options.nodes):
        log(f"starting {node_count} nodes")
        with RucketOnPostgres(folder, node_count, options.postgres) as cluster:
            (process,) = processes_with_role(cluster.servers[cluster.find(LEADER)].pid, Role.NODE)
            writer = _Writer(cluster.store, ProcessTree(process.pid))
            samples = run_rounds([writer], [SMALL_PUTS], ROUNDS.overridden(options))
        (summary,), _ = summarize_samples(samples)
        assert summary.server_cpu_us_per_unit is not None, "the writer's process is known"
        costs[node_count] = summary.server_cpu_us_per_unit
    return flatness_result("The writer's cost", "Nodes", "CPU µs per command", costs)


def _measure_size(options: argparse.Namespace, folder: Path) -> Result:
    require_free_space(folder, options.objects * _BYTES_PER_OBJECT, "--objects")
    sizes, stored_count = {}, 0
    with RucketOnPostgres(folder, NODE_COUNT, options.postgres) as cluster:
        for count in (options.objects // 10, options.objects):
            log(f"filling the bucket to {count:,} objects")
            for first in range(stored_count, count, _OBJECTS_PER_UPLOAD):
                numbers = range(first, min(first + _OBJECTS_PER_UPLOAD, count))
                requests = cluster.store.put_requests("size", numbers, 64)
                elapsed_s = cluster.store.send_all(requests, _FILL_CONNECTIONS)
                log(f"{numbers.stop:,} objects, {len(numbers) / elapsed_s:,.0f} per second")
            stored_count = count
            time.sleep(_FLUSH_WAIT_S)
            sizes[count] = (
                max(_metadata_bytes(each.home / "data") for each in cluster.servers) / 1024
            )
    return flatness_result("A node's local metadata", "Objects", "KiB without SQLite's WAL", sizes)


def _measure_latency(options: argparse.Namespace, folder: Path) -> Result:
    require_free_space(folder, options.objects * _BYTES_PER_OBJECT, "--objects")
    delay_s, rounds = options.latency_ms / 1000, ROUNDS.overridden(options)
    return measure_latency(folder, options.postgres, NODE_COUNT, options.objects, delay_s, rounds)


def _metadata_bytes(data_dir: Path) -> int:
    """Exclude SQLite's temporary files, whose size follows the write rate and not the objects."""
    folders = (data_dir / name for name in ("index", "wal", "checkpoints", "consensus"))
    files = (path for folder in folders for path in folder.rglob("*"))
    return sum(path.stat().st_size for path in files if not path.name.endswith(("-wal", "-shm")))


def comparison_result(samples: Sequence[Sample]) -> Result:
    """Compare the first store's share of the second store's rate with `RATIOS_MIN`."""
    summaries, ratios = summarize_samples(samples)
    targets = {workload.name: ratio for workload, ratio in RATIOS_MIN.items()}
    missed = [
        f"{each.workload} ({each.median:.2f}, target {targets[each.workload]})"
        for each in ratios
        if each.median < targets[each.workload]
    ]
    verdict = Verdict(not missed, f"Below the target: {', '.join(missed) or 'no workload'}.")
    return replace(throughput_result("Throughput", summaries, ratios), verdict=verdict)


def flatness_result(title: str, scale: str, unit: str, costs: Mapping[int, float]) -> Result:
    """Check that a cost stays flat from the smallest to the largest scale."""
    first, last = costs[min(costs)], costs[max(costs)]
    rows: list[dict[str, Cell]] = [{scale: size, unit: cost} for size, cost in costs.items()]
    sentence = f"{title} went from {first:.1f} to {last:.1f} {unit}."
    return Result(title, [table_of(title, rows)], Verdict(last <= FLAT_RATIO_MAX * first, sentence))


_PARTS = {
    "throughput": _measure_throughput,
    "writer": _measure_writer,
    "size": _measure_size,
    "latency": _measure_latency,
}

if __name__ == "__main__":
    sys.exit(main())
