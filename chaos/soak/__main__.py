"""Runs a cluster at half of its capacity, with overwrites, expiry, aborted uploads and restarts.

The test needs root, because each node gets a small tmpfs and a CPU limit.
"""

import argparse
import sys
from pathlib import Path

from chaos.soak.clients import MIB, RequestFailedError
from chaos.soak.database import DATABASE_GAUGES
from chaos.soak.limits import GAUGES
from chaos.soak.run import soak_cluster
from chaos.soak.verdict import Record, judge
from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result
from loadtests.bench.servers.postgres import find_postgres

_NODE_COUNT_MIN = 3
_MINUTES, _MEMORY_MINUTES = 60, 120
_MEMORY_CACHE_PERCENT = 5
_MEMORY_RATE_PER_S = 6
_MEMORY_INLINE_WRITES = 2
"""Enough commands to fill each node's table of recent results in a quarter of an hour."""


def measure(options: argparse.Namespace, folder: Path) -> Result:
    """Run the soak test and judge it."""
    if options.nodes < _NODE_COUNT_MIN:
        raise EndpointError(f"--nodes is {options.nodes}, but a cluster needs {_NODE_COUNT_MIN}")
    disk_bytes, cores = options.disk_mib * MIB, options.cpu_percent / 100
    postgres = options.postgres or (find_postgres() if options.metadata == "database" else None)
    if postgres and options.metadata == "embedded":
        raise EndpointError("--postgres needs --metadata database")
    record = Record(options.nodes * disk_bytes, (*GAUGES, *(DATABASE_GAUGES if postgres else ())))
    minutes = options.minutes or (_MEMORY_MINUTES if options.memory else _MINUTES)
    inline_writes = options.inline_writes or (_MEMORY_INLINE_WRITES if options.memory else 1)
    rate_per_s, cache_percent = options.rate, None
    if options.memory:
        rate_per_s, cache_percent = rate_per_s or _MEMORY_RATE_PER_S, _MEMORY_CACHE_PERCENT
        record.levelling_s = minutes * 60
    samples_path = options.report and options.report / "samples.jsonl"
    if samples_path:
        samples_path.unlink(missing_ok=True)
    with soak_cluster(
        folder,
        options.nodes,
        disk_bytes,
        None if rate_per_s else cores,
        options.baseline,
        postgres,
        cache_percent,
        samples_path,
    ) as soak:
        try:
            soak.run(
                record,
                minutes * 60,
                options.restarts,
                options.seed,
                inline_writes,
                rate_per_s,
            )
        except RequestFailedError as error:
            raise EndpointError(f"cannot write the first objects, because {error}") from error
    nodes = f"{options.nodes} nodes{' on PostgreSQL' if postgres else ''}"
    return judge(f"Soak test of {nodes} for at least {minutes} minutes", record)


def main() -> int:
    """Parse the command line and run the soak test."""
    parser = Benchmark("chaos.soak", __doc__, ["postgres"])
    parser.add_count("--nodes", 3, "number of nodes")
    parser.add_count("--minutes", None, "minimum duration of the load (default: 60)")
    parser.add_argument(
        "--memory",
        action="store_true",
        help=f"require that memory levels off. Uses small caches, --minutes {_MEMORY_MINUTES}, "
        f"--rate {_MEMORY_RATE_PER_S} and --inline-writes {_MEMORY_INLINE_WRITES}",
    )
    parser.add_count("--rate", None, "operations per second, with no CPU limit on the nodes")
    parser.add_count("--restarts", 11, "number of restarts, which are spread evenly")
    parser.add_count("--disk-mib", 1024, "size of each node's disk, which is kept in memory")
    parser.add_count("--cpu-percent", 25, "share of a core that each node may use")
    parser.add_count("--inline-writes", None, "inline objects for each operation (default: 1)")
    parser.add_count("--seed", 1, "seed of the clients' operations")
    parser.add_argument(
        "--metadata",
        choices=("embedded", "database"),
        default="embedded",
        help="where the metadata is stored. The test also crashes a database (default: embedded)",
    )
    parser.add_path("--baseline", "FILE", "another rucket executable to test instead")
    return parser.run(measure)


if __name__ == "__main__":
    sys.exit(main())
