"""Renders the chaos report, with a timeline of faults, latency and errors for each scenario."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import asdict
from typing import TYPE_CHECKING

from rucket_platform.histories.availability import percentile
from rucket_platform.reports.content import (
    Band,
    Case,
    Chart,
    Facts,
    Items,
    Log,
    Outcome,
    Report,
    Section,
    Series,
    SeriesStyle,
    Table,
    Text,
    Verdict,
)
from rucket_platform.reports.junit import junit_xml
from rucket_platform.reports.page import html
from rucket_platform.targets.capabilities import capability_table

if TYPE_CHECKING:
    from collections.abc import Sequence

    from chaos.execution import RunResult
    from chaos.scenario import Event, Scenario
    from rucket_platform.histories.availability import Attempt
    from rucket_platform.reports.content import Block, Cell

_FORMAT_VERSION = 1
_POINTS_MAX = 3000
_OVERVIEW = ("availability", "recovery")
"""The guarantees shown in the overview table. Each scenario's section shows the full list."""
_MS_PER_S = 1000
_VISIBLE_REPAIR_MIN_S = 1.0


def report_files(
    target: str,
    started: str,
    duration_s: float,
    results: Sequence[RunResult],
    extra_sections: Sequence[Section] = (),
    *,
    product: str = "",
    allow_skips: bool = False,
) -> dict[str, str | bytes]:
    """Return the report's files by name. Any additional sections appear at the top of the page."""
    verdict = overall_verdict(results, allow_skips=allow_skips)
    about = Facts(
        (("server", product or None), ("started", started), ("took", f"{duration_s:.0f} s"))
    )
    sections = (
        *extra_sections,
        _overview(results),
        *(_section(result) for result in results if not result.skipped),
    )
    cases = [case for result in results for case in _cases(result)]
    if verdict.is_incomplete:  # Skips alone would look like a success.
        cases.append(Case("chaos", "all scenarios ran", Outcome.ERROR, 0, verdict.sentence))
    return {
        "index.html": html(Report(f"Chaos: {target}", verdict, about, sections)),
        "results.json": _json(target, product, started, results),
        **{_history_name(result): result.history for result in results if result.history},
        "junit.xml": junit_xml(cases),
        **{
            f"{result.scenario.name} {member}.log".replace(" ", "-"): log
            for result in results
            for member, log in result.logs.items()
        },
    }


def summary(results: Sequence[RunResult]) -> str:
    """Summarize the results in a sentence."""
    executed = [result for result in results if not result.skipped]
    failed = [result.scenario.name for result in executed if not result.passed]
    skipped = len(results) - len(executed)
    text = f"{len(executed) - len(failed)} of {len(executed)} scenarios passed"
    if failed:
        text += f"; failed: {', '.join(failed)}"
    if skipped:
        text += f", and {skipped} could not be run here"
    if any(not finding.works for result in results for finding in result.findings):
        text += ". Conditional writes that do not work on this server were left out"
    return text + "."


def plan_lines(scenario: Scenario) -> list[str]:
    """Return a line for each planned fault, with its time span and target."""
    return [
        f"{planned.start_s:5.1f} to {planned.end_s:4.1f} s  {planned.fault.name}"
        for planned in scenario.faults
    ]


def overall_verdict(results: Sequence[RunResult], *, allow_skips: bool = False) -> Verdict:
    """Judge a run. `allow_skips` excuses unmet requirements, but not errors or an empty run."""
    executed = [result for result in results if not result.skipped]
    is_incomplete = not executed or any(
        result.is_error or (result.skipped and not allow_skips) for result in results
    )
    return Verdict(all(result.passed for result in executed), summary(results), is_incomplete)


def _history_name(result: RunResult) -> str:
    return f"{result.scenario.name} history.jsonl.gz".replace(" ", "-")


