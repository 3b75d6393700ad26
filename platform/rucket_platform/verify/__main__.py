"""Check a stack or any S3 endpoint. Some of the test buckets are briefly public."""

from __future__ import annotations

import argparse
import gc
import sys
import time
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from rucket_platform.clients.pacing import Pacer
from rucket_platform.clients.watchdog import Watchdog
from rucket_platform.command_line import ExitCode, number, positive_int, run_command
from rucket_platform.errors import ReportError, TargetError
from rucket_platform.invocation import harness_command
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.targets.aws_configuration import AwsConfiguration
from rucket_platform.targets.selection import add_addressing_option, endpoint_target
from rucket_platform.tools.progress import Progress
from rucket_platform.verify.guarantees.options import (
    add_guarantee_options,
    check_guarantee_options,
    further_sites,
)
from rucket_platform.verify.guarantees.trials import Permit
from rucket_platform.verify.kit_checks import Suite, cached_suite
from rucket_platform.verify.plan import Options, Verification
from rucket_platform.verify.protection_options import add_protection_options, means_of
from rucket_platform.verify.report import Run, report_files, summary_lines
from rucket_platform.verify.requirements import Requirements, read_requirements
from rucket_platform.verify.results import exit_code
from rucket_platform.verify.runner import in_background
from rucket_platform.verify.subject import Region, Subject, read_stack
from rucket_platform.verify.time_limits import time_limits

if TYPE_CHECKING:
    from rucket_platform.verify.results import Result

_TIMEOUT_S_MAX = 24 * 60 * 60
_COLLECTOR_THRESHOLD = 50_000


def main(arguments: list[str] | None = None) -> int:
    """Return 0 if the deployment passed, 1 if a check failed, or 2 if a check could not run."""
    thresholds = gc.get_threshold()
    # The model keeps every response, so frequent collections would find almost nothing.
    gc.set_threshold(_COLLECTOR_THRESHOLD)
    try:
        return run_command(_parser(), arguments)
    finally:
        gc.set_threshold(*thresholds)


def _verify(given: argparse.Namespace) -> int:
    started_s, started = time.monotonic(), datetime.now(UTC)
    _check_options(given)
    check_guarantee_options(given)
    check_folder(given.report, [given.requirements])
    progress = Progress(Console(stderr=True))
    options = _options(given)
    subject = _read_subject(given, progress)
    if given.full:
        options = replace(options, suite=Suite(given.suite or cached_suite(), given.every or 1))
    verification = Verification(subject, options, progress)
    if given.full:
        if not given.yes:
            _confirm(subject)
        started_s = time.monotonic()
    unselected = list(dict.fromkeys(check.name for check in verification.unselected))
    is_saved = False

    def finished(results: list[Result]) -> Run:
        return Run(subject, started, time.monotonic() - started_s, results, unselected)

    def save_early(results: list[Result]) -> None:
        nonlocal is_saved
        with suppress(ReportError):  # The final report has the same error, after the summary.
            write_folder(given.report, report_files(finished(results)))
            is_saved = True

    results = verification.run(started_s, save_early)
    run = finished(results)
    # Print the result first, in case writing the report fails.
    print(*summary_lines(run), sep="\n", flush=True)  # noqa: T201 -- a command's output
    write_folder(given.report, report_files(run), is_update=is_saved)
    progress.log(f"report: {given.report / 'index.html'}")
    return ExitCode.INTERRUPTED if verification.is_interrupted else exit_code(results)


def _options(given: argparse.Namespace) -> Options:
    listed = read_requirements(given.requirements) if given.requirements else Requirements()
    return Options(
        given.timeout_s,
        given.load_s,
        given.certificate_days,
        bucket=given.bucket or "",
        prefix=given.prefix,
        requirements=replace(
            listed, skipped=(*listed.skipped, *given.skip), only=tuple(given.only)
        ),
        stops_at_failure=given.fail_fast,
        shrink_s=given.shrink_s,
        means=means_of(given),
        permits=frozenset(map(Permit, given.allow)),
    )


def _check_options(given: argparse.Namespace) -> None:
    if "" in (given.stack, given.endpoint, given.bucket):
        raise TargetError("the value of --stack, --endpoint or --bucket is empty")
    if given.bucket and (given.endpoint is None or given.full):
        raise TargetError("--bucket needs --endpoint, and cannot be combined with --full")
    if given.bucket and "/" in given.bucket:
        raise TargetError("--bucket takes only the bucket's name. Pass a path with --prefix.")
    if given.prefix and not given.bucket:
        raise TargetError("--prefix needs --bucket")
    if not given.full and (given.suite or given.every):
        raise TargetError("--suite and --every need --full")
    if given.endpoint is None and given.s3_region:
        raise TargetError("--s3-region needs --endpoint, because a stack declares its regions")
    if given.endpoint is None and given.addressing_style:
        raise TargetError("--addressing-style needs --endpoint, because a stack uses paths")
    # s3-tests has its own clients, and the checks between sites must outrun replication.
    if given.max_rate and (given.endpoint is None or given.full or given.site):
        raise TargetError(
            "--max-rate needs --endpoint, and cannot be combined with --full or --site"
        )
    if 6 * given.load_s > _TIMEOUT_S_MAX:
        raise TargetError(f"--load-s must be at most {_TIMEOUT_S_MAX // 6}")
    if given.timeout_s is not None and not 6 * given.load_s <= given.timeout_s <= _TIMEOUT_S_MAX:
        raise TargetError(
            f"--timeout-s must be between {6 * given.load_s} (six times --load-s) "
            f"and {_TIMEOUT_S_MAX}"
        )


