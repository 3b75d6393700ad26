"""Runs the load that a baseline describes, and compares its rounds with the recorded rounds."""

from __future__ import annotations

import dataclasses
import math
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace

from conformance.gate import noise
from loadtests.comparison.changes import TOLERANCE_PERCENT, Trend, compare_spreads
from loadtests.comparison.verdict import cases_of
from loadtests.errors import LoadTestError
from loadtests.outcome import FILE_NAME, read_outcome
from loadtests.spread import Spread
from loadtests.verdict import generator_bottleneck, judge
from rucket_platform.child_process import child_process
from rucket_platform.reports.content import Outcome as CaseOutcome
from rucket_platform.verify.results import Area, Evidence, Result, Status

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from conformance.gate.baseline import Load
    from loadtests.comparison.changes import Change
    from loadtests.outcome import Outcome
    from rucket_platform.tools.progress import Progress

_PAGE = "load.html"
_PROBLEMS_SHOWN = 5
_STATUSES = {
    CaseOutcome.PASSED: Status.PASSED,
    CaseOutcome.FAILED: Status.FAILED,
    CaseOutcome.ERROR: Status.UNCHECKED,
    CaseOutcome.SKIPPED: Status.NOT_APPLICABLE,
}


@dataclasses.dataclass(frozen=True, slots=True)
class LoadRun:
    """A finished load, and the page of its own report."""

    outcome: Outcome
    page: bytes


def workload_source(load: Load, directory: Path) -> str:
    """Return the load's profile, or the path of its file, which is relative to `directory`."""
    file = (directory / load.workload).absolute()
    return str(file) if file.is_file() else load.workload


