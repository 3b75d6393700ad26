"""Run the S3 conformance suite, compare its runs, or explore a server with the model of S3."""

from __future__ import annotations

import argparse
import os
import secrets
import sys
import time
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from conformance.compatibility import render_page
from conformance.configuration import (
    KMS_KEY_IDS,
    account_sets,
    required_users,
    single_account_set,
    with_owner_details,
)
from conformance.errors import ResultsError, SuiteError
from conformance.execution import RunOptions, run_tests
from conformance.expectations import (
    check_run,
    initial_expectations,
    read_expectations,
    remove_passing_tests,
    to_toml,
)
from conformance.exploration import add_command as add_exploration
from conformance.prerequisites import needs_dedicated_accounts, needs_test_server
from conformance.presentation import breakdown, comparison_report, report_files, score_lines
from conformance.results import FILE_NAME, Run, read_run
from conformance.selection import Selection, selected_tests
from conformance.suite import COMMIT, cached_suite, prepare_suite
from conformance.verdict import run_verdict
from rucket_platform.command_line import positive_int, run_command
from rucket_platform.invocation import harness_command
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.reports.page import html
from rucket_platform.targets.capabilities import Capability, probe
from rucket_platform.targets.selection import add_options, selected_target
from rucket_platform.tools.progress import Progress

if TYPE_CHECKING:
    from collections.abc import Sequence

    from conformance.expectations import GateResult
    from conformance.selection import ListedTest

_DEFAULT_REPORT = Path("dist/conformance")
_DEFAULT_COMPARISON = Path("dist/conformance-comparison")


def main(arguments: Sequence[str] | None = None) -> int:
    """Return 0 on success, 1 if the regression gate fails, or 2 if the command could not run."""
    return run_command(_parser(), arguments)


def _run(options: argparse.Namespace) -> int:
    source = options.suite or cached_suite()
    if not source:
        if not options.allow_skips:
            raise SuiteError(
                "conformance was not tested, because no suite is cached. Pass --suite "
                "https://github.com/ceph/s3-tests, or the path of a checkout."
            )
        # Make the skip obvious, so that a green pipeline is not mistaken for a passing suite.
        print(
            "SKIPPED: conformance was not tested because no suite was given. Pass --suite with a "
            "path or URL."
        )
        return 0
    console = Console(stderr=True)
    progress = Progress(console)
    check_folder(options.report, (options.expectations, options.previous, *options.trend))
    tests = _chosen_tests(options)
    expectations = read_expectations(options.expectations) if options.expectations else None
    previous = read_run(options.previous) if options.previous else None
    trend = [read_run(path) for path in options.trend]
    suite = prepare_suite(str(source), progress)
    if not suite.is_pinned:
        progress.log(
            f"the s3-tests checkout is at commit {suite.commit[:12]}, but Rucket's test lists "
            f"are based on commit {COMMIT}"
        )
    started = datetime.now(UTC).isoformat(timespec="seconds")
    started_s = time.monotonic()
    # Throwaway keys for the suite's encryption tests.
    settings: dict[str, dict[str, str | int | bool | list[str]]] = {
        "server": {"aws_bucket_defaults": False},  # The suite expects S3's defaults before 2023.
        "storage.encryption": {
            "master_key": secrets.token_hex(32),
            "kms_keys": [f"{name}:{secrets.token_hex(32)}" for name in KMS_KEY_IDS],
            "customer_keys_without_tls": True,
        },
        "storage.lifecycle": {"day_s": options.lifecycle_day_s, "interval_s": 1},
    }
    if options.compress:
        settings["storage.compression"] = {"enabled": True, "compress_encrypted": True}
    users = required_users(options.workers)
    with selected_target(options, progress, settings=settings, users=users) as server:
        target = with_owner_details(server)
        if options.single_account:
            target = replace(target, accounts=single_account_set(target.accounts[0]))
        main_account = account_sets(target.accounts)[0]["main"]
        findings = tuple(probe(target.connection(main_account), Capability, progress).values())
        is_external = options.endpoint is not None or options.stack is not None
        run_options = RunOptions(
            options.workers,
            options.test_timeout_s,
            options.lifecycle_day_s,
            undoes_bucket_defaults=is_external and target.product.startswith("Rucket"),
        )
        title = f"{len(tests)} tests against {target.name}"
        with progress.step(title, typical_duration=_estimated_duration(len(tests))) as show_status:
            results = run_tests(
                suite,
                target,
                tests,
                run_options,
                lambda finished, passed: show_status(
                    f"{finished} of {len(tests)} finished, {passed} passed"
                ),
                progress,
            )
        name = target.name
    duration_s = round(time.monotonic() - started_s, 1)
    run = Run(
        name, options.select, suite.commit, started, duration_s, results, target.product, findings
    )
    gate_result = check_run(run, expectations) if expectations is not None else None
    # Print the result first, in case writing the report fails.
    exit_code = _print_result(run, gate_result, allow_skips=options.allow_skips)
    files = report_files(run, gate_result, previous, trend, allow_skips=options.allow_skips)
    write_folder(options.report, files)
    progress.log(f"report: {options.report / 'index.html'}")
    return exit_code