def _read_subject(given: argparse.Namespace, progress: Progress) -> Subject:
    limit_s, watchdog = time_limits(given.timeout_s, given.load_s).reading_s, Watchdog()
    clock = watchdog.now_s if given.timeout_s is None else time.monotonic
    deadline_s, reading = clock() + limit_s, in_background(lambda: _subject(given, progress))
    watchdog.wait([reading], lambda: clock() >= deadline_s)
    if not reading.done():
        source = "the stack's state" if given.endpoint is None else "the credentials"
        advice = "" if given.timeout_s is None else ", or raise --timeout-s"
        raise TargetError(f"reading {source} took over {limit_s:.0f} s. Check the source{advice}.")
    return reading.result()


def _subject(given: argparse.Namespace, progress: Progress) -> Subject:
    def choose_authority(declared: str | None) -> str | None:
        if declared and not given.ca_bundle:
            return declared
        return AwsConfiguration(given.aws_profile).authority(given.ca_bundle)

    if given.endpoint is None:
        subject = read_stack(given.stack, progress, choose_authority)
        for region in subject.regions:
            region.target = replace(region.target, product=given.product)
        return subject
    target = endpoint_target(
        given.endpoint,
        given.s3_region,
        None,
        profile=given.aws_profile,
        ca_bundle=given.ca_bundle,
        addressing_style=given.addressing_style,
    )
    pacer = Pacer(given.max_rate) if given.max_rate else None
    first = Region("", replace(target, product=given.product, pacer=pacer))
    return Subject(target.name, (first,), further_sites=further_sites(given, target))


def _confirm(subject: Subject) -> None:
    effect = (
        f"--full creates temporary accounts on {subject.name} and runs s3-tests in them for about "
        "ten minutes. Some of its test buckets are briefly public."
    )
    if not sys.stdin.isatty():
        raise TargetError(f"{effect} Pass --yes to confirm.")
    print(effect, "Continue? [y/N] ", end="", file=sys.stderr, flush=True)  # noqa: T201 -- a prompt
    if sys.stdin.readline().strip().lower() not in {"y", "yes"}:
        raise TargetError("the run was not confirmed, so nothing was checked")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog=harness_command("verify", "rucket_platform.verify"),
        description=__doc__,
        epilog="The exit code is 0 on success, 1 if a check failed, and 2 if one could not run.",
    )
    parser.set_defaults(run=_verify)
    target = parser.add_mutually_exclusive_group()
    target.add_argument(
        "--stack", metavar="NAME|FILE", help="a deployed stack (default: the same as for `up`)"
    )
    target.add_argument(
        "--endpoint", metavar="URL", help="any S3 server, with the AWS CLI's credentials"
    )
    parser.add_argument("--aws-profile", metavar="NAME", help="profile of the AWS CLI to use")
    parser.add_argument("--s3-region", metavar="NAME", help="region for signing requests")
    parser.add_argument("--ca-bundle", metavar="FILE", type=Path, help="CA certificates to trust")
    add_addressing_option(parser)
    parser.add_argument(
        "--product",
        metavar="TEXT",
        default="",
        help="product and version to show in the report, if the server does not reveal them",
    )
    parser.add_argument(
        "--bucket", metavar="NAME", help="existing bucket, in which the run uses only a new prefix"
    )
    parser.add_argument("--prefix", default="", help="parent of the run's prefix")
    parser.add_argument(
        "--report",
        metavar="DIR",
        type=Path,
        default=Path("dist/verify"),
        help="folder for the HTML, JSON and JUnit reports (default: %(default)s)",
    )
    parser.add_argument(
        "--timeout-s",
        metavar="N",
        type=positive_int,
        help="time limit without s3-tests, which may leave checks unfinished (default: run every "
        "check to its end, for up to an hour)",
    )
    parser.add_argument(
        "--max-rate",
        metavar="N",
        type=number(10, 10_000_000),
        help="send at most N requests per second to --endpoint. A race sends up to 8 at once",
    )
    defaults = Options()
    for flag, default, meaning in (
        ("--load-s", defaults.load_s, "duration of the load"),
        ("--certificate-days", defaults.certificate_days, "fail if a certificate expires sooner"),
    ):
        parser.add_argument(
            flag,
            metavar="N",
            type=positive_int,
            default=default,
            help=f"{meaning} (default: {default})",
        )
    add = parser.add_argument_group("checks", "each NAME is a check or an area").add_argument
    add(
        "--requirements",
        metavar="FILE",
        type=Path,
        help="TOML file that lists required checks and accepted differences",
    )
    add("--only", metavar="NAME", action="append", default=[], help="run only these checks")
    add("--skip", metavar="NAME", action="append", default=[], help="omit these checks")
    add("--fail-fast", action="store_true", help="stop at the first failure")
    add(
        "--shrink-s",
        metavar="N",
        type=int,
        default=defaults.shrink_s,
        help="time for shrinking the examples of differences, or 0 (default: %(default)s)",
    )
    add_protection_options(parser)
    add_guarantee_options(parser)
    full = parser.add_argument_group("s3-tests")
    full.add_argument("--full", action="store_true", help="also run s3-tests in temporary accounts")
    full.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    full.add_argument(
        "--suite", metavar="PATH|GIT_URL", help="ceph/s3-tests (default: the cached checkout)"
    )
    full.add_argument("--every", metavar="N", type=positive_int, help="run only every Nth test")
    return parser


if __name__ == "__main__":
    sys.exit(main())
