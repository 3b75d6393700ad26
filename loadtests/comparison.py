"""Compares two runs, and optionally fails if the second run is worse than the first."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from loadtests.outcome import FIGURES
from loadtests.thresholds import TOTAL
from loadtests.verdict import Judgment, case, generator_bottleneck, judge
from rucket_platform.command_line import ExitCode
from rucket_platform.reports.content import (
    Chart,
    Facts,
    Items,
    Report,
    Section,
    Series,
    SeriesStyle,
    Table,
)
from rucket_platform.reports.content import Outcome as Result
from rucket_platform.reports.page import format_cell

if TYPE_CHECKING:
    from loadtests.outcome import Outcome

_SUITE = "load compare"
_REQUESTS_MIN = {"throughput": 100, "p50_ms": 100, "p99_ms": 1000}
"""The compared figures, and the number of requests below which each figure is mostly noise."""
_HIGHEST_RATE = "highest rate"
_TAIL_FACTOR = 3


@dataclass(frozen=True, slots=True)
class _Change:
    operation: str
    figure: str
    first: float
    second: float
    is_reliable: bool = True

    @property
    def percent(self) -> float:
        return 100 * (self.second - self.first) / self.first

    def is_regression(self, tolerance: float | None) -> bool:
        if tolerance is None or not self.is_reliable:
            return False
        loss = self.percent if self.figure.endswith("_ms") else -self.percent
        return loss > tolerance * (_TAIL_FACTOR if self.figure == "p99_ms" else 1)

    def __str__(self) -> str:
        return (
            f"{self.operation} {self.figure} changed by {self.percent:+.0f}%, from "
            f"{format_cell(self.first)} to {format_cell(self.second)}"
        )


class Comparison:
    """A comparison of two runs.

    Args:
        tolerance: The percentage by which throughput and median latency may get worse. The noisier
            p99 may rise three times as much. If None, the comparison neither passes nor fails.
    """

    def __init__(self, first: Outcome, second: Outcome, tolerance: float | None = None) -> None:
        self._runs = {"first": first, "second": second}
        self._judgments = {label: judge(run) for label, run in self._runs.items()}
        self._tolerance = tolerance
        self._changes = _changes(first, second)
        self.judgment = self._judge()

    def table(self) -> Table:
        """Return the compared figures."""
        rows = tuple(
            (c.operation, c.figure, c.first, c.second, round(c.percent, 1), c.is_reliable)
            for c in self._changes
        )
        failed = frozenset(
            number
            for number, change in enumerate(self._changes)
            if change.is_regression(self._tolerance) and not self._obstacles()
        )
        columns = ("operation", "figure", "first", "second", "change %", "enough requests")
        return Table("", columns, rows, failed)

    def report(self) -> Report:
        """Return the contents of the HTML page."""
        first, second = self._runs.values()
        before, after = _description(first), _description(second)
        rows = tuple((name, before.get(name), after.get(name)) for name in before | after)
        figures = [figure for figure in FIGURES if any(c.figure == figure for c in self._changes)]
        notes = self.judgment.problems + self.judgment.warnings
        return Report(
            title=f"Load: {first.target} and {second.target}",
            verdict=self.judgment.verdict,
            about=Facts(tuple((label, found.summary) for label, found in self._judgments.items())),
            sections=(
                *([Section("Findings", (Items(notes),))] if notes else []),
                Section("The runs", (Table("", ("", "first", "second"), rows),)),
                Section("By operation", (self.table(), *map(self._chart, figures))),
            ),
        )

    def _chart(self, figure: str) -> Chart:
        changes = [change for change in self._changes if change.figure == figure]
        names = tuple(change.operation for change in changes)
        series = (
            Series("first", names, tuple(change.first for change in changes), SeriesStyle.BARS),
            Series("second", names, tuple(change.second for change in changes), SeriesStyle.BARS),
        )
        return Chart(figure.removesuffix("_ms"), "", FIGURES[figure], series, height_px=260)

    def _judge(self) -> Judgment:
        first, second = self._runs.values()
        obstacles = self._obstacles()
        incomparable = [f"not comparable: {obstacle}" for obstacle in obstacles]
        warnings = []
        if first.machine != second.machine:
            warnings.append(f"the client machines differ: {first.machine} and {second.machine}")
        failures = {
            label: [f"the {label} run failed: {found.problems[0]}"]
            for label, found in self._judgments.items()
            if found.exit_code == ExitCode.FAILED
        }
        warnings += failures.get("first", [])
        failed = failures.get("second", [])
        if obstacles:
            summary = f"The runs are not comparable: {obstacles[0]}."
        else:
            summary = f"The {next(c for c in self._changes if c.operation == TOTAL)}."
        summary += " The second run failed." if failed else ""
        if self._tolerance is None:
            return Judgment(summary, (), (*incomparable, *warnings, *failed))
        cases = [
            case(_SUITE, "the runs are comparable", incomparable, Result.ERROR),
            case(_SUITE, "the second run did not fail", failed),
        ]
        if not obstacles:
            found = [f"regression: {c}" for c in self._changes if c.is_regression(self._tolerance)]
            cases.append(case(_SUITE, f"no regression above {self._tolerance:g}%", found))
            summary += f" Regressions: {len(found) or 'none'}."
        return Judgment(summary, tuple(cases), tuple(warnings))

    def _obstacles(self) -> list[str]:
        """Return the reasons why a difference between the runs says nothing about the server."""
        first, second = self._runs.values()
        if bool(first.settings) != bool(second.settings):
            return ["one run used the load generator of an earlier release"]
        before, after = _load_settings(first), _load_settings(second)
        found = [
            f"they differ in {name}, with {before.get(name, 'none')} in the first run and "
            f"{after.get(name, 'none')} in the second"
            for name in before | after
            if before.get(name) != after.get(name)
        ]
        for label, run in self._runs.items():
            if self._judgments[label].exit_code == ExitCode.UNJUDGED:
                found.append(f"the {label} run is incomplete")
            if generator_bottleneck(run):
                found.append(f"the load generator was the bottleneck of the {label} run")
        if not any(change.is_reliable for change in self._changes):
            found.append("too few requests succeeded")
        return found


def _load_settings(outcome: Outcome) -> dict[str, str]:
    # Earlier releases recorded no settings.
    return outcome.settings or {
        "profile": outcome.profile,
        "shape": outcome.shape,
        "concurrency": str(max((count for _, count in outcome.users), default=0)),
        "workers": str(outcome.worker_count),
    }


def _description(outcome: Outcome) -> dict[str, str]:
    return {"server": outcome.product, "started": outcome.started, **_load_settings(outcome)}


def _changes(first: Outcome, second: Outcome) -> list[_Change]:
    # Searches end at different loads, so only their results can be compared.
    if peak := _peak(first):
        return [_Change(TOTAL, _HIGHEST_RATE, peak, _peak(second))]
    before, after = first.figures(), second.figures()
    return [
        _Change(
            name,
            figure,
            figures[figure],
            after[name][figure],
            figures["throughput"] * first.measured_s >= requests_min,
        )
        for name, figures in before.items()
        for figure, requests_min in _REQUESTS_MIN.items()
        if name in after and figures[figure] and after[name][figure] is not None
    ]


def _peak(outcome: Outcome) -> float:
    if outcome.search:
        return outcome.search.best_rate
    return max((step.throughput for step in outcome.steps), default=0)
