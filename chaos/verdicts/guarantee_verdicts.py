"""Turns the breaches of the guarantees between regions into one verdict for each guarantee."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from chaos.verdicts.history_verdicts import verdict_of
from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.checks.checker import find_breaches

if TYPE_CHECKING:
    from chaos.verdicts.history_verdicts import Verdict
    from rucket_platform.histories.regions.calls import RegionHistory
    from rucket_platform.histories.regions.schedule import Schedule


def guarantee_verdicts(history: RegionHistory, schedule: Schedule) -> tuple[Verdict, ...]:
    """Check a history. The evidence of a verdict has the requests that show each breach."""
    breaches = find_breaches(history, schedule)
    verdicts = []
    for number in sorted({rule.guarantee for rule in Rule}):
        own = [breach for breach in breaches if breach.rule.guarantee == number]
        problems = list(dict.fromkeys(breach.rule.text for breach in own))
        observed = f"{len(own)} breaches in {len(history.calls)} requests"
        verdict = verdict_of(f"guarantee {number}", problems, observed)
        verdicts.append(replace(verdict, evidence=tuple(map(str, own))))
    return tuple(verdicts)
