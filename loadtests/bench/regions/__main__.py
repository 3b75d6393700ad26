"""Benchmark replication between two regions.

Measures replication lag, the time to catch up after an outage, and the data loss and failover time
when a region crashes. Both regions and their clients share this machine's CPUs and disk.
"""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from loadtests.bench.program import Benchmark, log
from loadtests.bench.regions.figures import CatchUp, Lag
from loadtests.bench.regions.measurements import (
    WriteLimit,
    measure_catch_up,
    measure_lag,
    measure_region_failover,
)
from loadtests.bench.regions.pair import RegionPair, minio_pair, rucket_pair
from loadtests.bench.regions.report import regions_result
from loadtests.bench.reporting.results import Result
from loadtests.bench.reporting.throughput import BASELINE
from rucket_platform.command_line import positive_int

KIB = 1024
OUTAGE_SIZES_BYTES = (KIB, KIB * KIB)
OUTAGE_MAX_BYTES = 1024 * KIB * KIB
OUTAGE_OBJECTS_MAX = 1_000_000
OUTAGE_S = 60.0
DEFAULT_REPORT = Path("dist/regions")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and write a report if it succeeds. All servers are stopped on exit."""
    parser = Benchmark("loadtests.bench.regions", __doc__, ["minio", "mc", "baseline"])
    parser.set_defaults(report=DEFAULT_REPORT)
    add = parser.add_argument
    add("--rates", type=_rates, default="100,1000", help="writes per second (default: %(default)s)")
    parser.add_count("--seconds", 30, "duration of the test at each write rate")
    parser.add_count("--deaths", 3, "number of times to kill a region")
    parser.add_count("--death-rate", 500, "writes per second while a region is killed")
    parser.add_count("--calm", 10, "seconds of load before a region is killed")
    add(
        "--away-objects",
        type=_object_count,
        metavar="N",
        help="objects of each size to write while a region is down (default: a minute or 1 GiB)",
    )
    parser.add_count("--patience", 300, "seconds to wait for an object to replicate")
    options = parser.parse_args(arguments)
    if (options.minio is None) != (options.mc is None):
        parser.error("--minio and --mc must be used together, because mc sets up the replication")
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    pairs = [rucket_pair(folder, "Rucket")]
    if options.baseline:
        pairs.append(rucket_pair(folder, BASELINE, options.baseline))
    if options.minio:
        pairs.append(minio_pair(folder, options.minio, options.mc))
    lags, catch_ups, deaths = [], [], []
    for running in pairs:
        with running as pair:
            lags += _measure_lags(pair, options)
            for number in range(options.deaths if running is pairs[0] else 0):
                log(f"{pair.name}: killing a region, run {number + 1} of {options.deaths}")
                rate = options.death_rate
                deaths.append(measure_region_failover(pair, rate, options.calm, options.patience))
            catch_ups += _measure_catch_ups(pair, options)
    return regions_result(lags, catch_ups, deaths)


def _measure_lags(pair: RegionPair, options: argparse.Namespace) -> list[Lag]:
    found = []
    for rate in options.rates:
        log(f"{pair.name}: {rate} writes per second for {options.seconds} s")
        found.append(measure_lag(pair, rate, options.seconds, options.patience))
    return found


def _measure_catch_ups(pair: RegionPair, options: argparse.Namespace) -> list[CatchUp]:
    if options.away_objects is None:
        write_limit = WriteLimit(OUTAGE_OBJECTS_MAX, OUTAGE_MAX_BYTES, OUTAGE_S)
    else:
        write_limit = WriteLimit(options.away_objects, sys.maxsize, float("inf"))
    found = []
    for size_bytes in OUTAGE_SIZES_BYTES:
        log(f"{pair.name}: writing objects of {size_bytes // KIB} KiB while a region is down")
        found.append(measure_catch_up(pair, size_bytes, write_limit, options.patience))
    return found


def _rates(text: str) -> tuple[int, ...]:
    return tuple(positive_int(rate) for rate in text.split(","))


def _object_count(text: str) -> int:
    number = positive_int(text)
    if number > OUTAGE_OBJECTS_MAX:
        raise argparse.ArgumentTypeError(
            f"the number of objects must not exceed {OUTAGE_OBJECTS_MAX:,}"
        )
    return number


if __name__ == "__main__":
    sys.exit(main())
