"""Applies all rules to a history."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.histories.regions.checks import (
    agreement,
    attributes,
    availability,
    conditions,
    confirmation,
    conflicts,
    namesakes,
    objects,
    permissions,
    renames,
    settings,
    survival,
)
from rucket_platform.histories.regions.checks.evidence import Evidence

if TYPE_CHECKING:
    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import RegionHistory
    from rucket_platform.histories.regions.schedule import Schedule

_CHECKS = (
    availability.check,
    confirmation.check,
    objects.check,
    renames.check,
    attributes.check,
    survival.check,
    conditions.check,
    settings.check,
    permissions.check,
    conflicts.check,
    namesakes.check,
    agreement.check,
)


def find_breaches(history: RegionHistory, schedule: Schedule) -> list[Breach]:
    """Returns the breaches of guarantees 1 to 7 and 10.

    If several queries show the same breach, only the first is reported.
    """
    evidence = Evidence(history, schedule)
    distinct: dict[object, Breach] = {}
    for check in _CHECKS:
        for breach in check(evidence):
            distinct.setdefault((breach.rule, breach.calls[:-1] or breach.calls), breach)
    return list(distinct.values())
