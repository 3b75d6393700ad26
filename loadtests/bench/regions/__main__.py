"""Benchmark replication between two regions.

Measures replication lag, the time to catch up after an outage, and the data loss and failover time
when a region crashes. Both regions and their clients share this machine's CPUs and disk.
"""

import argparse
import shlex
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from rich.console import Console

from loadtests.bench.endpoints import EndpointError
from loadtests.bench.http_load import LoadError
from loadtests.bench.machine import commit, describe_machine
from loadtests.bench.regions.figures import CatchUp, Lag
from loadtests.bench.regions.measurements import (
    WriteLimit,
    measure_catch_up,
    measure_lag,
    measure_region_failover,
)
from loadtests.bench.regions.minio import minio_pair
from loadtests.bench.regions.pair import RegionPair, rucket_pair
from loadtests.bench.regions.report import RegionsReport, print_report, report_files
from rucket_platform.command_line import ExitCode, positive_int, run_command
from rucket_platform.reports.folder import check_folder, write_folder

KIB = 1024
OUTAGE_SIZES_BYTES = (KIB, KIB * KIB)
OUTAGE_MAX_BYTES = 1024 * KIB * KIB
OUTAGE_OBJECTS_MAX = 1_000_000
OUTAGE_S = 60.0
FILE_WIDTH = 160
DEFAULT_REPORT = Path("dist/regions")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and write a report if it succeeds. All servers are stopped on exit."""
    return run_command(_parser(), arguments)


def _run(options: argparse.Namespace) -> int:
    messages = Console(stderr=True)

    def log(text: str) -> None:
        messages.print(text, markup=False, highlight=False)

    if (options.minio is None) != (options.mc is None):
        log(
            "error: --minio and --mc must be used together, because mc sets up MinIO's site "
            "replication"
        )
        return ExitCode.UNJUDGED
    check_folder(options.report)
    try:
        report = _bench(options, shlex.join(sys.argv[1:]), log)
    except (EndpointError, LoadError) as error:
        log(f"{error}\nNo report was written.")
        return ExitCode.UNJUDGED
    console = Console()
    if not console.is_terminal:
        console.width = FILE_WIDTH
    print_report(report, console)
    write_folder(options.report, report_files(report))
    log(f"report: {options.report / 'index.html'}")
    return ExitCode.PASSED


def _bench(
    options: argparse.Namespace, command: str, report: Callable[[str], None]
) -> RegionsReport:
    if options.data_dir is not None:
        options.data_dir.mkdir(parents=True, exist_ok=True)
    machine = describe_machine(options.data_dir or Path(tempfile.gettempdir()))
    with _folder(options) as folder, rucket_pair(folder) as pair:
        lags = _measure_lags(pair, options, report)
        failovers = []
        for number in range(options.deaths):
            report(f"Rucket: killing a region, run {number + 1} of {options.deaths}")
            rate = options.death_rate
            failovers.append(measure_region_failover(pair, rate, options.calm, options.patience))
        catch_ups = _measure_catch_ups(pair, options, report)
    if options.minio is not None:
        with _folder(options) as folder, minio_pair(folder, options.minio, options.mc) as pair:
            lags += _measure_lags(pair, options, report)
            catch_ups += _measure_catch_ups(pair, options, report)
    return RegionsReport(
        command=f"python -m loadtests.bench.regions {command}".rstrip(),
        date=datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC"),
        commit=commit(),
        machine=machine,
        lags=lags,
        catch_ups=catch_ups,
        deaths=failovers,
    )


@contextmanager
def _folder(options: argparse.Namespace) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="rucket-regions-", dir=options.data_dir) as name:
        yield Path(name)


def _measure_lags(
    pair: RegionPair, options: argparse.Namespace, report: Callable[[str], None]
) -> list[Lag]:
    found = []
    for rate in options.rates:
        report(f"{pair.name}: {rate} writes per second for {options.seconds} s")
        found.append(measure_lag(pair, rate, options.seconds, options.patience))
    return found


def _measure_catch_ups(
    pair: RegionPair, options: argparse.Namespace, report: Callable[[str], None]
) -> list[CatchUp]:
    if options.away_objects is None:
        write_limit = WriteLimit(OUTAGE_OBJECTS_MAX, OUTAGE_MAX_BYTES, OUTAGE_S)
    else:
        write_limit = WriteLimit(options.away_objects, sys.maxsize, float("inf"))
    found = []
    for size_bytes in OUTAGE_SIZES_BYTES:
        report(f"{pair.name}: writing objects of {size_bytes // KIB} KiB while a region is down")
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


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m loadtests.bench.regions", description=__doc__)
    parser.set_defaults(run=_run)
    parser.add_argument(
        "--rates",
        type=_rates,
        default=(100, 1000),
        metavar="N,…",
        help=("comma-separated write rates to test, in writes per second (default: 100,1000)"),
    )
    parser.add_argument(
        "--seconds",
        type=positive_int,
        default=30,
        help="duration of the test at each write rate, in seconds (%(default)s)",
    )
    parser.add_argument(
        "--deaths",
        type=positive_int,
        default=3,
        help="number of times to kill a region (%(default)s)",
    )
    parser.add_argument(
        "--death-rate",
        type=positive_int,
        default=500,
        help="writes per second in the failover benchmark (%(default)s)",
    )
    parser.add_argument(
        "--calm",
        type=positive_int,
        default=10,
        help="how long to run the load before a region is killed, in seconds (%(default)s)",
    )
    parser.add_argument(
        "--away-objects",
        type=_object_count,
        metavar="N",
        help=(
            "number of objects to write while a region is down. Without this option, writing "
            "stops after one minute or 1 GiB. The benchmark tests both 1 KiB and 1 MiB objects"
        ),
    )
    parser.add_argument(
        "--patience",
        type=positive_int,
        default=300,
        metavar="SECONDS",
        help=(
            "how long to wait for an object to replicate before counting it as lost (%(default)s)"
        ),
    )
    parser.add_argument(
        "--minio",
        type=Path,
        metavar="FILE",
        help="path to a MinIO executable to benchmark for comparison",
    )
    parser.add_argument(
        "--mc",
        type=Path,
        metavar="FILE",
        help="path of MinIO's `mc` client, which is required with --minio",
    )
    parser.add_argument("--report", type=Path, metavar="DIR", default=DEFAULT_REPORT)
    parser.add_argument(
        "--data-dir",
        type=Path,
        metavar="DIR",
        help="directory in which the regions store their data",
    )
    return parser


if __name__ == "__main__":
    sys.exit(main())
