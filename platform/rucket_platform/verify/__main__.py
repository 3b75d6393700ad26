"""Check a stack or any S3 endpoint. Some of the test buckets are briefly public."""

from __future__ import annotations

import argparse
import atexit
import gc
import sys
import time
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from rucket_platform.command_line import ExitCode, positive_int, run_command
from rucket_platform.errors import ReportError, TargetError
from rucket_platform.invocation import harness_command
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.tools.progress import Progress
from rucket_platform.verify.kit_checks import Suite, cached_suite
from rucket_platform.verify.options import add_options, check_options, options_of, read_subject
from rucket_platform.verify.plan import Verification
from rucket_platform.verify.report import Run, report_files, summary_lines
from rucket_platform.verify.requirements import Requirements, read_requirements
from rucket_platform.verify.results import exit_code

if TYPE_CHECKING:
    from rucket_platform.verify.results import Result
    from rucket_platform.verify.subject import Subject


def main(arguments: list[str] | None = None) -> int:
    """Return 0 if the deployment passed, 1 if a check failed, or 2 if a check could not run."""
    atexit.register(gc.freeze)  # The collection at exit would free nothing that matters.
    return run_command(_parser(), arguments)


def _verify(given: argparse.Namespace) -> int:
    started_s, started = time.monotonic(), datetime.now(UTC)
    check_options(given)
    _check_suite_options(given)
    check_folder(given.report, [given.requirements])
    progress = Progress(Console(stderr=True))
    listed = read_requirements(given.requirements) if given.requirements else Requirements()
    skipped = (*listed.skipped, *given.skip)
    options = options_of(given, replace(listed, skipped=skipped, only=tuple(given.only)))
    subject = read_subject(given, progress)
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


def _check_suite_options(given: argparse.Namespace) -> None:
    if not given.full and (given.suite or given.every):
        raise TargetError("--suite and --every need --full")
    if given.full and (given.bucket or given.max_rate):  # s3-tests has its own clients.
        raise TargetError("--bucket and --max-rate cannot be combined with --full")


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
    add_options(parser, Path("dist/verify"))
    add = parser.add_argument_group("checks", "each NAME is a check or an area").add_argument
    add(
        "--requirements",
        metavar="FILE",
        type=Path,
        help="TOML file that lists required checks and accepted differences",
    )
    add("--only", metavar="NAME", action="append", default=[], help="run only these checks")
    add("--skip", metavar="NAME", action="append", default=[], help="omit these checks")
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
