"""Renders the chaos report, with a timeline of faults, latency and errors for each scenario."""

from __future__ import annotations

import json
from collections import Counter
from typing import TYPE_CHECKING

from rucket_platform.histories.availability import percentile
from rucket_platform.reports.content import (
    Band,
    Case,
    Chart,
    Drawing,
    Facts,
    Log,
    Outcome,
    Report,
    Section,
    Series,
    Table,
    Text,
    Verdict,
)
from rucket_platform.reports.junit import junit_xml
from rucket_platform.reports.page import html

if TYPE_CHECKING:
    from collections.abc import Sequence

    from chaos.execution import RunResult
    from chaos.scenario import Event, Scenario
    from rucket_platform.histories.availability import Attempt
    from rucket_platform.reports.content import Block, Cell

_FORMAT_VERSION = 1
_POINTS_MAX = 3000
_OVERVIEW = ("availability", "recovery", "a lost region")
"""The guarantees shown in the overview table. Each scenario's section shows the full list."""
_MS_PER_S = 1000
_REPAIR_SHOWN_S = 1.0


def report_files(
    target: str,
    started: str,
    duration_s: float,
    evaluated: Sequence[RunResult],
    more: Sequence[Section] = (),
) -> dict[str, str | bytes]:
    """Return the report's files by name. Any additional sections appear at the top of the page."""
    return {
        "index.html": html(_report(target, started, duration_s, evaluated, more)),
        "results.json": _json(target, started, evaluated),
        "junit.xml": junit_xml(case for one in evaluated for case in _cases(one)),
        **{
            f"{one.scenario.name} {member}.log".replace(" ", "-"): log
            for one in evaluated
            for member, log in one.logs.items()
        },
    }


def summary(evaluated: Sequence[RunResult]) -> str:
    """Summarize the results in a sentence."""
    run = [one for one in evaluated if not one.skipped]
    failed = [one.scenario.name for one in run if not one.passed]
    skipped = len(evaluated) - len(run)
    text = f"{len(run) - len(failed)} of {len(run)} scenarios passed"
    if failed:
        text += f"; failed: {', '.join(failed)}"
    if skipped:
        text += f", and {skipped} could not be run here"
    return text + "."


def plan_lines(scenario: Scenario) -> list[str]:
    """Return a line for each planned fault, with its time span and target."""
    return [
        f"{planned.start_s:5.1f} to {planned.end_s:4.1f} s  {planned.fault.name}"
        for planned in scenario.faults
    ]


def _report(
    target: str,
    started: str,
    duration_s: float,
    evaluated: Sequence[RunResult],
    more: Sequence[Section],
) -> Report:
    return Report(
        title=f"Chaos: {target}",
        verdict=Verdict(
            passed=any(one.passed for one in evaluated)
            and all(one.passed for one in evaluated if not one.skipped),
            sentence=summary(evaluated),
        ),
        about=Facts((("started", started), ("took", f"{duration_s:.0f} s"))),
        sections=(
            *more,
            _overview(evaluated),
            *(_section(one) for one in evaluated if not one.skipped),
        ),
    )


def _overview(evaluated: Sequence[RunResult]) -> Section:
    run = [one for one in evaluated if not one.skipped]
    rows = []
    for one in run:
        seen = {verdict.promise: verdict.seen for verdict in one.verdicts}
        broken = ", ".join(verdict.promise for verdict in one.verdicts if not verdict.kept)
        figures = (seen.get(promise) for promise in _OVERVIEW)
        rows.append((one.scenario.name, "no" if broken else "yes", *figures, broken or None))
    failed = frozenset(number for number, one in enumerate(run) if not one.passed)
    columns = ("scenario", "passed", *_OVERVIEW, "failed checks")
    blocks = [Table("", columns, tuple(rows), failed)] if run else []
    skipped = tuple((one.scenario.name, one.skipped) for one in evaluated if one.skipped)
    if skipped:
        blocks.append(Table("Not run", ("scenario", "reason"), skipped))
    return Section("Scenarios", tuple(blocks))


def _section(one: RunResult) -> Section:
    scenario = one.scenario
    blocks: list[Block] = [
        Text(scenario.about),
        _latency_chart(one),
        _rate_chart(one),
        Table(
            "",
            ("check", "passed", "observed", "violations"),
            tuple(
                (verdict.promise, verdict.kept, verdict.seen, "; ".join(verdict.problems))
                for verdict in one.verdicts
            ),
            frozenset(number for number, verdict in enumerate(one.verdicts) if not verdict.kept),
        ),
        *(
            Log(
                f"{verdict.promise}: client operations and their results",
                "\n".join(verdict.evidence),
            )
            for verdict in one.verdicts
            if verdict.evidence
        ),
        _operations_table(one.attempts),
        *([_plan_table(one)] if scenario.draw is not None else []),
    ]
    errors = Counter(attempt.error for attempt in one.attempts if attempt.error)
    if errors:
        blocks.append(Table("Errors", ("error", "count"), tuple(errors.most_common())))
    blocks.append(
        Facts(
            (
                ("seed", str(one.seed)),
                ("load", f"{scenario.duration_s:g} s"),
                ("runnable processes per core", f"{one.busy_share:.1f}"),
            )
        )
    )
    return Section(scenario.name, tuple(blocks))


