"""What each step of `make hosts-proof` has cost clients: a table to print, and a report."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import TYPE_CHECKING

from chaos.presentation import report_files
from chaos.verdicts.history_verdicts import Verdict
from rucket_platform.reports.content import Section, Table

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from chaos.execution import RunResult
    from chaos.scenario import Event
    from rucket_platform.histories.availability import Attempt
    from rucket_platform.reports.content import Cell

_COLUMNS = {
    "step": "step",
    "duration_s": "duration (s)",
    "requests": "requests",
    "retries": "retries",
    "failures": "failures",
    "longest_wait_s": "longest wait (s)",
    "recovery_s": "recovery (s)",
}


def figures_of(event: Event, attempts: Sequence[Attempt]) -> dict[str, Cell]:
    """What a step has cost, by the names of `steps.json`."""
    met = [one for one in attempts if event.start_s <= one.started_s < event.end_s]
    return {
        "step": event.name,
        "duration_s": round(event.end_s - event.start_s, 1),
        **_figures(met),
        "recovery_s": round(event.end_s - event.repair_start_s, 1),
    }


def with_steps(judged: RunResult, problems: Mapping[str, str]) -> RunResult:
    """Add a verdict about the steps themselves: one that failed has broken a promise.

    Args:
        judged: What clients saw.
        problems: What went wrong in a step, by its name.
    """
    told = tuple(f"{name}: {problem}" for name, problem in problems.items())
    steps = Verdict("steps", not told, f"{len(judged.events)} steps", told)
    return replace(judged, verdicts=(steps, *judged.verdicts))


def steps_report(
    judged: RunResult, started: str, substrate: str = "hosts"
) -> dict[str, str | bytes]:
    """The files of the report: those of `chaos`, and `steps.json`."""
    duration_s = max((one.ended_s for one in judged.attempts), default=0.0)
    steps = Section("Steps", (_table(judged),))
    files = report_files(f"two regions: {substrate}", started, duration_s, [judged], [steps])
    return {**files, "steps.json": json.dumps(_rows(judged), indent=2)}


def summary_lines(judged: RunResult) -> list[str]:
    """The table in Markdown, and a line for each promise."""
    table = _table(judged)
    lines = [_line(table.columns), f"|---{'|---:' * (len(table.columns) - 1)}|"]
    lines += [_line(row) for row in table.rows]
    for verdict in judged.verdicts:
        lines.append(
            f"{'kept  ' if verdict.passed else 'BROKEN'} {verdict.guarantee}: {verdict.observed}"
        )
        lines += [f"    {problem}" for problem in verdict.problems]
    return lines


def _line(cells: Sequence[Cell]) -> str:
    return f"| {' | '.join('' if cell is None else str(cell) for cell in cells)} |"


def _table(judged: RunResult) -> Table:
    rows = _rows(judged)
    return Table(
        "What clients met, step by step",
        tuple(_COLUMNS.values()),
        tuple(tuple(row.get(name) for name in _COLUMNS) for row in rows),
        frozenset(number for number, row in enumerate(rows) if row["failures"]),
    )


def _rows(judged: RunResult) -> list[dict[str, Cell]]:
    spans = [(event.start_s, event.end_s) for event in judged.events]
    calm = [one for one in judged.attempts if not any(a <= one.started_s < b for a, b in spans)]
    steps = [figures_of(event, judged.attempts) for event in judged.events]
    return [*steps, {"step": "between steps", **_figures(calm)}]


def _figures(attempts: Sequence[Attempt]) -> dict[str, Cell]:
    return {
        "requests": len(attempts),
        "retries": sum(one.retry_count for one in attempts),
        "failures": sum(bool(one.error) for one in attempts),
        "longest_wait_s": round(max((one.duration_s for one in attempts), default=0.0), 1),
    }
