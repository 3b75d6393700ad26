"""Run a load test against a server, check the results against thresholds, and compare runs."""

from __future__ import annotations

from gevent import get_hub

from loadtests.patching import patch_standard_library

patch_standard_library()
# Pass Ctrl-C on to the run without printing a traceback for the interrupted greenlet.
get_hub().NOT_ERROR += (KeyboardInterrupt,)

from rucket_platform.tools.startup import trim_process

trim_process()

# The worker must be the first to import Locust, because it hides the warnings of that import.
from loadtests.worker import run_tunneled_worker, run_worker  # isort: skip

import argparse
import shlex
import sys
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from loadtests.alternation import alternate
from loadtests.comparison.runs import Comparison
from loadtests.errors import LoadTestError, NotSupportedError
from loadtests.execution import executed, prepared_run
from loadtests.manifest.command import add_check_options
from loadtests.manifest.entries import new_manifest
from loadtests.options import (
    MASTER_PORT,
    add_alternate_options,
    add_gate_options,
    add_run_options,
    add_search_options,
    address,
    load_test,
    store_options,
)
from loadtests.outcome import read_outcome
from loadtests.presentation import (
    endpoints_table,
    generator_cost,
    operations_table,
    report_files,
    skipped_report_files,
    table_text,
)
from loadtests.sizing.command import add_plan_options, add_size_options
from loadtests.targets import load_target
from loadtests.tunnel import LOOPBACK
from loadtests.verdict import judge
from rucket_platform.command_line import ExitCode, number, positive_int, run_command
from rucket_platform.invocation import harness_command
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.targets.aws_configuration import AwsConfiguration
from rucket_platform.targets.users_file import read_users_file
from rucket_platform.terminal_text import one_line
from rucket_platform.tools.progress import Progress
lazy from loadtests.calibration import TOLERANCE_PERCENT, Calibration

if TYPE_CHECKING:
    from collections.abc import Sequence

    from loadtests.outcome import Outcome
    from loadtests.verdict import Judgment
    from loadtests.worker_processes import Placement
    from rucket_platform.targets.target import Target


def main(arguments: Sequence[str] | None = None) -> int:
    """Return 0 if all checks passed, 1 if a check failed, or 2 if requested work did not run."""
    return run_command(_parser(), arguments)


def _run(options: argparse.Namespace) -> int:
    progress = Progress(Console(stderr=True))
    test = load_test(options)
    check_folder(options.report, (options.thresholds, options.users))
    leftovers: list[str] = []
    with ExitStack() as stack:
        manifest = stack.enter_context(new_manifest(options.keep)) if options.keep else None
        target = stack.enter_context(load_target(options, test, progress))
        _announce_master(test.placement, progress)
        try:
            outcome = stack.enter_context(
                executed(test, target, progress, manifest, leftovers.append)
            )
        except NotSupportedError as error:
            exit_code = ExitCode.PASSED if options.allow_skips else ExitCode.UNJUDGED
            advice = " Choose another workload, or pass --allow-skips." if exit_code else ""
            if leftovers:
                exit_code, advice = ExitCode.UNJUDGED, f"{advice} Delete the test data yourself."
            print(f"Skipped: {error}.{advice}")
            files = skipped_report_files(test.name, target.product, str(error), exit_code)
            write_folder(options.report, files)
            return exit_code
        exit_code = _report(outcome, options.report, target, progress)
        if manifest is not None and manifest.is_complete:
            store = (
                ["--stack", options.stack] if options.stack else ["--endpoint", options.endpoint]
            )
            words = shlex.join(["check", str(options.keep), *store])
            progress.log(f"check the objects with: {harness_command('load', 'loadtests')} {words}")
        elif manifest is not None:
            progress.log("the objects are not kept, because the run could not record all of them")
        try:
            stack.close()
        except KeyboardInterrupt:  # The report exists, so the usual message would be wrong.
            return ExitCode.INTERRUPTED
    if leftovers:
        outcome = replace(outcome, leftovers=tuple(leftovers))
        judgment = judge(outcome)
        print(f"{judgment.verdict.label}: {judgment.summary}", flush=True)
        write_folder(options.report, report_files(outcome), is_update=True)
        return judgment.exit_code
    return exit_code


def _report(outcome: Outcome, folder: Path, target: Target, progress: Progress) -> ExitCode:
    # Print the result first, in case writing the report fails.
    print(table_text(operations_table(outcome)))
    if len(target.endpoints) > 1 or len(outcome.recording.by_endpoint) > 1:
        print(table_text(endpoints_table(outcome)))
    print(generator_cost(outcome))
    exit_code = _print_judgment(judge(outcome))
    write_folder(folder, report_files(outcome))
    progress.log(f"report: {folder / 'index.html'}")
    return exit_code


def _announce_master(placement: Placement, progress: Progress) -> None:
    host, port = placement.listen
    if placement.expected:
        command = f"{harness_command('load', 'loadtests')} worker --master {host}:{port}"
        progress.log(f"start each of the {placement.expected} workers with: {command}")
    if host not in (LOOPBACK, "localhost"):
        progress.log(f"warning: anyone who can reach {host}:{port} can disturb this run")