def _chosen_tests(options: argparse.Namespace) -> list[ListedTest]:
    tests = [
        test
        for test in selected_tests(options.select)
        if (options.match or "") in test.node_id
        and not (options.stock_settings and needs_test_server(test))
        and not (options.single_account and needs_dedicated_accounts(test))
    ]
    if not tests:
        raise SuiteError(
            f"the options select no test of {options.select}. --match takes one part of a test's "
            "name, not an expression, and --stock-settings and --single-account omit tests."
        )
    return tests[:: options.every]


def _estimated_duration(count: int) -> str:
    """Estimate how long `count` tests will take, assuming ten minutes for the D1 test set."""
    return f"{max(1, round(count / 74))} min"


def _print_result(run: Run, gate_result: GateResult | None, *, allow_skips: bool) -> int:
    for finding in run.findings:
        if not finding.works:
            print(finding)
    if gate_result is not None:
        for name in gate_result.regressions:
            print(f"regression: {name}: {run.by_id[name].cause}")
        for name in gate_result.unexpected_passes:
            runner = harness_command("conformance", "conformance")
            print(
                f"unexpected pass: {name}. Run `{runner} settle` to remove the test from the "
                "known failures."
            )
    print(f"{run.product}: {breakdown(run)}")
    for line in score_lines(run):
        print(line)
    verdict = run_verdict(run, gate_result, allow_skips=allow_skips)
    if gate_result is not None:
        print(f"regression check: {verdict.label.lower()}")
    if verdict.exit_code:
        print(verdict.sentence)
    return verdict.exit_code


def _compare(options: argparse.Namespace) -> int:
    first, second = read_run(options.first), read_run(options.second)
    report = comparison_report(first, second, allow_skips=options.allow_skips)
    write_folder(options.report, {"index.html": html(report)}, (options.first, options.second))
    print(report.verdict.sentence)
    print(f"report: {options.report / 'index.html'}")
    return report.verdict.exit_code


def _settle(options: argparse.Namespace) -> int:
    run = read_run(options.results)
    if not any(result.has_passed for result in run.results):
        raise ResultsError(f"no test passed in {options.results}, so it cannot serve as a baseline")
    path: Path = options.expectations
    if path.exists():
        before = read_expectations(path)
        after = remove_passing_tests(run, before)
    else:
        after = before = initial_expectations(run)
    path.write_text(to_toml(after), encoding="utf-8")
    print(f"{path}: {before.count_max} known failures before, {after.count_max} now")
    return 0


def _write_page(options: argparse.Namespace) -> int:
    expectations = read_expectations(options.expectations) if options.expectations else None
    over_tls = read_run(options.over_tls) if options.over_tls else None
    text = render_page(read_run(options.results), expectations, over_tls)
    for path in filter(None, (options.results, options.expectations, options.over_tls)):
        if options.output.resolve() in {path.resolve(), path.resolve() / FILE_NAME}:
            raise ResultsError(f"--output would replace the input {path}. Choose another file.")
    options.output.write_text(text, encoding="utf-8")
    print(f"wrote {options.output}")
    return 0


