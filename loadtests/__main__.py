"""Run a load test against a server, check the results against thresholds, and compare runs."""

from __future__ import annotations

from gevent import get_hub, monkey

# Locust uses greenlets, so patch before importing any module that creates a socket or a lock.
monkey.patch_all()
# Pass Ctrl-C on to the run without printing a traceback for the interrupted greenlet.
get_hub().NOT_ERROR += (KeyboardInterrupt,)

import argparse
import os
import platform
import secrets
import sys
from contextlib import closing, contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from loadtests.client import S3Client, S3Error
from loadtests.errors import LoadTestError
from loadtests.outcome import Outcome, read_outcome
from loadtests.plan import LOCKED, PROFILE_NAMES, VERSIONED
from loadtests.presentation import comparison, report_files, summary
from loadtests.samples import Sampler
from loadtests.shapes import Knee, ShapeName, make_shape
from loadtests.swarm import SwarmResult, run_swarm
from loadtests.thresholds import TOTAL, check_thresholds, read_thresholds
from rucket_platform.command_line import ExitCode, positive_int, run_command
from rucket_platform.invocation import harness_command
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.reports.page import html
from rucket_platform.targets.cleanup import remove_bucket
from rucket_platform.targets.reachability import connection_problem
from rucket_platform.targets.selection import add_options, selected_target
from rucket_platform.tools.progress import Progress

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from loadtests.shapes import Shape
    from rucket_platform.targets.target import Target

_DEFAULT_REPORT = Path("dist/load")


def main(arguments: Sequence[str] | None = None) -> int:
    """Return 0 if all thresholds were met, 1 if any was missed, or 2 if there is no result."""
    return run_command(_parser(), arguments)


def _run(options: argparse.Namespace) -> int:
    progress = Progress(Console(stderr=True))
    check_folder(options.report)
    thresholds = read_thresholds(options.thresholds) if options.thresholds else {}
    shape = make_shape(options.shape, options.concurrency, options.duration_s)
    started = datetime.now(UTC).isoformat(timespec="seconds")
    settings = {"logging": {"log_requests": False}}
    with selected_target(options, progress, settings=settings) as target:
        swarm, sampler = _generate_load(options, target, shape, progress)
        connection_error = connection_problem(target)
        name = target.name
    outcome = Outcome(
        target=name,
        profile=options.profile,
        shape=options.shape.value,
        started=started,
        duration_s=swarm.duration_s,
        warm_up_s=shape.warm_up_s,
        worker_count=options.workers,
        machine=f"{platform.platform()}, {os.cpu_count()} cores",
        recording=swarm.recording,
        samples=sampler.samples(swarm.start_s, swarm.duration_s),
        users=tuple(swarm.users),
        steps=tuple(shape.steps) if isinstance(shape, Knee) else (),
        knee=shape.knee if isinstance(shape, Knee) else None,
        gone=connection_error,
    )
    checks = check_thresholds(thresholds, outcome.operations(), outcome.measured_s)
    outcome = replace(outcome, checks=tuple(checks))
    # Print the result first, in case writing the report fails.
    exit_code = _print_result(outcome)
    write_folder(options.report, report_files(outcome))
    progress.log(f"report: {options.report / 'index.html'}")
    return exit_code


def _print_result(outcome: Outcome) -> int:
    for check in outcome.checks:
        if not check.kept:
            measured = "nothing" if check.measured is None else f"{check.measured:.4g}"
            subject = "all operations" if check.operation == TOTAL else check.operation
            print(f"threshold missed: {subject}: {check.what} {check.limit:g}, measured {measured}")
    for mismatch in outcome.recording.wrong_bytes[:5]:
        print(f"data mismatch: {mismatch}")
    print(summary(outcome))
    return 0 if outcome.passed else ExitCode.FAILED


def _generate_load(
    options: argparse.Namespace, target: Target, shape: Shape, progress: Progress
) -> tuple[SwarmResult, Sampler]:
    with _bucket(target, progress, options.profile) as bucket:
        sampler = Sampler(target.pids, target.metrics)
        title = f"{options.profile}, {options.shape.value}, on {target.name}"
        typical_duration = (
            f"{options.duration_s:.0f} s" if options.shape != ShapeName.KNEE else "minutes"
        )
        with progress.step(title, typical_duration=typical_duration) as show_status:
            sampler.start()
            try:
                swarm = run_swarm(
                    target,
                    bucket=bucket,
                    profile=options.profile,
                    shape=shape,
                    worker_count=options.workers,
                    show_status=show_status,
                )
            finally:
                sampler.stop()
    return swarm, sampler


@contextmanager
def _bucket(target: Target, progress: Progress, profile: str) -> Iterator[str]:
    """Create a bucket for the run, and delete the bucket and its contents on exit."""
    name = f"load-{secrets.token_hex(6)}"
    with closing(S3Client(target.connection(), name)) as client:
        try:
            client.create_bucket(has_object_lock=profile == LOCKED)
        except S3Error as error:
            raise LoadTestError(
                f"cannot create a bucket at {target.endpoint}: the server returned {error.code}"
            ) from error
        try:
            if profile in (VERSIONED, LOCKED):
                _enable_versioning(target, client)
            yield name
        finally:
            remove_bucket(target.connection(), name, progress)


def _enable_versioning(target: Target, client: S3Client) -> None:
    try:
        client.enable_versioning()
        version_id = client.put("kept", b"")
    except S3Error as error:
        raise LoadTestError(
            f"{target.endpoint} does not support versioning: the server returned {error.code}. "
            "Choose another profile."
        ) from error
    if not version_id:
        raise LoadTestError(
            f"{target.endpoint} reports that versioning is enabled, but returns no version id for "
            "a write. Choose another profile."
        )


def _compare(options: argparse.Namespace) -> int:
    report = comparison(read_outcome(options.first), read_outcome(options.second))
    write_folder(options.report, {"index.html": html(report)})
    print(report.verdict.sentence)
    print(f"report: {options.report / 'index.html'}")
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=harness_command("load", "loadtests"), description=__doc__)
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    run = commands.add_parser("run", help="run a load test against a server")
    run.set_defaults(run=_run)
    run.add_argument(
        "profile", choices=PROFILE_NAMES, help="mix of operations that the simulated users perform"
    )
    run.add_argument("--shape", type=ShapeName, choices=list(ShapeName), default=ShapeName.STEADY)
    run.add_argument(
        "--concurrency",
        metavar="N",
        type=positive_int,
        default=16,
        help=(
            "number of concurrent users. With `--shape spike`, the load peaks at five times "
            "this number"
        ),
    )
    run.add_argument(
        "--duration-s",
        type=positive_int,
        default=30,
        help=(
            "duration of the run in seconds. If the load rises in steps (`--shape knee`), "
            "this is the duration of each step"
        ),
    )
    run.add_argument(
        "--workers", type=positive_int, default=1, help="number of load generator processes"
    )
    run.add_argument(
        "--thresholds",
        metavar="FILE",
        type=Path,
        help="file of pass/fail thresholds, which determine the exit code",
    )
    run.add_argument("--report", metavar="DIR", type=Path, default=_DEFAULT_REPORT)
    add_options(run)
    compare = commands.add_parser("compare", help="compare two runs")
    compare.set_defaults(run=_compare)
    compare.add_argument("first", type=Path)
    compare.add_argument("second", type=Path)
    compare.add_argument("--report", metavar="DIR", type=Path, default=_DEFAULT_REPORT)
    return parser


if __name__ == "__main__":
    sys.exit(main())
