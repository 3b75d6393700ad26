"""The command-line options that define a load test."""

from __future__ import annotations

import argparse
import shutil
from dataclasses import replace
from pathlib import Path

from loadtests.comparison.changes import TOLERANCE_PERCENT
from loadtests.comparison.intervals import PAIRS_MAX
from loadtests.errors import LoadTestError
from loadtests.execution import UNLIMITED_RATE, LoadTest
from loadtests.plan import READ_BACK_S_DEFAULT
from loadtests.rate_search import RateSearch
from loadtests.shapes import ShapeName
from loadtests.thresholds import PERCENTILES, TOTAL, Limits, percentile_limit, read_thresholds
from loadtests.tunnel import LOOPBACK
from loadtests.worker_processes import Placement
from loadtests.workload import CONTENDED, PROFILES, REQUEST_NAMES
from loadtests.workload_file import load_workload
from rucket_platform.command_line import number, positive_int
from rucket_platform.targets.selection import SERVER_OPTIONS, add_access_options, add_options

MASTER_PORT = 5557
_USERS, _USERS_AT_FIXED_RATE = 16, 128
_USERS_TEXT = f"{_USERS}, or {_USERS_AT_FIXED_RATE} per worker at a fixed rate"
_ROUNDS_MIN = 10
_POSITIVE = number(0.001, 10_000_000)


def address(text: str) -> tuple[str, int]:
    """Parse `HOST` or `HOST:PORT`."""
    host, colon, port = text.partition(":")
    if not host or (colon and not (port.isdecimal() and 0 < int(port) < 2**16)):
        raise argparse.ArgumentTypeError(
            "expected a host name or an IPv4 address with an optional port, such as 10.0.0.5:5557"
        )
    return host, int(port or MASTER_PORT)


def add_run_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `run`."""
    parser.set_defaults(latency_ms=None)
    parser.add_argument(
        "--shape",
        type=ShapeName,
        choices=list(ShapeName),
        default=ShapeName.STEADY,
        help="how the number of users changes over time (default: steady)",
    )
    parser.add_argument(
        "--rate",
        metavar="N",
        type=_POSITIVE,
        help="send N requests per second, also during the preload and the read-back, and measure "
        "latency from each intended start",
    )
    parser.add_argument(
        "--duration-s",
        metavar="N",
        type=positive_int,
        default=30,
        help="duration of the run, or of each step with `--shape knee` (default: 30)",
    )
    _add_shared_options(parser)


def add_search_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `search`."""
    parser.set_defaults(shape=ShapeName.STEADY)
    parser.add_argument(
        "--latency-ms", metavar="N", type=_POSITIVE, required=True, help="latency target"
    )
    parser.add_argument(
        "--percentile",
        choices=PERCENTILES,
        default="99",
        help="percentile that must meet the target (default: 99)",
    )
    parser.add_argument(
        "--rate",
        metavar="N",
        type=_POSITIVE,
        default=100.0,
        help="requests per second of the first trial (default: 100)",
    )
    parser.add_argument(
        "--max-rate",
        metavar="N",
        type=_POSITIVE,
        default=UNLIMITED_RATE,
        help="highest rate of any trial, of the preload and of the read-back",
    )
    parser.add_argument(
        "--duration-s",
        metavar="N",
        type=positive_int,
        default=10,
        help="duration of each trial (default: 10)",
    )
    _add_shared_options(parser)


def add_alternate_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `alternate`, which has two targets and so no single master or manifest."""
    parser.set_defaults(
        latency_ms=None, shape=ShapeName.STEADY, keep=None, expect_workers=0, listen=None
    )
    add_load_options(parser)
    kinds = "an endpoint, a stack, or the path of a `rucket` program for a temporary server"
    parser.add_argument("first", help=f"the baseline: {kinds}")
    parser.add_argument("second", help="the store that is compared with the baseline")
    parser.add_argument(
        "--rate", metavar="N", type=_POSITIVE, help="send N requests per second in each round"
    )
    parser.add_argument(
        "--rounds",
        metavar="N",
        type=_round_count,
        default=40,
        help=f"rounds on each store, from {_ROUNDS_MIN} to {PAIRS_MAX} (default: %(default)s)",
    )
    parser.add_argument(
        "--round-s",
        dest="duration_s",
        metavar="N",
        type=positive_int,
        default=1,
        help="duration of each round (default: 1)",
    )
    add_gate_options(parser)
    group = parser.add_argument_group("access", "these apply to both stores, except to a program")
    add_access_options(group)
    group.add_argument(
        "--second-users", metavar="FILE", type=Path, help="replaces --users for the second store"
    )
    group.add_argument(
        "--second-aws-profile", metavar="NAME", help="replaces --aws-profile for the second store"
    )


def add_gate_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that all comparisons have."""
    parser.add_argument(
        "--fail-on-regression",
        metavar="PERCENT",
        type=number(0, 1000),
        nargs="?",
        const=TOLERANCE_PERCENT,
        help="exit with 1 if throughput or median latency is more than PERCENT worse (default: "
        "%(const)g) or p99 three times that, and with 2 if the runs cannot rule that out",
    )
    parser.add_argument(
        "--allow-skips",
        action="store_true",
        help="exit with 0 instead of 2 if an operation has too little evidence",
    )
    parser.add_argument(
        "--report",
        metavar="DIR",
        type=Path,
        default=Path("dist/load-comparison"),
        help="default: %(default)s",
    )