def _print_cached_suite(_: argparse.Namespace) -> int:
    directory = cached_suite()
    if directory is None:
        print(
            "The test suite is not cached yet. Run the tests once with `--suite GIT_URL` to "
            "download it.",
            file=sys.stderr,
        )
        return 1
    print(directory)
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog=harness_command("conformance", "conformance"), description=__doc__
    )
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    run = commands.add_parser("run", help="run the suite against a server")
    run.set_defaults(run=_run)
    run.add_argument(
        "--suite",
        metavar="PATH|GIT_URL",
        default="",
        help="a checkout or the Git URL of ceph/s3-tests (default: the cached checkout, if any)",
    )
    run.add_argument("--select", type=Selection, choices=list(Selection), default=Selection.D1)
    run.add_argument("--match", metavar="TEXT", help="run only the tests whose id contains TEXT")
    run.add_argument(
        "--every",
        metavar="N",
        type=positive_int,
        default=1,
        help="run only every Nth test, for a quick check",
    )
    run.add_argument("--report", metavar="DIR", type=Path, default=_DEFAULT_REPORT)
    run.add_argument(
        "--expectations",
        metavar="FILE",
        type=Path,
        help=(
            "file of known failures. The run fails if an unlisted test fails or a listed "
            "test passes"
        ),
    )
    run.add_argument(
        "--previous",
        metavar="DIR",
        type=Path,
        help="directory of an earlier report to compare the results with",
    )
    run.add_argument(
        "--trend",
        metavar="DIR",
        type=Path,
        nargs="*",
        default=[],
        help="report directories of earlier runs to show as a trend, oldest first",
    )
    run.add_argument("--workers", type=positive_int, default=2 * (os.cpu_count() or 1))
    run.add_argument("--test-timeout-s", type=positive_int, default=120)
    run.add_argument(
        "--lifecycle-day-s",
        type=positive_int,
        default=2,
        help=(
            "number of seconds that the server treats as one day in lifecycle rules. Must "
            "match its storage.lifecycle.day_s setting"
        ),
    )
    run.add_argument(
        "--single-account",
        action="store_true",
        help="use only the first account, and omit the tests that need other accounts",
    )
    run.add_argument(
        "--stock-settings",
        action="store_true",
        help="omit the tests that need encryption keys, short lifecycle days, additional storage "
        "classes or fixed bucket names",
    )
    run.add_argument(
        "--compress",
        action="store_true",
        help="make the local server compress all objects, including those with SSE-S3",
    )
    add_options(run)
    add_exploration(
        commands.add_parser(
            "explore", help="compare a server with the model of S3, with no download"
        )
    )
    cached = commands.add_parser("cached-suite", help="print the path of the cached suite")
    cached.set_defaults(run=_print_cached_suite)
    compare = commands.add_parser("compare", help="compare two runs")
    compare.set_defaults(run=_compare)
    compare.add_argument("first", type=Path)
    compare.add_argument("second", type=Path)
    compare.add_argument("--report", metavar="DIR", type=Path, default=_DEFAULT_COMPARISON)
    for command in (run, compare):
        command.add_argument(
            "--allow-skips",
            action="store_true",
            help="do not exit with 2 if some of the requested tests did not run",
        )
    settle_ = commands.add_parser(
        "settle", help="remove tests that now pass from the file of known failures"
    )
    settle_.set_defaults(run=_settle)
    settle_.add_argument("results", type=Path)
    settle_.add_argument("expectations", type=Path)
    page_ = commands.add_parser("page", help="write docs/reference/s3-compatibility.md")
    page_.set_defaults(run=_write_page)
    page_.add_argument("results", type=Path)
    page_.add_argument("--expectations", metavar="FILE", type=Path)
    page_.add_argument(
        "--over-tls", metavar="DIR", type=Path, help="report directory of a test run that used TLS"
    )
    page_.add_argument("--output", type=Path, default=Path("docs/reference/s3-compatibility.md"))
    return parser


if __name__ == "__main__":
    sys.exit(main())