def _print_judgment(judgment: Judgment) -> ExitCode:
    for line in (*(f"warning: {text}" for text in judgment.warnings), *judgment.problems):
        print(one_line(line))
    print(f"{judgment.verdict.label}: {judgment.summary}", flush=True)
    return judgment.exit_code


def _compare(options: argparse.Namespace) -> int:
    inputs = (options.first, options.second)
    first, second = map(read_outcome, inputs)
    if options.fail_on_regression is not None and first == second:
        raise LoadTestError("both arguments contain the same run. Give each run its own --report.")
    check_folder(options.report, inputs)
    return _report_comparison(first, second, options)


def _alternate(options: argparse.Namespace) -> int:
    progress = Progress(Console(stderr=True))
    stores = store_options(options)
    tests = [load_test(store) for store in stores]
    check_folder(options.report, (options.thresholds, options.users, options.second_users))
    leftovers: list[str] = []
    with ExitStack() as stack:
        runs = []
        for store, test in zip(stores, tests, strict=True):
            target = stack.enter_context(load_target(store, test, progress))
            target = replace(target, name=str(store.program or target.name))
            runs.append(stack.enter_context(prepared_run(test, target, progress, leftovers.append)))
        first, second = alternate(runs, options.rounds, progress)
    if leftovers:
        second = replace(second, leftovers=tuple(leftovers))
    return _report_comparison(first, second, options)


def _report_comparison(first: Outcome, second: Outcome, options: argparse.Namespace) -> ExitCode:
    tolerance, allows_skips = options.fail_on_regression, options.allow_skips
    comparison = Comparison(first, second, tolerance, allows_skips=allows_skips)
    print(table_text(comparison.table()))
    exit_code = _print_judgment(comparison.judgment)
    write_folder(options.report, comparison.files())
    print(f"report: {options.report / 'index.html'}")
    return exit_code


def _work(options: argparse.Namespace) -> int:
    if options.stdio:
        run_tunneled_worker()
        return ExitCode.PASSED
    if options.users:
        account = read_users_file(options.users)[0]
    else:
        account = AwsConfiguration(options.aws_profile).account()
    host, port = options.master
    print(f"connecting to the master at {host}:{port}, which shows the results", flush=True)
    run_worker(account, host, port)
    return ExitCode.PASSED


def _calibrate(options: argparse.Namespace) -> int:
    progress = Progress(Console(stderr=True))
    table = Calibration(
        options.warp, options.server_cores, options.duration_s, options.rounds, progress
    ).run()
    print(table_text(table))
    agreeing = len(table.rows) - len(table.failed_rows)
    print(f"{agreeing} of {len(table.rows)} figures agree within {TOLERANCE_PERCENT}%.")
    return ExitCode.FAILED if table.failed_rows else ExitCode.PASSED


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=harness_command("load", "loadtests"), description=__doc__)
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    run = commands.add_parser("run", help="run a load test against a server")
    run.set_defaults(run=_run)
    add_run_options(run)

    search = commands.add_parser("search", help="find the highest rate that meets a latency target")
    search.set_defaults(run=_run)
    add_search_options(search)

    add_check_options(commands.add_parser("check", help="verify the objects that a run has kept"))

    compare = commands.add_parser("compare", help="compare two runs")
    compare.set_defaults(run=_compare)
    compare.add_argument("first", type=Path, help="report directory of the baseline")
    compare.add_argument("second", type=Path, help="report directory of the new run")
    add_gate_options(compare)

    alternating = commands.add_parser("alternate", help="compare two stores in alternating rounds")
    alternating.set_defaults(run=_alternate)
    add_alternate_options(alternating)

    add_size_options(commands.add_parser("size", help="calculate the nodes that a workload needs"))
    add_plan_options(commands.add_parser("plan", help="repeat that calculation for other goals"))

    worker = commands.add_parser("worker", help="generate load for a run with --expect-workers")
    worker.set_defaults(run=_work)
    worker.add_argument(
        "--master",
        metavar="HOST:PORT",
        type=address,
        default=(LOOPBACK, MASTER_PORT),
        help=f"address of the master (default: {LOOPBACK}:{MASTER_PORT})",
    )
    worker.add_argument("--users", metavar="FILE", type=Path, help="TOML file with the account")
    worker.add_argument("--aws-profile", metavar="NAME", help="AWS profile with the credentials")
    worker.add_argument("--stdio", action="store_true", help=argparse.SUPPRESS)

    calibrate = commands.add_parser("calibrate", help="compare this harness with warp (needs root)")
    calibrate.set_defaults(run=_calibrate)
    calibrate.add_argument("--warp", metavar="PATH", required=True, help="MinIO's warp program")
    calibrate.add_argument(
        "--server-cores",
        metavar="N",
        type=number(0.1, 64),
        default=0.2,
        help="CPU limit of the temporary server (default: 0.2)",
    )
    calibrate.add_argument("--duration-s", metavar="N", type=positive_int, default=10)
    calibrate.add_argument("--rounds", metavar="N", type=positive_int, default=3)
    return parser


if __name__ == "__main__":
    sys.exit(main())
