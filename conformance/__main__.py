"""Run the S3 conformance suite, compare its runs, or explore a server with the model of S3."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from conformance.compatibility import render_page
from conformance.errors import ResultsError, SuiteError
from conformance.expectations import (
    check_run,
    initial_expectations,
    read_expectations,
    remove_passing_tests,
    to_toml,
)
from conformance.exploration import add_command as add_exploration
from conformance.measurement import add_run_options, chosen_tests, measure
from conformance.presentation import breakdown, comparison_report, report_files, score_lines
from conformance.results import FILE_NAME, Run, read_run
from conformance.suite import UPSTREAM, cache_suite, cached_suite, prepare_suite
from conformance.verdict import run_verdict
from rucket_platform.command_line import run_command
from rucket_platform.invocation import harness_command
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.reports.page import html
from rucket_platform.terminal_text import one_line
from rucket_platform.tools.progress import Progress

if TYPE_CHECKING:
    from collections.abc import Sequence

    from conformance.expectations import GateResult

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
    tests = chosen_tests(options)
    expectations = read_expectations(options.expectations) if options.expectations else None
    previous = read_run(options.previous) if options.previous else None
    trend = [read_run(path) for path in options.trend]
    suite = prepare_suite(str(source), progress)
    run = measure(suite, tests, options, progress)
    gate_result = check_run(run, expectations) if expectations is not None else None
    # Print the result first, in case writing the report fails.
    exit_code = _print_result(run, gate_result, allow_skips=options.allow_skips)
    files = report_files(run, gate_result, previous, trend, allow_skips=options.allow_skips)
    write_folder(options.report, files)
    progress.log(f"report: {options.report / 'index.html'}")
    return exit_code


def _print_result(run: Run, gate_result: GateResult | None, *, allow_skips: bool) -> int:
    for finding in run.findings:
        if not finding.works:
            print(finding)
    if gate_result is None:
        for result in run.results:
            if not result.has_passed:
                print(one_line(f"{result.category}: {result.node_id}: {result.cause}"))
    else:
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


def _prepare(options: argparse.Namespace) -> int:
    source = options.suite or cached_suite() or UPSTREAM
    directory = cache_suite(prepare_suite(str(source), Progress(Console(stderr=True))))
    print(f"The suite is in {directory}. Runs now need neither --suite nor a network.")
    return 0


def _print_cached_suite(_: argparse.Namespace) -> int:
    directory = cached_suite()
    if directory is None:
        print(
            "The test suite is not cached yet. Download it with `rucketctl conformance prepare`.",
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
    add_run_options(run)
    add_exploration(
        commands.add_parser(
            "explore", help="compare a server with the model of S3, with no download"
        )
    )
    prepare = commands.add_parser(
        "prepare", help="download the suite and its packages for later runs"
    )
    prepare.set_defaults(run=_prepare)
    prepare.add_argument(
        "--suite", metavar="PATH|GIT_URL", help=f"a checkout or a Git URL (default: {UPSTREAM})"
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