def run_load(load: Load, directory: Path, store: Sequence[str], progress: Progress) -> LoadRun:
    """Run the load in a child process, because the harness patches its process with gevent.

    Args:
        directory: The directory of the baseline.
        store: The options of `load run` that select the store.

    Raises:
        LoadTestError: The harness has written no results.
    """
    values = {"rate": load.rate, "concurrency": load.concurrency, "duration-s": load.duration_s}
    arguments = [f"--{name}={value}" for name, value in values.items() if value is not None]
    with (
        tempfile.TemporaryDirectory(prefix="rucket-gate-") as folder,
        progress.step("measuring the load", typical_duration=f"over {load.duration_s} s"),
    ):
        report, log = Path(folder, "report"), Path(folder, "log")
        command = [sys.executable, "-P", "-m", "rucket_platform.ctl", "load", "run", *store]
        command += [*arguments, f"--report={report}", "--"]
        with (
            log.open("wb") as output,
            child_process(
                [*command, workload_source(load, directory)],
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
    """Return the expectations for a run that has passed its own checks.

    Raises:
        LoadTestError: The run cannot serve as a baseline.
    """
    spread = run.outcome.spread()
    if problem := _obstacle(run.outcome, spread):
        raise LoadTestError(problem)
    noises = noise.percent_by_figure(spread)
    if (rare := [name for name in noises if math.isinf(noises[name])]) and not load.allow_skips:
        raise LoadTestError(
            f"too few rounds have measured {', '.join(rare)}, so no later run could pass. Raise "
            "--duration-s or --rate, or pass --allow-skips."
        )
    rounds = {
        operation: {
            figure: [math.nan if one is None else one for one in values]
            for figure, values in figures.items()
        }
        for operation, figures in spread.rounds.items()
    }
    return replace(
        load,
        noise_percent=max([TOLERANCE_PERCENT, *filter(math.isfinite, noises.values())]),
        generator_ms=noise.generator_ms(run.outcome),
        settings=spread.settings,
        rounds=rounds,
    )


def tolerance_result(load: Load) -> Result:
    """Return what a recorded load can detect. A noisy recording gets a warning."""
    text = f"A median or the throughput may get {load.tolerance:g}% worse."
    status = Status.PASSED
    if load.noise_percent > (load.tolerance_percent or TOLERANCE_PERCENT):
        status = Status.WARNING
        if load.tolerance < load.noise_percent:
            text += (
                f" The recording was too noisy to meet less than {load.noise_percent:g}% reliably."
            )
        else:
            text += " The recording was too noisy for a smaller tolerance."
        text += " Record a longer load, or use a quieter machine."
    return Result(Area.LOAD, "", "Tolerance", Evidence(text, status))


def measured_and_judged(load: Load, measure: Callable[[], LoadRun]) -> list[Result]:
    """Measure and judge a load. Figures that do not pass are measured a second time.

    The rounds of one run cannot reveal a disturbance that lasts as long as the run. A load with
    errors or wrong data is never repeated.
    """
    results = judged(load, run := measure())
    doubts = [one.name for one in results if one.status in {Status.FAILED, Status.UNCHECKED}]
    if not doubts or own_result(run).status is not Status.PASSED:
        return results
    if _mismatch(run.outcome.spread(), _spread_of(load)):
        return results
    text = f"The load was measured again, because these did not pass: {', '.join(doubts)}."
    return [
        *judged(load, measure()),
        Result(Area.LOAD, "", "First measurement", Evidence(text, Status.WARNING)),
    ]


def judged(load: Load, run: LoadRun) -> list[Result]:
    """Return the load's own verdict, and a result for each figure."""
    baseline, spread, own = _spread_of(load), run.outcome.spread(), own_result(run)
    if problem := _obstacle(run.outcome, baseline):
        evidence = Evidence(f"The figures cannot be compared: {problem}.", Status.UNCHECKED)
        return [own, Result(Area.LOAD, "", "Comparison with the baseline", evidence)]
    changes = compare_spreads(baseline, spread, load.tolerance)
    remainders = changes
    if disturbance := noise.disturbance(run.outcome, load.generator_ms):
        adjusted = noise.on_disturbed_machine(baseline, changes)
        remainders = compare_spreads(adjusted, spread, load.tolerance)
    results = [own]
    for change, remainder in zip(changes, remainders, strict=True):
        doubt = ""
        if change.trend is Trend.SLOWER and remainder.trend is not Trend.SLOWER:
            doubt = f"This machine may be the cause, because {disturbance}. Use a quieter machine."
        results.append(_result(change, doubt, allows_skips=load.allow_skips))
    return results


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


def _spread_of(load: Load) -> Spread:
    rounds: dict[str, dict[str, list[float | None]]] = {
        operation: {
            figure: [None if math.isnan(one) else one for one in values]
            for figure, values in figures.items()
        }
        for operation, figures in load.rounds.items()
    }
    return Spread(load.settings, rounds)


def _obstacle(outcome: Outcome, baseline: Spread) -> str:
    """Return why a difference from the baseline would say nothing about the store."""
    return _mismatch(outcome.spread(), baseline) or generator_bottleneck(outcome)


def _mismatch(spread: Spread, baseline: Spread) -> str:
    if not spread.rounds:
        return "no round of the load is complete. Raise its duration"
    if not baseline.rounds:
        return "the baseline has no rounds. Record it again"
    for name in baseline.settings | spread.settings:
        if (before := baseline.settings.get(name)) != (after := spread.settings.get(name)):
            return f"{name} is {after}, but was {before} in the baseline. Record it again"
    return ""


def _result(change: Change, doubt: str, *, allows_skips: bool) -> Result:
    """Judge a figure. `doubt` says why its slowdown may not be the store's."""
    # A slowdown that the machine may have caused is judged like a figure without evidence.
    judged_change = dataclasses.replace(change, interval=(-math.inf, math.inf)) if doubt else change
    (case,) = cases_of([judged_change], allows_skips=allows_skips)
    status = _STATUSES[case.outcome]
    text = f"{change.trend.capitalize()}: {change}."
    if status is Status.FAILED:
        text += f" Rule: {case.name} than in the baseline."
    elif status is not Status.PASSED:
        text = f"{Trend.UNKNOWN.capitalize()}: {change}. " + (
            doubt
            or f"A loss above {change.tolerance:g}% is possible. Record a longer load, or raise "
            "`tolerance_percent`."
        )
    return Result(Area.LOAD, "", f"{change.operation} {change.figure}", Evidence(text, status))