def _round_count(text: str) -> int:
    if not _ROUNDS_MIN <= (count := positive_int(text)) <= PAIRS_MAX:
        raise argparse.ArgumentTypeError(f"expected {_ROUNDS_MIN} to {PAIRS_MAX} rounds")
    return count


def _add_shared_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--report", metavar="DIR", type=Path, default=Path("dist/load"), help="default: dist/load"
    )
    parser.add_argument(
        "--keep",
        metavar="FILE",
        type=Path,
        help="keep the objects, and write their manifest to this new file for `check`",
    )
    parser.add_argument(
        "--allow-skips",
        action="store_true",
        help="exit with 0 instead of 2 if the server does not support the workload",
    )
    add = add_load_options(parser).add_argument
    add(
        "--expect-workers",
        metavar="N",
        type=positive_int,
        default=0,
        help="wait for N workers that you start with the `worker` command",
    )
    add(
        "--listen",
        metavar="HOST:PORT",
        type=address,
        help=f"unauthenticated address for those workers (default: {LOOPBACK}:{MASTER_PORT})",
    )
    add_options(parser)
    parser.epilog = "The load spreads over all addresses of a name, and over --endpoint URL,URL."


def add_load_options(
    parser: argparse.ArgumentParser, default_users: str = _USERS_TEXT
) -> argparse._ArgumentGroup:
    """Add the options that describe the load, and return the group of the load generators."""
    parser.add_argument(
        "profile", metavar="PROFILE|FILE", help=f"a workload file, or one of {', '.join(PROFILES)}"
    )
    parser.add_argument(
        "--concurrency",
        metavar="N",
        type=positive_int,
        help=f"number of users, each with one request at a time (default: {default_users})",
    )

    add = parser.add_argument_group("workload", "these override the profile or file").add_argument
    add("--size", dest="sizes", help="such as 4KiB, 1KiB..1MiB or 4KiB=9,8MiB=1")
    add("--mix", help=f"weights such as get=9,put=1, for {', '.join(REQUEST_NAMES)}")
    add("--objects", metavar="N", help="number of objects to preload")
    add("--popularity", metavar="KIND", help="uniform, zipf or zipf:EXPONENT")
    add("--part-size", metavar="SIZE", help="upload larger objects in parts of this size")
    add("--bucket", metavar="NAME", help="existing bucket, in which the run uses only a new prefix")
    add("--prefix", help="parent of the run's prefix")
    add("--storage-class", metavar="NAME", help="storage class of all objects, such as STANDARD_IA")
    add(
        "--client", metavar="KIND", help="minimal (default), or boto3 for its headers and checksums"
    )

    add = parser.add_argument_group("verdict", "wrong data always fails the run").add_argument
    add("--thresholds", metavar="FILE", type=Path, help="TOML file with pass/fail limits")
    add(
        "--max-error-share",
        metavar="SHARE",
        type=number(0, 1),
        help="share of the requests that may fail (default: 0)",
    )
    add(
        "--max-stall-s",
        metavar="N",
        type=_POSITIVE,
        help="longest time for which an endpoint may make no progress (default: 5)",
    )
    add(
        "--timeout-s",
        metavar="N",
        type=_POSITIVE,
        default=30.0,
        help="longest time for which a request may be idle or outlast the run (default: 30)",
    )
    add(
        "--read-back-s",
        metavar="N",
        type=_POSITIVE,
        default=READ_BACK_S_DEFAULT,
        help="time limit for reading all objects after the run (default: %(default)g)",
    )
    add(
        "--retry",
        action="store_true",
        help="also repeat measured requests after throttling and server errors. Latency includes "
        "the pauses",
    )

    generators = parser.add_argument_group("load generators")
    add = generators.add_argument
    add(
        "--workers",
        metavar="N",
        type=positive_int,
        help="worker processes on this machine or on each SSH host (default: 1)",
    )
    add(
        "--ssh",
        metavar="HOST,...",
        type=lambda text: text.split(","),
        action="extend",
        default=[],
        help="run the workers on these hosts. RUCKET_SSH replaces the ssh command",
    )
    add("--remote-command", metavar="COMMAND", help="path of rucketctl on the SSH hosts")
    return generators


