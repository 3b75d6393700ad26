"""Fails if ten times the objects cost a background job more than twelve times the CPU time."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from loadtests.bench.program import Benchmark, log
from loadtests.bench.reporting.results import Result, table_of
from rucket_platform.command_line import positive_int
from tests.benchmarks.growth.cases import CASES, COST_FACTOR_MAX, COUNT_STEP, FACTOR, cost_of
from tests.benchmarks.growth.meter import cpu_seconds, operations
from tests.benchmarks.limits import gate_result


def _object_count(text: str) -> int:
    if (count := positive_int(text)) % COUNT_STEP:
        raise argparse.ArgumentTypeError(f"{count} is not a multiple of {COUNT_STEP}")
    return count


def _benchmark(options: argparse.Namespace, directory: Path) -> Result:
    meter, unit, scale = (
        (operations, "Operations", 1.0) if options.operations else (cpu_seconds, "CPU µs", 1e6)
    )
    counts = options.objects, FACTOR * options.objects
    rows = []
    for name in options.only or CASES:
        log(f"measuring {name}")
        runs = [
            [cost_of(name, count, meter, directory) for count in counts]
            for _ in range(options.rounds)
        ]
        small, large = map(min, zip(*runs, strict=True))
        costs = {
            f"{unit} per object of {count:,}": cost / count * scale
            for count, cost in zip(counts, (small, large), strict=True)
        }
        rows.append({"Job": str(name), **costs, "Growth": large / small})
    table = table_of("Jobs", rows, [row["Growth"] > COST_FACTOR_MAX for row in rows])
    limit = f"A job's cost may grow {COST_FACTOR_MAX} times for {FACTOR} times the objects."
    return gate_result("Growth of the background jobs", [table], limit)


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.growth", __doc__)
    add = parser.add_argument
    add("--objects", type=_object_count, default=10_000, help="the smaller number of objects")
    add("--only", nargs="+", choices=list(map(str, CASES)), metavar="JOB")
    add("--operations", action="store_true", help="count operations, not CPU time")
    add("--directory", dest="data_dir", type=Path, metavar="DIR", help="the same as --data-dir")
    parser.add_count("--rounds", 3, "report the fastest of these runs")
    sys.exit(parser.run(_benchmark))
