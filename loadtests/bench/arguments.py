"""The command line of the single-server benchmark, and the workloads that it selects."""

import argparse

from loadtests.bench.clients.endpoints import Endpoint, EndpointError, parse_endpoint
from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.throughput import BASELINE
from loadtests.bench.runner import Rounds, select
from loadtests.bench.units import KIB, MIB, number_between, parse_pattern, parse_size
from loadtests.bench.workloads import basic_workloads
from loadtests.bench.workloads.boto3_workloads import Boto3Requests
from loadtests.bench.workloads.listing_workloads import ListPages, Page
from loadtests.bench.workloads.random_reads import add_random_reads_flag, random_reads_of

ROUNDS, QUICK_ROUNDS = Rounds(5, 5.0, 1.0), Rounds(3, 1.5, 0.3, warm_up_passes=0)
LISTED_COUNT_STEP = 1000
WARP_BATCH_COUNT = 100
DESCRIPTION = (
    "Benchmark S3 stores side by side on this machine, first with a single boto3 client and then "
    "with 16 connections from a lightweight load generator. Each round measures every store in "
    "turn. Without --target, a Rucket server is started. Configure it with "
    "RUCKET__SECTION__FIELD variables."
)


def create_parser() -> Benchmark:
    """Define the flags."""
    parser = Benchmark("loadtests.bench", DESCRIPTION, ["minio", "garage", "baseline"])
    add, store = parser.add_argument, "NAME=URL,ACCESS_KEY,SECRET_KEY"
    add("--target", type=_endpoint, metavar=store, help="server to measure")
    add("--peer", type=_endpoint, metavar=store, action="append", help="server to compare with")
    add("--pid", type=_pid, metavar="NAME=PID", action="append", help="process to measure")
    add("--allow-remote", action="store_true", help="allow servers on other machines")
    add("--sizes", type=_sizes, metavar="SIZE,…", help="object sizes (default: %(default)s)")
    ROUNDS.add_arguments(parser)
    add("--only", type=parse_pattern, metavar="REGEX", help="run only the matching workloads")
    add("--quick", action="store_true", help="use short runs, which are too noisy to publish")
    add("--listed", type=_listed_counts, metavar="N,…", help="objects to list (default: 10000)")
    parser.add_count("--deleted", None, "objects to upload for each DELETE run (default: 5000)")
    add_random_reads_flag(parser)
    parser.add_argument(
        "--resident",
        action="store_true",
        help="load the files of each started store into memory before each run of random reads",
    )
    parser.add_count("--memory-mib", None, "memory limit of each started store (needs root)")
    add("--kept-bucket", metavar="NAME", help="bucket that keeps the listed objects between runs")
    add("--limits", action="store_true", help="compare with nginx and raw writes (needs wrk)")
    parser.add_path("--cpu-gate", "FILE", "exit with code 3 if CPU time exceeds this baseline")
    parser.add_path("--write-cpu-baseline", "FILE", "save the CPU time per request for --cpu-gate")
    add(
        "--tolerance",
        type=number_between(float, 0, 1),
        metavar="SHARE",
        help="allowed increase over the --cpu-gate baseline, as a fraction (default: %(default)s)",
    )
    parser.set_defaults(peer=[], pid=[], sizes="1KiB,64KiB,1MiB", tolerance=0.25)
    return parser


def check_names(parser: Benchmark, options: argparse.Namespace) -> None:
    """Exit with a usage error if a store's name is ambiguous or unknown."""
    names = [options.target.name if options.target else "rucket", *(p.name for p in options.peer)]
    started = [name for name in ("MinIO", "Garage", BASELINE) if getattr(options, name.lower())]
    if len({*names, *started}) != len(names) + len(started):
        parser.error("two stores have the same name. Give each --target and --peer a unique name.")
    if unknown := sorted(dict(options.pid).keys() - set(names)):
        parser.error(
            f"--pid refers to unknown stores: {', '.join(unknown)}. Use a name that you passed "
            "to --target or --peer."
        )


def rounds_of(options: argparse.Namespace) -> Rounds:
    """Return the rounds that the options select."""
    return (QUICK_ROUNDS if options.quick else ROUNDS).overridden(options)


def workloads_of(options: argparse.Namespace) -> list[basic_workloads.Workload]:
    """Return the workloads that the options select, in report order."""
    count = 2_000 if options.quick else 10_000
    methods = ("PUT", "GET", "HEAD", "DELETE")
    found: list[basic_workloads.Workload] = [
        *(Boto3Requests(method, size) for size in options.sizes for method in methods),
        *map(basic_workloads.PutObjects, options.sizes),
        *map(basic_workloads.GetObjects, options.sizes),
        basic_workloads.GetObjects(KIB, "HEAD"),
        *random_reads_of(options),
        basic_workloads.DeleteObjects(options.deleted or count // 2),
        basic_workloads.ChunkedPuts(MIB),
        basic_workloads.DeleteObjects(count, batch_count=WARP_BATCH_COUNT),
        basic_workloads.Mixed(),
        basic_workloads.GetObjects(64 * MIB),
        basic_workloads.MultipartUploads(),
        *(ListPages(listed, page) for listed in options.listed or [count] for page in Page),
    ]
    return select(found, options.only, "--only")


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
