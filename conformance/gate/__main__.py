"""Run checks, conformance tests and a load against a store, and judge them by one baseline file."""

from __future__ import annotations

import argparse
import os
import sys
import time
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec import structs
from rich.console import Console

from conformance.configuration import account_sets
from conformance.gate import checks, load, s3_tests
from conformance.gate.baseline import Baseline, Load, Tests, read_baseline, to_toml
from conformance.measurement import SELECTIONS_HELP
from conformance.selection import Selection
from loadtests.workload_file import load_workload
from rucket_platform.command_line import ExitCode, number, positive_int, run_command
from rucket_platform.errors import PlatformError, TargetError
from rucket_platform.invocation import harness_command
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.targets.users_file import read_users_file
from rucket_platform.tools.progress import Progress
from rucket_platform.verify.options import add_options, check_options, options_of, read_subject
from rucket_platform.verify.plan import Verification
from rucket_platform.verify.report import Run, report_files, summary_lines
from rucket_platform.verify.results import Area, Evidence, Result, Status, exit_code

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_STORE_OPTIONS = "endpoint stack aws_profile s3_region ca_bundle addressing_style product".split()


def main(arguments: Sequence[str] | None = None) -> int:
    """Return 0 if the store passed, 1 if it failed, or 2 if something could not be judged."""
    return run_command(_parser(), arguments)


class _Gate:
    """One run of all parts.

    Attributes:
        baseline: The expectations. A recording replaces those of each part before it judges them.
        is_complete: Whether every part has run to its end.
    """

    def __init__(self, given: argparse.Namespace, baseline: Baseline, *, records: bool) -> None:
        _check_options(given, baseline)
        check_folder(given.report, [given.baseline, given.users])
        self.baseline, self.is_complete = baseline, True
        self._given, self._records = given, records
        self._progress = progress = Progress(Console(stderr=True))
        requirements_of = checks.recording_requirements if records else checks.requirements_of
        self._subject = read_subject(given, progress)
        options = options_of(given, requirements_of(baseline.checks))
        self._verification = Verification(self._subject, options, progress)
        self._suite = None
        if baseline.conformance is not None:
            store = _arguments(given, *_STORE_OPTIONS, "users")
            self._suite = s3_tests.SuiteRun(baseline.conformance, given.suite, store, progress)

    @property
    def is_interrupted(self) -> bool:
        return self._verification.is_interrupted

    def run(self) -> Run:
        started_s, started = time.monotonic(), datetime.now(UTC)
        results = list(self._verification.run(started_s))
        if self._records:
            self._update(checks=checks.recorded(self.baseline.checks, results))
        if self._suite is not None:
            results += self._part(Area.CONFORMANCE, "s3-tests", self._run_tests, results)
        if self.baseline.load is not None:
            results += self._part(Area.LOAD, "Measured load", self._run_load, results)
        unselected = list(dict.fromkeys(check.name for check in self._verification.unselected))
        unselected += self.baseline.conformance.skip if self.baseline.conformance else ()
        duration_s, name = time.monotonic() - started_s, str(self._given.baseline)
        return Run(self._subject, started, duration_s, results, unselected, name)

    def report(self, run: Run) -> None:
        # Print the result first, in case writing the report fails.
        print(*summary_lines(run), sep="\n", flush=True)
        write_folder(self._given.report, report_files(run))
        self._progress.log(f"report: {self._given.report / 'index.html'}")

    def _part(
        self, area: Area, name: str, run: Callable[[], list[Result]], earlier: Sequence[Result]
    ) -> list[Result]:
        """Return the results of a part, or one result that says why the part has none."""
        if self.is_interrupted:
            reason = "The run was interrupted."
        elif self._given.fail_fast and exit_code(earlier) is ExitCode.FAILED:
            reason = "The run ended at the first failure."
        elif not all(region.responding for region in self._subject.regions):
            reason = "There is no access to the store."
        else:
            try:
                return run()
            except PlatformError as error:
                reason = f"There is no result: {error}"
            except KeyboardInterrupt:
                self._verification.is_interrupted, reason = True, "The run was interrupted."
        self.is_complete = False
        return [Result(area, "", name, Evidence(reason, Status.UNCHECKED))]

    def _run_tests(self) -> list[Result]:
        tests = self.baseline.conformance
        assert self._suite is not None
        assert tests is not None
        run = self._suite.run()
        if self._records:
            self._update(conformance=(tests := s3_tests.recorded(tests, run)))
        return s3_tests.judged(tests, run)

    def _run_load(self) -> list[Result]:
        given, planned = self._given, self.baseline.load
        assert planned is not None
        store = _arguments(given, *_STORE_OPTIONS, "bucket", "prefix")
        measure = partial(load.run_load, planned, given.baseline.parent, store, self._progress)
        if not self._records:
            return [*load.measured_and_judged(planned, measure), load.tolerance_result(planned)]
        if (own := load.own_result(run := measure())).status is not Status.PASSED:
            return [own]
        self._update(load=(recorded := load.recorded(planned, run)))
        return [own, load.tolerance_result(recorded)]

    def _update(self, **parts: object) -> None:
        self.baseline = structs.replace(self.baseline, **parts)


