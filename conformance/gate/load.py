"""Runs the load that a baseline describes, and compares its rounds with the recorded rounds."""

from __future__ import annotations

import math
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace

from loadtests.comparison.changes import Trend, compare_spreads
from loadtests.comparison.verdict import cases_of
from loadtests.errors import LoadTestError
from loadtests.outcome import FILE_NAME, read_outcome
from loadtests.spread import Spread
from loadtests.verdict import generator_bottleneck, judge
from rucket_platform.child_process import child_process
from rucket_platform.reports.content import Outcome as CaseOutcome
from rucket_platform.verify.results import Area, Evidence, Result, Status

if TYPE_CHECKING:
    from collections.abc import Sequence

    from conformance.gate.baseline import Load
    from loadtests.comparison.changes import Change
    from loadtests.outcome import Outcome
    from rucket_platform.reports.content import Case
    from rucket_platform.tools.progress import Progress

_PAGE = "load.html"
_PROBLEMS_SHOWN = 5
_STATUSES = {
    CaseOutcome.PASSED: Status.PASSED,
    CaseOutcome.FAILED: Status.FAILED,
    CaseOutcome.ERROR: Status.UNCHECKED,
    CaseOutcome.SKIPPED: Status.NOT_APPLICABLE,
}


@dataclass(frozen=True, slots=True)
class LoadRun:
    """A finished load, and the page of its own report."""

    outcome: Outcome
    page: bytes


def run_load(load: Load, directory: Path, store: Sequence[str], progress: Progress) -> LoadRun:
    """Run the load in a child process, because the harness patches its process with gevent.

    Args:
        directory: The directory of the baseline.
        store: The options of `load run` that select the store.

    Raises:
        LoadTestError: The harness has written no results.
    """
    file = (directory / load.workload).absolute()
    values = {"rate": load.rate, "concurrency": load.concurrency, "duration-s": load.duration_s}
    arguments = [f"--{name}={value}" for name, value in values.items() if value is not None]
    with (
        tempfile.TemporaryDirectory(prefix="rucket-gate-") as folder,
        progress.step("measuring the load", typical_duration=f"{load.duration_s + 10} s"),
    ):
        report, log = Path(folder, "report"), Path(folder, "log")
        command = [sys.executable, "-P", "-m", "rucket_platform.ctl", "load", "run", *store]
        command += [*arguments, f"--report={report}", "--"]
        with (
            log.open("wb") as output,
            child_process(
                [*command, str(file) if file.is_file() else load.workload],
                subprocess.Popen.terminate,  # The harness then deletes its data.
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
            ) as process,
        ):
            process.wait()
        if not (report / FILE_NAME).exists():
            text = log.read_text("utf-8", "replace").strip()
            raise LoadTestError(text.rpartition("error: ")[2] or "the harness gave no reason")
        return LoadRun(read_outcome(report), (report / "index.html").read_bytes())


def recorded(load: Load, run: LoadRun) -> Load:
    """Return the expectations for a run.

    Raises:
        LoadTestError: The run cannot serve as a baseline.
    """
    spread = run.outcome.spread()
    if (own := own_result(run)).status is not Status.PASSED:
        raise LoadTestError(own.evidence.text)
    if problem := _obstacle(run.outcome, spread):
        raise LoadTestError(problem)
    rounds = {
        operation: {
            figure: [math.nan if one is None else one for one in values]
            for figure, values in figures.items()
        }
        for operation, figures in spread.rounds.items()
    }
    return replace(load, settings=spread.settings, rounds=rounds)


def judged(load: Load, run: LoadRun) -> list[Result]:
    """Return the load's own verdict, and a result for each figure."""
    rounds: dict[str, dict[str, list[float | None]]] = {
        operation: {
            figure: [None if math.isnan(one) else one for one in values]
            for figure, values in figures.items()
        }
        for operation, figures in load.rounds.items()
    }
    baseline, own = Spread(load.settings, rounds), own_result(run)
    if problem := _obstacle(run.outcome, baseline):
        evidence = Evidence(f"The figures cannot be compared: {problem}.", Status.UNCHECKED)
        return [own, Result(Area.LOAD, "", "Comparison with the baseline", evidence)]
    changes = compare_spreads(baseline, run.outcome.spread(), load.tolerance_percent)
    return [own, *map(_result, changes, cases_of(changes), strict=True)]


def own_result(run: LoadRun) -> Result:
    """Return the verdict of the load itself, which covers errors, stalls and wrong data."""
    judgment = judge(run.outcome)
    status = (Status.PASSED, Status.FAILED, Status.UNCHECKED)[judgment.exit_code]
    rules = [case.name for case in judgment.cases if case.outcome is CaseOutcome.FAILED]
    text = judgment.summary
    if status is not Status.PASSED:
        text += f" Rule: {'; '.join(rules)}." if rules else ""
        text += f" Evidence: {'; '.join(judgment.problems[:_PROBLEMS_SHOWN])}."
    evidence = Evidence(text, status, files={_PAGE: run.page})
    return Result(Area.LOAD, "", "Measured load", evidence, run.outcome.duration_s)


def _obstacle(outcome: Outcome, baseline: Spread) -> str:
    """Return why a difference from the baseline would say nothing about the store."""
    spread = outcome.spread()
    if not spread.rounds:
        return "no round of the load is complete. Raise its duration"
    if not baseline.rounds:
        return "the baseline has no rounds. Record it again"
    for name in baseline.settings | spread.settings:
        if (before := baseline.settings.get(name)) != (after := spread.settings.get(name)):
            return f"{name} is {after}, but was {before} in the baseline. Record it again"
    return generator_bottleneck(outcome)


def _result(change: Change, case: Case) -> Result:
    status = _STATUSES[case.outcome]
    text = f"{change.trend.capitalize()}: {change}."
    if status is Status.FAILED:
        text += f" Rule: {case.name} than in the baseline."
    elif status is not Status.PASSED:
        text = f"{Trend.UNKNOWN.capitalize()}: {change}. A loss above {change.tolerance:g}% is "
        text += "possible. Record a longer load, or raise `tolerance_percent`."
    return Result(Area.LOAD, "", f"{change.operation} {change.figure}", Evidence(text, status))
