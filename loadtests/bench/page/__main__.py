"""Run all benchmarks for the performance page on this machine, and write the page's tables.

Each section runs in its own process. If a section fails, the remaining sections still run, and the
page says that the section was not measured. Use an idle machine.
"""

import argparse
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from signal import SIGINT

from loadtests.bench.endpoints import EndpointError
from loadtests.bench.page.markdown import MarkerError
from loadtests.bench.page.run_record import RunRecord, begin_run, fill_page, read_run, result_path
from loadtests.bench.page.sections import SECTIONS, Section
from loadtests.bench.peers.process import require_executable
from rucket_platform.command_line import ExitCode, interrupts_deferred, positive_int, run_command

PAGE = Path("docs/performance.md")
DEFAULT_REPORT = Path("dist/performance")
PEER_PROGRAMS = ("minio", "mc", "garage")
CLEANUP_TIMEOUT_S = 90.0
LOG_TAIL_LINES = 15


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmarks and write the page. Fails if any section is left without results."""
    return run_command(_parser(), arguments)


def _run(options: argparse.Namespace) -> int:
    programs = {name: getattr(options, name) for name in (*PEER_PROGRAMS, "baseline")}
    try:
        for name, program in programs.items():
            require_executable(f"--{name}", program)
        fill_page(options.page.read_text(), RunRecord({}, is_quick=False), options.report)
    except (EndpointError, MarkerError) as error:
        _print_status(f"error: {error}")
        return ExitCode.UNJUDGED
    for name in PEER_PROGRAMS:
        if programs[name] is None:
            _print_status(f"warning: {name} is not installed. Pass --{name} FILE to include it.")
    if options.resume:
        record = read_run(options.report)
    else:
        data_dir = options.data_dir or Path(tempfile.gettempdir())
        record = begin_run(options.report, data_dir, programs, is_quick=options.quick)
    for section in SECTIONS:
        is_missing = not result_path(options.report, section).exists()
        if section.name in options.only if options.only else is_missing:
            _measure(section, _command(section, record, programs, options), options)
    page, missing = fill_page(options.page.read_text(), record, options.report)
    target = options.report / PAGE.name if record.is_quick else options.page
    target.write_text(page)
    _print_status(f"wrote {target}")
    for name, reason in missing.items():
        _print_status(
            f"benchmark section {name} has no results, because {reason}. Run again with --resume "
            "to measure it."
        )
    return ExitCode.FAILED if missing else ExitCode.PASSED


def _command(
    section: Section,
    record: RunRecord,
    programs: Mapping[str, Path | None],
    options: argparse.Namespace,
) -> list[str]:
    return [
        *(sys.executable, "-m", section.module),
        *shlex.split(section.arguments),
        *shlex.split(section.quick_arguments if record.is_quick else ""),
        *section.program_arguments(programs),
        *("--report", str(options.report / section.name)),
        *(("--data-dir", str(options.data_dir)) if options.data_dir else ()),
    ]


def _measure(section: Section, command: Sequence[str], options: argparse.Namespace) -> None:
    """Run a section's benchmark. A failure is reported, and leaves the section without results."""
    log = options.report / f"{section.name}.log"
    shutil.rmtree(options.report / section.name, ignore_errors=True)
    if options.data_dir is not None:
        options.data_dir.mkdir(parents=True, exist_ok=True)
    _print_status(f"{section.name}: {shlex.join(command)}")
    started_s = time.monotonic()
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, start_new_session=True)
    try:
        process.wait(options.timeout)
    except subprocess.TimeoutExpired:
        _print_status(
            f"{section.name}: stopping after {options.timeout} s. Increase --timeout to allow "
            "more time."
        )
    finally:
        _stop(process)
    if process.returncode:
        tail = "\n".join(log.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:])
        _print_status(
            f"{section.name}: failed with exit code {process.returncode}. The log {log} ends "
            f"with:\n{tail}"
        )
    else:
        _print_status(f"{section.name}: finished in {time.monotonic() - started_s:.0f} s")


def _stop(process: subprocess.Popen[bytes]) -> None:
    """Interrupt the benchmark if it is still running, so that it shuts down its servers."""
    with interrupts_deferred():
        process.send_signal(SIGINT)
        try:
            process.wait(CLEANUP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def _print_status(text: str) -> None:
    sys.stderr.write(f"{text}\n")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m loadtests.bench.page", description=__doc__)
    parser.set_defaults(run=_run)
    for name in PEER_PROGRAMS:
        parser.add_argument(
            f"--{name}",
            type=Path,
            metavar="FILE",
            default=shutil.which(name),
            help=f"the {name} executable (default: {name}, if installed)",
        )
    parser.add_argument(
        "--baseline",
        type=Path,
        metavar="FILE",
        help="another rucket executable, used as the baseline for the cluster's throughput and "
        "CPU time",
    )
    parser.add_argument(
        "--resume",
        action="store_true",
        help=(
            "resume an earlier run, skipping the benchmarks that already have results in the "
            "report directory"
        ),
    )
    parser.add_argument(
        "--only",
        choices=[section.name for section in SECTIONS],
        action="append",
        help=(
            "run only the benchmark for this section of the page. Can be repeated. Add "
            "--resume to keep the results of the other sections"
        ),
    )
    parser.add_argument(
        "--quick",
        action="store_true",
        help=(
            "run minimal workloads as a smoke test. The results are written to the --report "
            "directory, and the performance page is not updated"
        ),
    )
    parser.add_argument(
        "--timeout",
        type=positive_int,
        default=420,
        metavar="SECONDS",
        help="time limit for each benchmark (%(default)s)",
    )
    parser.add_argument(
        "--page", type=Path, default=PAGE, metavar="FILE", help="the page to update (%(default)s)"
    )
    parser.add_argument(
        "--report",
        type=Path,
        default=DEFAULT_REPORT,
        metavar="DIR",
        help="directory for benchmark reports and logs (%(default)s)",
    )
    parser.add_argument(
        "--data-dir",
        type=Path,
        metavar="DIR",
        help="directory in which the servers store their data",
    )
    return parser


if __name__ == "__main__":
    sys.exit(main())