def _overview(results: Sequence[RunResult]) -> Section:
    executed = [result for result in results if not result.skipped]
    rows = []
    for result in executed:
        observed = {verdict.guarantee: verdict.observed for verdict in result.verdicts}
        broken = ", ".join(verdict.guarantee for verdict in result.verdicts if not verdict.passed)
        figures = (observed.get(promise) for promise in _OVERVIEW)
        objectives = next((one.observed for one in result.verdicts if one.figures), None)
        rows.append(
            (result.scenario.name, "no" if broken else "yes", *figures, objectives, broken or None)
        )
    failed = frozenset(number for number, result in enumerate(executed) if not result.passed)
    columns = ("scenario", "passed", *_OVERVIEW, "RPO and RTO", "failed checks")
    blocks = [Table("", columns, tuple(rows), failed)] if executed else []
    skipped = tuple((result.scenario.name, result.skipped) for result in results if result.skipped)
    if skipped:
        blocks.append(Table("Not run", ("scenario", "reason"), skipped))
    if findings := {one.capability: one for result in results for one in result.findings}:
        blocks.append(capability_table(findings))
    return Section("Scenarios", tuple(blocks))


def _section(result: RunResult) -> Section:
    scenario = result.scenario
    problems = tuple(f"{one.guarantee}: {line}" for one in result.verdicts for line in one.problems)
    blocks: list[Block] = [
        Text(scenario.description),
        _latency_chart(result),
        _rate_chart(result),
        Table(
            "",
            ("check", "passed", "observed"),
            tuple(
                (verdict.guarantee, verdict.passed, verdict.observed) for verdict in result.verdicts
            ),
            frozenset(
                number for number, verdict in enumerate(result.verdicts) if not verdict.passed
            ),
        ),
        *([Items(problems)] if problems else []),
        *(
            Log(
                f"{verdict.guarantee}: client operations and their results",
                "\n".join(verdict.evidence),
            )
            for verdict in result.verdicts
            if verdict.evidence
        ),
        _operations_table(result.attempts),
        *([_plan_table(result)] if scenario.generate_faults is not None else []),
    ]
    errors = Counter(attempt.error for attempt in result.attempts if attempt.error)
    if errors:
        blocks.append(Table("Errors", ("error", "count"), tuple(errors.most_common())))
    blocks.append(
        Facts(
            (
                ("seed", str(result.seed)),
                ("history", _history_name(result) if result.history else None),
                ("load", f"{scenario.duration_s:g} s"),
                ("runnable processes per core", f"{result.load_per_core:.1f}"),
            )
        )
    )
    return Section(scenario.name, tuple(blocks))


def _bands(result: RunResult) -> tuple[Band, ...]:
    """Return the time spans to highlight in a chart, one for each fault.

    If clearing a fault took long enough to be visible, that period gets a separate span.
    """
    bands: list[Band] = []
    for event in result.events:
        is_visible = event.end_s - event.repair_start_s > _VISIBLE_REPAIR_MIN_S
        bands.append(
            Band(event.name, event.start_s, event.repair_start_s if is_visible else event.end_s)
        )
        if is_visible:
            bands.append(Band("clearing the fault", event.repair_start_s, event.end_s))
    return tuple(bands)


