"""Compare stores with the files in loadtests/workloads, which `rucketctl load` also accepts."""

# ruff: noqa: E402

from gevent import monkey

# Locust uses greenlets, so patch before importing any module that creates a socket or a lock.
monkey.patch_all()

# The worker must be the first to import Locust, because it hides the warnings of that import.
import loadtests.worker  # noqa: F401  # isort: skip

import argparse
import sys
from pathlib import Path

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.kit.disks import add_disk_options, disks_result
from loadtests.bench.kit.runs import CLIENT, WORKLOADS, measure_row, prepared_runs
from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result
from loadtests.bench.rounds import add_round_options, requests_table, rounds_result
from loadtests.bench.servers.contenders import contenders

_CLIENT_COUNT = 16
_DEFAULT_ROWS = {
    "single": ("put-1KiB", "put-64KiB", "mixed-64KiB"),
    "cluster": ("put-1KiB", "put-1MiB", "get-1KiB", "get-1MiB"),
}


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    if options.deployment == "disks":
        if options.rows:
            raise EndpointError("the rows of `disks` are fixed. Remove --rows.")
        return disks_result(options, folder)
    rows = {}
    with contenders(options, folder, 3 if options.deployment == "cluster" else 1) as stores:
        for name in options.rows or _DEFAULT_ROWS[options.deployment]:
            with prepared_runs(stores, name, _CLIENT_COUNT) as runs:
                rows[WORKLOADS[name]] = measure_row(stores, runs, options)
    title = f"Workload files, {options.deployment}"
    return rounds_result(title, rows, [requests_table(rows)], CLIENT, options)


if __name__ == "__main__":
    parser = Benchmark("loadtests.bench.kit", __doc__, ["minio", "garage", "weed", "baseline"])
    parser.add_argument("deployment", choices=[*_DEFAULT_ROWS, "disks"])
    parser.add_argument(
        "--rows", nargs="+", choices=WORKLOADS, help="default: those of the performance page"
    )
    add_round_options(parser)
    add_disk_options(parser)
    sys.exit(parser.run(_measure))
