"""Parses the benchmark's command line."""

import argparse
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from loadtests.bench.endpoints import Endpoint, EndpointError, parse_endpoint
from rucket_platform.command_line import positive_int

SIZE_UNITS = {"": 1, "B": 1, "KiB": 1024, "MiB": 1024 * 1024}
SIZE_BYTES_MAX = 64 * 1024 * 1024
LISTED_COUNT_STEP = 1000
ROUNDS_MAX = 50
SECONDS_MAX = 120.0
TOLERANCE = 0.25
MINIO = "MinIO"
GARAGE = "Garage"

DESCRIPTION = (
    "Benchmark S3 stores side by side on this machine, first with a single boto3 client and then "
    "with 16\nconnections from a lightweight load generator. Each round measures every store in "
    "turn. Without\n--target, a Rucket server is started. Configure it with "
    "RUCKET__SECTION__FIELD variables.\n"
)


@dataclass(frozen=True, slots=True)
class Options:
    """The benchmark's options: servers, workloads, durations and output files."""

    target: Endpoint | None
    peers: tuple[Endpoint, ...]
    minio: Path | None
    garage: Path | None
    pids: dict[str, int]
    sizes_bytes: tuple[int, ...]
    round_count: int
    seconds: float
    warm_up_s: float
    only: re.Pattern[str] | None
    quick: bool
    report: Path | None
    data_dir: Path | None
    listed_counts: tuple[int, ...]
    deleted_count: int
    kept_bucket: str | None
    limits: bool
    cpu_gate: Path | None
    cpu_baseline: Path | None
    tolerance: float
    allow_remote: bool


def parse_options(arguments: Sequence[str]) -> Options:
    """Parse the command line. Exits with an error message if the arguments are invalid."""
    parser = _parser()
    parsed = parser.parse_args(arguments)
    options = Options(
        target=parsed.target,
        peers=tuple(parsed.peer),
        minio=parsed.minio,
        garage=parsed.garage,
        pids=dict(parsed.pid),
        sizes_bytes=parsed.sizes,
        round_count=parsed.rounds or (3 if parsed.quick else 5),
        seconds=parsed.seconds or (1.5 if parsed.quick else 5.0),
        warm_up_s=parsed.warm_up or (0.3 if parsed.quick else 1.0),
        only=parsed.only,
        quick=parsed.quick,
        report=parsed.report,
        data_dir=parsed.data_dir,
        listed_counts=parsed.listed or ((2_000,) if parsed.quick else (10_000,)),
        deleted_count=parsed.deleted or (1_000 if parsed.quick else 5_000),
        kept_bucket=parsed.kept_bucket,
        limits=parsed.limits,
        cpu_gate=parsed.cpu_gate,
        cpu_baseline=parsed.write_cpu_baseline,
        tolerance=parsed.tolerance,
        allow_remote=parsed.allow_remote,
    )
    names = [peer.name for peer in options.peers]
    names.append(options.target.name if options.target else "rucket")
    started = [name for name, path in ((MINIO, parsed.minio), (GARAGE, parsed.garage)) if path]
    if len({*names, *started}) != len(names) + len(started):
        parser.error("two stores have the same name. Give each --target and --peer a unique name.")
    unknown = sorted(set(options.pids) - set(names))
    if unknown:
        parser.error(
            f"--pid refers to unknown stores: {', '.join(unknown)}. Use a name that you passed "
            "to --target or --peer."
        )
    return options


def parse_size(text: str) -> int:
    """Parse a size such as `64KiB`, `1 MiB` or a plain number of bytes.

    Raises:
        ValueError: The size is malformed, zero or larger than `SIZE_BYTES_MAX`.
    """
    match = re.fullmatch(r"(\d+)\s*([A-Za-z]*)", text.strip())
    if match is None or match[2] not in SIZE_UNITS:
        raise ValueError(f"{text!r} is not a valid size. Use a value such as 1KiB or 1MiB.")
    size = int(match[1]) * SIZE_UNITS[match[2]]
    if not 0 < size <= SIZE_BYTES_MAX:
        raise ValueError(
            f"invalid size {text!r}: the size must be between 1 byte and {SIZE_BYTES_MAX} bytes"
        )
    return size