def _bands(one: RunResult) -> tuple[Band, ...]:
    """Return the time spans to highlight in a chart, one for each fault.

    If clearing a fault took long enough to be visible, that period gets a separate span.
    """
    bands: list[Band] = []
    for event in one.events:
        shows = event.end_s - event.mending_s > _REPAIR_SHOWN_S
        bands.append(Band(event.name, event.start_s, event.mending_s if shows else event.end_s))
        if shows:
            bands.append(Band("clearing the fault", event.mending_s, event.end_s))
    return tuple(bands)


def _latency_chart(one: RunResult) -> Chart:
    step = max(1, len(one.attempts) // _POINTS_MAX)
    chosen = one.attempts[::step]
    names = sorted({attempt.name for attempt in chosen})
    series = [
        _points(name, [a for a in chosen if a.name == name and not a.error]) for name in names
    ]
    series.append(_points("failed", [attempt for attempt in chosen if attempt.error]))
    return Chart(
        "Latency of each request, with the active faults",
        "seconds",
        "ms",
        tuple(series),
        _bands(one),
        is_y_logarithmic=True,
        height_px=380,
    )


def _points(name: str, attempts: Sequence[Attempt]) -> Series:
    return Series(
        name,
        tuple(attempt.started_s for attempt in attempts),
        tuple(max(attempt.duration_s * _MS_PER_S, 0.01) for attempt in attempts),
        Drawing.POINTS,
    )


def _rate_chart(one: RunResult) -> Chart:
    seconds = range(int(max((a.ended_s for a in one.attempts), default=0)) + 1)
    good = Counter(int(attempt.ended_s) for attempt in one.attempts if not attempt.error)
    bad = Counter(int(attempt.ended_s) for attempt in one.attempts if attempt.error)
    axis = tuple(float(second) for second in seconds)
    return Chart(
        "Completed requests per second",
        "seconds",
        "requests",
        (
            Series("succeeded", axis, tuple(float(good[s]) for s in seconds), Drawing.STEPS),
            Series("failed", axis, tuple(float(bad[s]) for s in seconds), Drawing.STEPS),
        ),
        _bands(one),
        height_px=260,
    )


def _plan_table(one: RunResult) -> Table:
    """Build a table of the randomly planned faults and their results."""
    events = {id(event.planned): event for event in one.events}
    found = [(planned, events.get(id(planned))) for planned in one.scenario.faults]
    return Table(
        "Planned and actual fault times",
        (
            "fault",
            "planned start (s)",
            "planned end (s)",
            "injected (s)",
            "repair started (s)",
            "repaired (s)",
            "problem",
        ),
        tuple(
            (planned.fault.name, planned.start_s, round(planned.end_s, 1), *_what_came(event))
            for planned, event in found
        ),
        frozenset(number for number, (_, event) in enumerate(found) if event and event.problem),
    )


def _what_came(event: Event | None) -> tuple[Cell, ...]:
    if event is None:
        return None, None, None, "skipped: no suitable node"
    times_s = (event.start_s, event.mending_s, event.end_s)
    return *(round(at_s, 1) for at_s in times_s), event.problem or None


def _operations_table(attempts: Sequence[Attempt]) -> Table:
    rows = []
    for name in sorted({attempt.name for attempt in attempts}):
        chosen = [attempt for attempt in attempts if attempt.name == name]
        good_ms = [attempt.duration_s * _MS_PER_S for attempt in chosen if not attempt.error]
        rows.append(
            (
                name,
                len(chosen),
                len(chosen) - len(good_ms),
                percentile(good_ms, 0.5),
                percentile(good_ms, 0.95),
                percentile(good_ms, 0.99),
            )
        )
    columns = ("operation", "requests", "failed", "p50 ms", "p95 ms", "p99 ms")
    return Table("", columns, tuple(rows))


def _cases(one: RunResult) -> list[Case]:
    name = one.scenario.name
    if one.skipped:
        return [Case(name, "all", Outcome.SKIPPED, 0, one.skipped)]
    return [
        Case(
            name,
            verdict.promise,
            Outcome.PASSED if verdict.kept else Outcome.FAILED,
            one.scenario.duration_s,
            verdict.seen,
            "\n".join((*verdict.problems, *verdict.evidence)),
        )
        for verdict in one.verdicts
    ]


def _json(target: str, started: str, evaluated: Sequence[RunResult]) -> str:
    content = {
        "format_version": _FORMAT_VERSION,
        "target": target,
        "started": started,
        "scenarios": [
            {
                "name": one.scenario.name,
                "seed": one.seed,
                "passed": one.passed,
                "skipped": one.skipped,
                "busy_share": round(one.busy_share, 2),
                "plan": [
                    [planned.fault.name, planned.start_s, planned.end_s]
                    for planned in one.scenario.faults
                ],
                "events": [[event.name, event.start_s, event.end_s] for event in one.events],
                "verdicts": [
                    {
                        "promise": verdict.promise,
                        "kept": verdict.kept,
                        "seen": verdict.seen,
                        "problems": list(verdict.problems),
                        "evidence": list(verdict.evidence),
                    }
                    for verdict in one.verdicts
                ],
            }
            for one in evaluated
        ],
    }
    return json.dumps(content, indent=1) + "\n"