def _run(given: argparse.Namespace) -> int:
    gate = _Gate(given, read_baseline(given.baseline), records=False)
    gate.report(run := gate.run())
    return ExitCode.INTERRUPTED if gate.is_interrupted else exit_code(run.results)


def _record(given: argparse.Namespace) -> int:
    path: Path = given.baseline
    if not os.access(path.parent, os.W_OK):
        raise TargetError(f"cannot write {path}. Create its directory, or choose another file.")
    earlier = read_baseline(path) if path.exists() else Baseline(format=1)
    gate = _Gate(given, _with_selection(earlier, given), records=True)
    gate.report(run := gate.run())
    if gate.is_interrupted:
        return ExitCode.INTERRUPTED
    code = exit_code(run.results)
    # A check without a result would lose its expectations, and could then get worse unnoticed.
    if code is not ExitCode.PASSED or not gate.is_complete:
        print(
            f"{path} was not written. Fix the problems above, or omit each check with --skip NAME "
            "and each test with --skip-test ID."
        )
        return code
    staging = path.with_name(f".{path.name}.{os.getpid()}")
    staging.write_text(to_toml(structs.replace(gate.baseline, product=run.product)), "utf-8")
    staging.replace(path)
    print(f"Wrote {path}. Review what it accepts, and commit it.")
    return code


def _with_selection(baseline: Baseline, given: argparse.Namespace) -> Baseline:
    """Return the baseline with the selection of the options, which takes precedence."""

    def chosen(*names: str) -> dict[str, Any]:
        values = {name: getattr(given, name) for name in names}
        return {name: value for name, value in values.items() if value is not None}

    names = {name: tuple(value) for name, value in chosen("only", "skip").items()}
    tests, planned = baseline.conformance, baseline.load
    if given.select:
        tests = tests or Tests()
    if tests and given.users:
        tests = structs.replace(tests, single_account=False)
    if selection := chosen("select", "match", "every"):
        if tests is None:
            raise TargetError("--match and --every need --conformance")
        tests = structs.replace(tests, **selection)
    if given.skip_test:
        if tests is None:
            raise TargetError("--skip-test needs --conformance")
        tests = structs.replace(tests, skip=tuple(given.skip_test))
    if given.workload:
        is_file, directory = Path(given.workload).is_file(), given.baseline.parent
        workload = os.path.relpath(given.workload, directory) if is_file else given.workload
        planned = structs.replace(planned or Load(workload=workload), workload=workload)
    if settings := chosen("rate", "concurrency", "duration_s", "tolerance_percent", "allow_skips"):
        if planned is None:
            raise TargetError(f"--{next(iter(settings)).replace('_', '-')} needs --load")
        planned = structs.replace(planned, **settings)
    selected = structs.replace(baseline.checks, **names)
    return structs.replace(baseline, checks=selected, conformance=tests, load=planned)