def format_size(size_bytes: int) -> str:
    """Format a size for `parse_size`, using the largest unit that divides it evenly."""
    for unit in ("MiB", "KiB"):
        if size_bytes % SIZE_UNITS[unit] == 0:
            return f"{size_bytes // SIZE_UNITS[unit]} {unit}"
    return f"{size_bytes} B"


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m loadtests.bench",
        description=DESCRIPTION,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    store = "NAME=URL,ACCESS_KEY,SECRET_KEY"
    parser.add_argument("--target", type=_endpoint, metavar=store, help="server to measure")
    parser.add_argument(
        "--peer",
        type=_endpoint,
        metavar=store,
        action="append",
        default=[],
        help="server to compare with",
    )
    parser.add_argument(
        "--minio",
        type=Path,
        metavar="FILE",
        help="path to a MinIO executable to benchmark for comparison",
    )
    parser.add_argument(
        "--garage",
        type=Path,
        metavar="FILE",
        help="path to a Garage executable to benchmark for comparison",
    )
    parser.add_argument(
        "--pid",
        type=_pid,
        metavar="NAME=PID",
        action="append",
        default=[],
        help="PID of a local server's main process. The benchmark uses it to measure CPU time and "
        "memory",
    )
    parser.add_argument(
        "--sizes",
        type=_sizes,
        default=_sizes("1KiB,64KiB,1MiB"),
        metavar="SIZE,…",
        help="object sizes (1KiB,64KiB,1MiB)",
    )
    parser.add_argument(
        "--rounds",
        type=_rounds,
        metavar="N",
        help="number of rounds (default: 5, or 3 with --quick)",
    )
    parser.add_argument(
        "--seconds",
        type=parse_seconds,
        metavar="S",
        help="duration of each run (default: 5, or 1.5 with --quick)",
    )
    parser.add_argument(
        "--warm-up",
        type=parse_seconds,
        metavar="S",
        help="warm-up time before each run, in seconds (default: 1, or 0.3 with --quick)",
    )
    parser.add_argument(
        "--only",
        type=re.compile,
        metavar="REGEX",
        help="run only the workloads whose names match this regular expression",
    )
    parser.add_argument(
        "--quick",
        action="store_true",
        help="use short runs. The results are too noisy to publish",
    )
    parser.add_argument(
        "--report",
        type=Path,
        metavar="DIR",
        help="directory in which to write bench.json and bench.md",
    )
    parser.add_argument(
        "--data-dir",
        type=Path,
        metavar="DIR",
        help="data directory for the servers that the benchmark starts",
    )
    parser.add_argument(
        "--listed",
        type=_listed_counts,
        metavar="COUNT,…",
        help="comma-separated object counts for the listing workloads (default: 10000, or 2000 "
        "with --quick)",
    )
    parser.add_argument(
        "--deleted",
        type=positive_int,
        metavar="COUNT",
        help="number of objects to upload for each DELETE run (default: 5000, or 1000 with "
        "--quick)",
    )
    parser.add_argument(
        "--kept-bucket",
        metavar="NAME",
        help="use this bucket for the listing workloads, and keep it for later runs",
    )
    parser.add_argument(
        "--allow-remote", action="store_true", help="allow benchmarking servers on other machines"
    )
    _add_threshold_arguments(parser)
    return parser


def _add_threshold_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--limits",
        action="store_true",
        help=(
            "also measure this machine's maximum throughput for HTTP and for synced disk "
            "writes, for comparison (needs nginx and wrk)"
        ),
    )
    parser.add_argument(
        "--cpu-gate",
        type=Path,
        metavar="FILE",
        help=(
            "exit with code 3 if the target's CPU time per request exceeds the baseline in FILE "
            "by more than --tolerance"
        ),
    )
    parser.add_argument(
        "--write-cpu-baseline",
        type=Path,
        metavar="FILE",
        help="save the measured CPU time per request to FILE, as a baseline for --cpu-gate",
    )
    parser.add_argument(
        "--tolerance",
        type=_tolerance,
        default=TOLERANCE,
        metavar="SHARE",
        help=f"allowed increase over the --cpu-gate baseline, as a fraction (default: {TOLERANCE})",
    )


def _endpoint(text: str) -> Endpoint:
    try:
        return parse_endpoint(text)
    except EndpointError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def _pid(text: str) -> tuple[str, int]:
    name, _, number = text.partition("=")
    if not name or not number.isdigit():
        raise argparse.ArgumentTypeError(f"{text!r} is invalid. Use the format NAME=PID.")
    return name, int(number)


def _sizes(text: str) -> tuple[int, ...]:
    try:
        return tuple(parse_size(item) for item in text.split(","))
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def _listed_counts(text: str) -> tuple[int, ...]:
    counts = text.split(",")
    if not all(
        item.isdigit() and int(item) and int(item) % LISTED_COUNT_STEP == 0 for item in counts
    ):
        raise argparse.ArgumentTypeError(
            f"{text!r} is not valid: each count must be a multiple of 1000"
        )
    return tuple(int(item) for item in counts)


def _tolerance(text: str) -> float:
    try:
        tolerance = float(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number") from error
    if not 0 <= tolerance <= 1:
        raise argparse.ArgumentTypeError(
            f"invalid tolerance {text!r}: the value must be between 0 and 1"
        )
    return tolerance


def _rounds(text: str) -> int:
    if not text.isdigit() or not 1 <= int(text) <= ROUNDS_MAX:
        raise argparse.ArgumentTypeError(
            f"invalid number of rounds {text!r}: the value must be between 1 and {ROUNDS_MAX}"
        )
    return int(text)


def parse_seconds(text: str) -> float:
    """Parse the duration of a run for `argparse`."""
    try:
        seconds = float(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number") from error
    if not 0 < seconds <= SECONDS_MAX:
        raise argparse.ArgumentTypeError(
            f"invalid duration {text!r}: the value must be between 0 and {SECONDS_MAX} seconds"
        )
    return seconds
