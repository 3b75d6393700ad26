"""Turns the changes between two runs into the cases of a gate."""

from __future__ import annotations

from typing import TYPE_CHECKING

from loadtests.comparison.changes import Trend
from loadtests.spread import TAIL
from rucket_platform.reports.content import Case, Outcome

if TYPE_CHECKING:
    from collections.abc import Iterable

    from loadtests.comparison.changes import Change

SUITE = "load compare"


def cases_of(changes: Iterable[Change], *, allows_skips: bool = False) -> list[Case]:
    """Return a case for each change. It passes only if the evidence rules out a regression.

    An unjudged change is an error, or is skipped if `allows_skips` is set. An unjudged tail is
    always skipped, because few machines are quiet enough to bound a p99.
    """
    cases = []
    for change in changes:
        name = f"{change.operation} {change.figure} is at most {change.tolerance:g}% worse"
        outcome, message = Outcome.PASSED, ""
        if change.trend is Trend.SLOWER:
            outcome, message = Outcome.FAILED, f"regression: {change}"
        elif change.may_be_slower:
            outcome = Outcome.SKIPPED if allows_skips or change.figure == TAIL else Outcome.ERROR
            message = f"not judged: {change}. Measure for longer, or at a higher rate"
        cases.append(Case(SUITE, name, outcome, 0, message, message))
    return cases
