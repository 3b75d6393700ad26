"""Compares two runs, and optionally fails if the second run is worse than the first."""

from __future__ import annotations

import json
import math
from typing import TYPE_CHECKING

from loadtests.comparison.changes import (
    ERROR_RATE,
    TOLERANCE_PERCENT,
    Change,
    Trend,
    compare_spreads,
)
from loadtests.comparison.verdict import SUITE, cases_of
from loadtests.outcome import FILE_NAME
from loadtests.spread import MEDIAN, TAIL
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
    Table,
    Text,
)
from rucket_platform.reports.content import Outcome as Result
from rucket_platform.reports.junit import junit_xml
from rucket_platform.reports.page import html

if TYPE_CHECKING:
    from loadtests.outcome import Outcome

_HIGHEST_RATE = "highest rate"
_METHOD = (
    "Each round of the second run is compared with the same round of the first. The probability "
    f"that any interval misses the true change is at most {ERROR_RATE:.0%}."
)


class Comparison:
    """A comparison of two runs.

    Args:
        tolerance: The percentage by which throughput and median latency may get worse. The noisier
            p99 may rise three times as much. If None, the comparison neither passes nor fails.
        allows_skips: Whether the comparison can pass although a figure lacks evidence.
    """

    def __init__(
        self,
        first: Outcome,
        second: Outcome,
        tolerance: float | None = None,
        *,
        allows_skips: bool = False,
    ) -> None:
        self._runs = {"first": first, "second": second}
        self._judgments = {label: judge(run) for label, run in self._runs.items()}
        self._tolerance = tolerance
        self._is_comparable = not self._obstacles()
        self._changes = _changes(
            first, second, TOLERANCE_PERCENT if tolerance is None else tolerance
        )
        self.judgment = self._judge(allows_skips=allows_skips)

    def table(self) -> Table:
        """Return the compared figures."""
        rows = tuple(
            (
                *(c.operation, c.figure, c.first, c.second),
                None if c.percent is None else round(c.percent, 1),
                *(c.interval_text, self._trend(c).value),
            )
            for c in self._changes
        )
        failed = frozenset(n for n, c in enumerate(self._changes) if self._trend(c) is Trend.SLOWER)
        columns = ("operation", "figure", "first", "second", "change %", "interval", "verdict")
        return Table("", columns, rows, failed)

    def files(self) -> dict[str, str | bytes]:
        """Return the files of the report by name."""
        changes = [
            {
                "operation": c.operation,
                "figure": c.figure,
                "first": c.first,
                "second": c.second,
                "percent": c.percent,
                "interval": c.interval if c.interval and math.isfinite(c.interval[1]) else None,
                "verdict": self._trend(c),
            }
            for c in self._changes
        ]
        results = {"verdict": self.judgment.to_plain(), "changes": changes}
        files: dict[str, str | bytes] = {
            "index.html": html(self._report()),
            FILE_NAME: json.dumps(results, indent=2) + "\n",
        }
        if self.judgment.cases:
            files["junit.xml"] = junit_xml(self.judgment.cases)
        return files

    def _trend(self, change: Change) -> Trend:
        return change.trend if self._is_comparable else Trend.UNKNOWN

    def _report(self) -> Report:
        first, second = self._runs.values()
        before, after = _description(first), _description(second)
        rows = tuple((name, before.get(name), after.get(name)) for name in before | after)
        notes = self.judgment.problems + self.judgment.warnings
        return Report(
            title=f"Load: {first.target} and {second.target}",
            verdict=self.judgment.verdict,
            about=Facts(tuple((label, found.summary) for label, found in self._judgments.items())),
            sections=(
                *([Section("Findings", (Items(notes),))] if notes else []),
                Section("By operation", (self.table(), Text(_METHOD), *self._charts())),
                Section("The runs", (Table("", ("", "first", "second"), rows),)),
            ),
        )

    def _charts(self) -> list[Chart]:
        spreads = {label: run.spread().rounds for label, run in self._runs.items()}
        charts = []
        for change in self._changes:
            if change.figure in {TAIL, _HIGHEST_RATE}:
                continue
            series = []
            for label, rounds in spreads.items():
                values = tuple(rounds.get(change.operation, {}).get(change.figure, ()))
                series.append(Series(label, tuple(range(1, len(values) + 1)), values))
            title, unit = ("median", "ms") if change.figure == MEDIAN else ("throughput", "/s")
            title = f"{change.operation}, {title}"
            charts.append(Chart(title, "round", unit, tuple(series), height_px=200))
        return charts

    def _judge(self, *, allows_skips: bool) -> Judgment:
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
        summary = f"The runs are not comparable: {obstacles[0]}." if obstacles else self._summary()
        summary += " The second run failed." if failed else ""
        if self._tolerance is None:
            return Judgment(summary, (), (*incomparable, *warnings, *failed))
        cases = [
            case(SUITE, "the runs are comparable", incomparable, Result.ERROR),
            case(SUITE, "the second run did not fail", failed),
            *([] if obstacles else cases_of(self._changes, allows_skips=allows_skips)),
        ]
        return Judgment(summary, tuple(cases), tuple(warnings))

    def _summary(self) -> str:
        # At a fixed rate, there is no throughput, and the worst median comes first.
        changes = [c for c in self._changes if c.figure != TAIL]
        headline = max(
            changes, key=lambda c: (c.figure != MEDIAN, c.trend is Trend.SLOWER, c.percent or 0)
        )
        sentences = [f"The {headline}."]
        for trend in Trend:
            names = [
                f"{c.operation} {c.figure}".removesuffix(f" {MEDIAN}")
                for c in self._changes
                if c.trend is trend and (c.figure != TAIL or trend is Trend.SLOWER)
            ]
            sentences += [f"{trend.capitalize()}: {', '.join(names)}."] if names else []
        return " ".join(sentences)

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
        if not (found or _peak(first) or first.spread().rounds):
            found.append("no round is complete")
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


def _changes(first: Outcome, second: Outcome, tolerance: float) -> list[Change]:
    # Searches end at different loads, so only their results can be compared.
    if before := _peak(first):
        after = _peak(second)
        percent = 100 * (after - before) / before
        return [Change(TOTAL, _HIGHEST_RATE, before, after, percent, None, tolerance)]
    return compare_spreads(first.spread(), second.spread(), tolerance)


def _peak(outcome: Outcome) -> float:
    if outcome.search:
        return outcome.search.best_rate
    return max((step.throughput for step in outcome.steps), default=0)