def _latency_chart(result: RunResult) -> Chart:
    step = max(1, len(result.attempts) // _POINTS_MAX)
    chosen = result.attempts[::step]
    names = sorted({attempt.name for attempt in chosen})
    series = [
        _points(name, [a for a in chosen if a.name == name and not a.error]) for name in names
    ]
    failed = [attempt for attempt in result.attempts if attempt.error]
    series.append(_points("failed", failed[:: max(1, len(failed) // _POINTS_MAX)]))
    return Chart(
        "Request latency and fault periods",
        "seconds",
        "ms",
        tuple(series),
        _bands(result),
        is_y_logarithmic=True,
        height_px=380,
    )


def _points(name: str, attempts: Sequence[Attempt]) -> Series:
    return Series(
        name,
        tuple(attempt.started_s for attempt in attempts),
        tuple(max(attempt.duration_s * _MS_PER_S, 0.01) for attempt in attempts),
        SeriesStyle.POINTS,
        is_failure=any(attempt.error for attempt in attempts),
    )


def _rate_chart(result: RunResult) -> Chart:
    seconds = range(int(max((a.ended_s for a in result.attempts), default=0)) + 1)
    succeeded = Counter(int(attempt.ended_s) for attempt in result.attempts if not attempt.error)
    failed = Counter(int(attempt.ended_s) for attempt in result.attempts if attempt.error)
    axis = tuple(float(second) for second in seconds)
    return Chart(
        "Completed requests per second",
        "seconds",
        "requests",
        (
            Series(
                "succeeded", axis, tuple(float(succeeded[s]) for s in seconds), SeriesStyle.STEPS
            ),
            Series(
                "failed",
                axis,
                tuple(float(failed[s]) for s in seconds),
                SeriesStyle.STEPS,
                is_failure=True,
            ),
        ),
        _bands(result),
        height_px=260,
    )


def _plan_table(result: RunResult) -> Table:
    """Build a table of the randomly planned faults and their results."""
    events = {id(event.planned): event for event in result.events}
    found = [(planned, events.get(id(planned))) for planned in result.scenario.faults]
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
            (planned.fault.name, planned.start_s, round(planned.end_s, 1), *_event_cells(event))
            for planned, event in found
        ),
        frozenset(number for number, (_, event) in enumerate(found) if event and event.problem),
    )


def _event_cells(event: Event | None) -> tuple[Cell, ...]:
    if event is None:
        return None, None, None, "skipped: no suitable node"
    times_s = (event.start_s, event.repair_start_s, event.end_s)
    return *(round(at_s, 1) for at_s in times_s), event.problem or None


def _operations_table(attempts: Sequence[Attempt]) -> Table:
    rows = []
    for name in sorted({attempt.name for attempt in attempts}):
        chosen = [attempt for attempt in attempts if attempt.name == name]
        latencies_ms = [attempt.duration_s * _MS_PER_S for attempt in chosen if not attempt.error]
        rows.append(
            (
                name,
                len(chosen),
                len(chosen) - len(latencies_ms),
                percentile(latencies_ms, 0.5),
                percentile(latencies_ms, 0.95),
                percentile(latencies_ms, 0.99),
            )
        )
    columns = ("operation", "requests", "failed", "p50 ms", "p95 ms", "p99 ms")
    return Table("", columns, tuple(rows))


def _cases(result: RunResult) -> list[Case]:
    name = result.scenario.name
    if result.skipped:
        return [
            Case(
                name,
                "all",
                Outcome.ERROR if result.is_error else Outcome.SKIPPED,
                0,
                result.skipped,
            )
        ]
    return [
        Case(
            name,
            verdict.guarantee,
            Outcome.PASSED if verdict.passed else Outcome.FAILED,
            result.scenario.duration_s,
            verdict.observed,
            "\n".join((*verdict.problems, *verdict.evidence)),
        )
        for verdict in result.verdicts
    ]


def _json(target: str, product: str, started: str, results: Sequence[RunResult]) -> str:
    content = {
        "format_version": _FORMAT_VERSION,
        "target": target,
        "product": product,
        "started": started,
        "scenarios": [
            {
                "name": result.scenario.name,
                "seed": result.seed,
                "passed": result.passed,
                "skipped": result.skipped,
                "history": _history_name(result) if result.history else None,
                "capabilities": [asdict(finding) for finding in result.findings],
                **{name: value for one in result.verdicts for name, value in one.figures.items()},
                "busy_share": round(result.load_per_core, 2),
                "plan": [
                    [planned.fault.name, planned.start_s, planned.end_s]
                    for planned in result.scenario.faults
                ],
                "events": [[event.name, event.start_s, event.end_s] for event in result.events],
                "verdicts": [
                    {
                        "promise": verdict.guarantee,
                        "kept": verdict.passed,
                        "seen": verdict.observed,
                        "problems": list(verdict.problems),
                        "evidence": list(verdict.evidence),
                    }
                    for verdict in result.verdicts
                ],
            }
            for result in results
        ],
    }
    return json.dumps(content, indent=1) + "\n"