def store_options(options: argparse.Namespace) -> tuple[argparse.Namespace, argparse.Namespace]:
    """Return the options of `alternate` as the options of one run for each store."""

    def select(store: str, users: Path | None, aws_profile: str | None) -> argparse.Namespace:
        is_url = "://" in store
        is_program = not is_url and "/" in store and not store.endswith((".yaml", ".yml"))
        if is_program and not shutil.which(store):
            raise LoadTestError(f"{store} is not a program. Pass the path of a `rucket` program.")
        chosen: dict[str, object] = {
            "endpoint": store if is_url else None,
            "stack": None if is_url or is_program else store,
            "program": Path(store) if is_program else None,
            "users": users,
            "aws_profile": aws_profile,
        }
        if is_program:
            chosen |= dict.fromkeys(SERVER_OPTIONS)
        return argparse.Namespace(**vars(options) | chosen)

    first = select(options.first, options.users, options.aws_profile)
    if options.second_users or options.second_aws_profile:
        return first, select(options.second, options.second_users, options.second_aws_profile)
    return first, select(options.second, options.users, options.aws_profile)


def load_test(options: argparse.Namespace) -> LoadTest:
    """Return the load test that the options describe.

    Raises:
        LoadTestError: A file is invalid, or the options contradict each other.
    """
    placement = _placement(options)
    default_users = _USERS_AT_FIXED_RATE * placement.count if options.rate else _USERS
    concurrency = options.concurrency or default_users
    workload = load_workload(options.profile, vars(options))
    if options.rate and options.shape not in (ShapeName.STEADY, ShapeName.SOAK):
        raise LoadTestError(f"--shape {options.shape} varies the load, so it cannot have a --rate.")
    if options.rate and concurrency < placement.count:
        raise LoadTestError(
            f"each worker needs a user. Pass --concurrency {placement.count} or more."
        )
    if 0 < workload.objects < placement.count:
        if options.objects or options.profile not in PROFILES:
            raise LoadTestError(
                f"each worker needs an object. Pass --objects {placement.count} or more."
            )
        workload = replace(workload, objects=placement.count)
    if (workload.bucket or options.ssh) and not (options.endpoint or options.stack):
        raise LoadTestError("an existing bucket or --ssh requires --endpoint or --stack.")
    if options.keep:
        _check_keep(options, workload.feature)
    thresholds = read_thresholds(options.thresholds) if options.thresholds else {}
    flags = {"error_share_max": options.max_error_share, "stall_s_max": options.max_stall_s}
    search = None
    if options.latency_ms:
        search = RateSearch(options.percentile, options.latency_ms, options.rate, options.max_rate)
        flags[percentile_limit(options.percentile)] = options.latency_ms
    given = {name: value for name, value in flags.items() if value is not None}
    return LoadTest(
        name=Path(options.profile).stem,
        workload=workload,
        placement=placement,
        thresholds=thresholds | {TOTAL: replace(thresholds.get(TOTAL, Limits()), **given)},
        concurrency=concurrency,
        duration_s=options.duration_s,
        timeout_s=options.timeout_s,
        shape=options.shape,
        rate=options.rate,
        search=search,
        has_retries=options.retry,
        read_back_s=options.read_back_s,
    )


def _check_keep(options: argparse.Namespace, feature: str) -> None:
    if not (options.endpoint or options.stack):
        raise LoadTestError("--keep requires --endpoint or --stack, because the data must last.")
    if feature == CONTENDED:
        raise LoadTestError(f"--keep cannot record the profile {CONTENDED}. Choose another one.")
    if options.keep.resolve().is_relative_to(options.report.resolve()):
        raise LoadTestError("the manifest must be outside --report, which later runs replace.")


def _placement(options: argparse.Namespace) -> Placement:
    hosts, expected = tuple(host.strip() for host in options.ssh), options.expect_workers
    if not all(hosts):
        raise LoadTestError("--ssh contains an empty host name.")
    if options.listen and not expected:
        raise LoadTestError("--listen requires --expect-workers. Other workers need no open port.")
    if options.remote_command and not hosts:
        raise LoadTestError("--remote-command requires --ssh.")
    return Placement(
        per_machine=options.workers or (0 if expected and not hosts else 1),
        hosts=hosts,
        remote_command=options.remote_command or "rucketctl",
        expected=expected,
        listen=options.listen or (LOOPBACK, MASTER_PORT if expected else 0),
    )
