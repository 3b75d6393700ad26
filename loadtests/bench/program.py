"""The command line that all benchmarks share: common flags, cleanup, errors and the report."""

import argparse
import os
import shlex
import shutil
import sys
import tempfile
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.clients.http_load import LoadError
from loadtests.bench.machine import DIRTY, OtherProcesses, commit, describe_machine
from loadtests.bench.reporting.rendering import print_result, write_report
from loadtests.bench.reporting.results import Result, Run
from loadtests.bench.units import MIB
from rucket_platform.command_line import ExitCode, positive_int, run_command

GATE_FAILED = 3
BASELINE = "baseline"
PROGRAMS = {
    "minio": "MinIO executable to compare with",
    "garage": "Garage executable to compare with",
    "weed": "SeaweedFS executable to compare with",
    "warp": "executable of warp, MinIO's load generator",
    "postgres": "PostgreSQL's server executable (default: the installed version)",
    "baseline": "another rucket executable to compare with",
}


class Benchmark(argparse.ArgumentParser):
    """A benchmark's argument parser, which already has `--report` and `--data-dir`.

    Args:
        module: The name for `python -m`. Its last word names the report's files.
        programs: The keys of `PROGRAMS` that become flags.
    """

    def __init__(self, module: str, description: str | None, programs: Sequence[str] = ()) -> None:
        super().__init__(prog=f"python -m {module}", description=description)
        self._name = module.replace("_", ".").rpartition(".")[2]
        self._programs = programs
        self.add_path("--report", "DIR", "directory for the report in HTML, Markdown and JSON")
        self.add_path("--data-dir", "DIR", "directory in which the servers store their data")
        for name in programs:
            self.add_path(f"--{name}", "FILE", PROGRAMS[name])

    def add_path(self, flag: str, kind: str, text: str) -> None:
        """Add an optional path. `kind` is `FILE` or `DIR`."""
        self.add_argument(flag, type=Path, metavar=kind, help=text)

    def add_count(self, flag: str, default: int | None, text: str) -> None:
        """Add a positive integer."""
        text += "" if default is None else f" (default: {default})"
        self.add_argument(flag, type=positive_int, default=default, metavar="N", help=text)

    def programs(self, options: argparse.Namespace) -> dict[str, Path]:
        """Return the executables that were given, by the name of their flag.

        Raises:
            EndpointError: A file is missing or is not executable.
        """
        found = {name: path for name in self._programs if (path := getattr(options, name))}
        for name, path in found.items():
            if not (path.is_file() and os.access(path, os.X_OK)):
                raise EndpointError(f"--{name} {path} does not exist or is not executable")
        return found

    def run(
        self,
        measure: Callable[[argparse.Namespace, Path], Result],
        arguments: Sequence[str] | None = None,
        error_code: int = ExitCode.UNJUDGED,
    ) -> int:
        """Call `measure` with the options and a temporary directory, and report its result."""
        words = sys.argv[1:] if arguments is None else arguments
        exit_code = 0

        def run(options: argparse.Namespace) -> int:
            nonlocal exit_code
            try:
                exit_code = self._report(measure, options, words)
            except (EndpointError, LoadError) as error:
                log("\n".join([*_messages(error), "No report was written."]))
                return error_code
            return ExitCode.PASSED

        self.set_defaults(run=run)
        return run_command(self, words) or exit_code

    def _report(
        self,
        measure: Callable[[argparse.Namespace, Path], Result],
        options: argparse.Namespace,
        words: Sequence[str],
    ) -> int:
        programs, measured_commit = self.programs(options), commit()
        for directory in filter(None, (options.data_dir, options.report)):
            directory.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="rucket-bench-", dir=options.data_dir) as name:
            with OtherProcesses() as others:
                result = measure(options, Path(name).resolve())
            machine = describe_machine(Path(name), programs)
        if commit() != measured_commit:
            measured_commit = measured_commit.removesuffix(DIRTY) + DIRTY
        command = f"{self.prog} {shlex.join(words)}".rstrip()
        date = datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC")
        print_result(result)
        log(f"Commit {measured_commit}. Other programs used {others.cores:.2f} cores.")
        if options.report is not None:
            run = Run(command, date, measured_commit, machine, others.cores)
            write_report(result, run, options.report, self._name)
            log(f"report: {options.report / 'index.html'}")
        return result.exit_code


def log(text: str) -> None:
    """Report progress on standard error."""
    sys.stderr.write(f"{text}\n")


def require_free_space(folder: Path, size_bytes: float, flag: str) -> None:
    """Check the free space before a long run. `flag` is the option that reduces the need.

    Raises:
        EndpointError: There is too little free space.
    """
    free_bytes = shutil.disk_usage(folder).free
    if free_bytes < size_bytes:
        raise EndpointError(
            f"{folder.parent} has {free_bytes // MIB:,} MiB free, but the benchmark needs "
            f"{size_bytes / MIB:,.0f} MiB. Choose another --data-dir or reduce {flag}."
        )


def _messages(error: BaseException | None) -> list[str]:
    """Return the original error, followed by any errors raised during cleanup."""
    if error is None:
        return []
    own = [str(error)] if isinstance(error, EndpointError | LoadError) else []
    return _messages(error.__context__) + own
