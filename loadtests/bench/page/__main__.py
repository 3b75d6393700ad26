"""Run the benchmarks of the performance page, and write each section as soon as it is measured.

Figures from uncommitted code or a busy machine are refused. A section that fails keeps its earlier
figures, and the remaining sections still run.
"""

import argparse
import os
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from signal import SIGINT

import msgspec
import psutil

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.machine import commit
from loadtests.bench.page.markdown import (
    HEADLINE_SECTION,
    OTHER_CORES_MAX,
    PageError,
    SavedReport,
    find_block,
    headline_text,
    replace_block,
    require_publishable,
    section_text,
)
from loadtests.bench.page.sections import SECTIONS, Section
from loadtests.bench.program import Benchmark, log
from loadtests.bench.reporting.rendering import markdown_table
from loadtests.bench.rounds import BASELINE_TITLE, ROUND_COUNT
from rucket_platform.command_line import ExitCode, interrupts_deferred, number, run_command

PAGE, README = Path("docs/reference/performance.md"), Path("README.md")
PEERS = ("warp", "minio", "garage", "weed")
IDLE_TRIES = 20
CLEANUP_TIMEOUT_S = 90.0
LOG_TAIL_LINES = 15


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmarks and write the page. Fails if any section could not be updated."""
    parser = Benchmark("loadtests.bench.page", __doc__, [*PEERS, "baseline"])
    add, names = parser.add_argument, [section.name for section in SECTIONS]
    add("--only", choices=names, action="append", help="run only this section. Can be repeated")
    add("--resume", action="store_true", help="skip sections that the page has for this commit")
    add("--quick", action="store_true", help="test the setup, and write the page into --report")
    parser.add_count("--rounds", None, f"rounds of each row (default and minimum: {ROUND_COUNT})")
    turn_help = "duration of a turn (default: 5 for disks, otherwise 0.7)"
    add("--seconds", type=number(0.05, 60), metavar="N", help=turn_help)
    parser.add_count("--timeout", 3600, "time limit for each section, in seconds")
    parser.add_path("--page", "FILE", f"the page to update (default: {PAGE})")
    parser.set_defaults(page=PAGE, report=Path("dist/performance"))
    parser.set_defaults(run=lambda o: _run(parser, o), **{n: shutil.which(n) for n in PEERS})
    return run_command(parser, arguments)


def _run(parser: Benchmark, options: argparse.Namespace) -> int:
    try:
        programs = parser.programs(options)
    except EndpointError as error:
        raise PageError(str(error)) from error
    if not options.quick and (options.rounds or ROUND_COUNT) < ROUND_COUNT:
        raise PageError(f"a confidence interval needs --rounds {ROUND_COUNT} or more.")
    page = options.page.read_text(encoding="utf-8")
    sections = [each for each in SECTIONS if not options.only or each.name in options.only]
    blocks = {each: find_block(page, each.name)[1] for each in sections}
    if options.resume:
        sections = [each for each in sections if f"commit {commit()}," not in blocks[each]]
    for name in PEERS:
        if name not in programs and any(name in each.programs for each in sections):
            log(f"warning: {name} is not installed. Pass --{name} FILE to include it.")
    options.report.mkdir(parents=True, exist_ok=True)
    target = options.page
    if options.quick:
        target = options.report / "quick.md"
        target.write_text(f"Do not publish the figures of this quick run.\n\n{page}", "utf-8")
    failed = []
    for section in sections:
        if not options.quick:
            require_publishable(commit(), 0)
            require_publishable(commit(), _busy_cores())
        try:
            report = _measure(section, programs, options)
            if not options.quick:
                require_publishable(report.commit, report.other_cores)
            if section.name == HEADLINE_SECTION:
                headline = headline_text(report)
                if target == PAGE:
                    _update(README, "headline", headline)
                else:
                    print(headline, flush=True)
        except PageError as error:
            log(f"{section.name}: {error}")
            failed.append(section.name)
            continue
        _update(target, section.name, section_text(section, report))
    if failed:
        log(f"These sections were not updated: {', '.join(failed)}. Repeat them with --resume.")
    return ExitCode.FAILED if failed else ExitCode.PASSED


def _update(path: Path, block: str, content: str) -> None:
    text = replace_block(path.read_text(encoding="utf-8"), block, content)
    path.write_text(text, encoding="utf-8")
    log(f"{block}: updated {path}")


def _busy_cores() -> float:
    """Wait briefly for the whole machine to become idle, and return the cores that are in use."""
    cores = 0.0
    for _ in range(IDLE_TRIES):
        cores = psutil.cpu_percent(interval=1) / 100 * (os.cpu_count() or 1)
        if cores <= OTHER_CORES_MAX:
            break
    return cores


def _measure(
    section: Section, programs: Mapping[str, Path], options: argparse.Namespace
) -> SavedReport:
    """Run a section's benchmark, and print its comparison with the baseline, if there is one."""
    folder, log_file = options.report / section.name, options.report / f"{section.name}.log"
    shutil.rmtree(folder, ignore_errors=True)
    arguments = section.arguments(programs, options.rounds, options.seconds, is_quick=options.quick)
    command = [sys.executable, *arguments, "--report", str(folder)]
    command += ["--data-dir", str(options.data_dir)] if options.data_dir else []
    log(f"{section.name}: {shlex.join(command)}")
    started_s = time.monotonic()
    with log_file.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, start_new_session=True)
    try:
        process.wait(options.timeout)
    except subprocess.TimeoutExpired:
        raise PageError(f"not finished after {options.timeout} s. Increase --timeout.") from None
    finally:
        with interrupts_deferred():
            process.send_signal(SIGINT)  # A benchmark that is still running stops its servers.
            with suppress(subprocess.TimeoutExpired):
                process.wait(CLEANUP_TIMEOUT_S)
            process.kill()
            process.wait()
    # A benchmark that misses its target still writes a report, and its figures are published.
    try:
        report = msgspec.json.decode(next(folder.glob("*.json")).read_bytes(), type=SavedReport)
    except (StopIteration, msgspec.DecodeError) as error:
        tail = "\n".join(log_file.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:])
        raise PageError(f"there is no valid report. {log_file} ends with:\n{tail}") from error
    log(f"{section.name}: finished in {time.monotonic() - started_s:.0f} s")
    for table in report.tables:
        if table.title == BASELINE_TITLE:
            print(f"\n{table.title}: {section.name}\n\n{markdown_table(table)}\n", flush=True)
    return report


if __name__ == "__main__":
    sys.exit(main())
