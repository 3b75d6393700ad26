"""The command-line options that `verify` and the gate share."""

from __future__ import annotations

import time
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.clients.pacing import Pacer
from rucket_platform.clients.watchdog import Watchdog
from rucket_platform.command_line import number, positive_int
from rucket_platform.errors import TargetError
from rucket_platform.targets.aws_configuration import AwsConfiguration
from rucket_platform.targets.selection import add_addressing_option, endpoint_target
from rucket_platform.verify.guarantees.options import (
    add_guarantee_options,
    check_guarantee_options,
    further_sites,
)
from rucket_platform.verify.guarantees.trials import Permit
from rucket_platform.verify.plan import Options
from rucket_platform.verify.protection_options import add_protection_options, means_of
from rucket_platform.verify.runner import in_background
from rucket_platform.verify.subject import Region, Subject, read_stack
from rucket_platform.verify.time_limits import time_limits

if TYPE_CHECKING:
    import argparse

    from rucket_platform.tools.progress import Progress
    from rucket_platform.verify.requirements import Requirements

_TIMEOUT_S_MAX = 24 * 60 * 60


def add_options(parser: argparse.ArgumentParser, report: Path) -> None:
    """Add the options that select the store, and that adjust how the checks run."""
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
        default=report,
        help="folder for the HTML, JSON, JUnit and Markdown reports (default: %(default)s)",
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
        ("--load-s", defaults.load_s, "duration of the check `Verified load`"),
        ("--certificate-days", defaults.certificate_days, "fail if a certificate expires sooner"),
    ):
        parser.add_argument(
            flag,
            metavar="N",
            type=positive_int,
            default=default,
            help=f"{meaning} (default: {default})",
        )
    parser.add_argument("--fail-fast", action="store_true", help="stop at the first failure")
    parser.add_argument(
        "--shrink-s",
        metavar="N",
        type=int,
        default=defaults.shrink_s,
        help="time for shrinking the examples of differences, or 0 (default: %(default)s)",
    )
    add_protection_options(parser)
    add_guarantee_options(parser)


def options_of(given: argparse.Namespace, requirements: Requirements) -> Options:
    """Return the settings of a run without s3-tests."""
    return Options(
        given.timeout_s,
        given.load_s,
        given.certificate_days,
        bucket=given.bucket or "",
        prefix=given.prefix,
        requirements=requirements,
        stops_at_failure=given.fail_fast,
        shrink_s=given.shrink_s,
        means=means_of(given),
        permits=frozenset(map(Permit, given.allow)),
    )


def check_options(given: argparse.Namespace) -> None:
    """Refuse options that contradict each other.

    Raises:
        TargetError: The message names the options.
    """
    if "" in (given.stack, given.endpoint, given.bucket):
        raise TargetError("the value of --stack, --endpoint or --bucket is empty")
    if given.bucket and given.endpoint is None:
        raise TargetError("--bucket needs --endpoint")
    if given.bucket and "/" in given.bucket:
        raise TargetError("--bucket takes only the bucket's name. Pass a path with --prefix.")
    if given.prefix and not given.bucket:
        raise TargetError("--prefix needs --bucket")
    if given.endpoint is None and given.s3_region:
        raise TargetError("--s3-region needs --endpoint, because a stack declares its regions")
    if given.endpoint is None and given.addressing_style:
        raise TargetError("--addressing-style needs --endpoint, because a stack uses paths")
    # The checks between sites must outrun replication.
    if given.max_rate and (given.endpoint is None or given.site):
        raise TargetError("--max-rate needs --endpoint, and cannot be combined with --site")
    if 6 * given.load_s > _TIMEOUT_S_MAX:
        raise TargetError(f"--load-s must be at most {_TIMEOUT_S_MAX // 6}")
    if given.timeout_s is not None and not 6 * given.load_s <= given.timeout_s <= _TIMEOUT_S_MAX:
        raise TargetError(
            f"--timeout-s must be between {6 * given.load_s} (six times --load-s) "
            f"and {_TIMEOUT_S_MAX}"
        )
    check_guarantee_options(given)


def read_subject(given: argparse.Namespace, progress: Progress) -> Subject:
    """Read the stack's state or the endpoint's credentials, without contacting the store."""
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