def _check_options(given: argparse.Namespace, baseline: Baseline) -> None:
    # Without a store, the parts would fall back to a default stack or a temporary server.
    if given.endpoint is None and given.stack is None:
        raise TargetError("select the store with --endpoint or --stack")
    check_options(given)
    if baseline.conformance is None and (given.users or given.suite):
        raise TargetError(
            "--users and --suite are for s3-tests, which the baseline does not select"
        )
    if baseline.conformance is not None and (given.bucket or given.max_rate):
        raise TargetError("s3-tests obeys neither --bucket nor --max-rate. Remove [conformance].")
    if baseline.conformance is not None:
        _check_accounts(given, baseline.conformance)
    if planned := baseline.load:
        load_workload(load.workload_source(planned, given.baseline.parent), {})
    if planned and given.max_rate and (planned.rate is None or planned.rate > given.max_rate):
        raise TargetError("with --max-rate, the baseline's load needs a `rate` that is not higher")


def _check_accounts(given: argparse.Namespace, tests: Tests) -> None:
    if given.users is None:
        if given.endpoint and not tests.single_account:
            raise TargetError("the baseline's tests need six accounts. Pass them with --users.")
    elif given.stack:
        raise TargetError("--users needs --endpoint, because a stack declares its users")
    elif tests.single_account:
        raise TargetError("the baseline uses only one account. Record it again with --users.")
    else:
        account_sets(read_users_file(given.users))


def _arguments(given: argparse.Namespace, *names: str) -> list[str]:
    values = {name.replace("_", "-"): getattr(given, name) for name in names}
    return [f"--{name}={value}" for name, value in values.items() if value]


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog=harness_command("gate", "conformance.gate"),
        description=__doc__,
        epilog="The exit code is 0 on success, 1 on a failure, and 2 if something was not judged.",
    )
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    run = commands.add_parser("run", help="judge a store by a baseline file")
    record = commands.add_parser("record", help="measure a store, and write the baseline file")
    for command, function in ((run, _run), (record, _record)):
        command.set_defaults(run=function)
        command.add_argument("baseline", metavar="FILE", type=Path, help="the baseline file")
        add_options(command, Path("dist/gate"))
        add = command.add_argument_group("s3-tests").add_argument
        add("--suite", metavar="PATH|GIT_URL", help="ceph/s3-tests (default: the cached checkout)")
        add("--users", metavar="FILE", type=Path, help="TOML file with the suite's six accounts")
    add = record.add_argument_group(
        "selection", "these options are saved in the file, and replace its earlier selection"
    ).add_argument
    add("--only", metavar="NAME", action="append", help="run only this check or area")
    add("--skip", metavar="NAME", action="append", help="omit this check or area")
    add(
        "--conformance",
        dest="select",
        type=Selection,
        choices=list(Selection),
        help=f"also run s3-tests. {SELECTIONS_HELP}",
    )
    add("--match", metavar="TEXT", help="run only the tests whose ID contains TEXT")
    add("--every", metavar="N", type=positive_int, help="run only every Nth test")
    add("--skip-test", metavar="ID", action="append", help="omit this test")
    add("--load", dest="workload", metavar="PROFILE|FILE", help="also measure this workload")
    add("--rate", metavar="N", type=number(0.1, 10_000_000), help="requests per second of the load")
    add("--concurrency", metavar="N", type=positive_int, help="number of users of the load")
    add(
        "--duration-s",
        metavar="N",
        type=positive_int,
        help="duration of the timed load (default: 60)",
    )
    add(
        "--tolerance-percent",
        metavar="N",
        type=number(0, 10_000),
        help="how much worse a median or the throughput may get (default: 10, or more after a "
        "noisy recording)",
    )
    add(
        "--allow-skips",
        action=argparse.BooleanOptionalAction,
        help="let a load pass although a slowdown could not be ruled out",
    )
    return parser


if __name__ == "__main__":
    sys.exit(main())
