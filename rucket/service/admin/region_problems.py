"""Describes the current problems between regions, without waiting for the next sample."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.messages.serving_messages import ServingState
from rucket.observe.problems.problem_rules import (
    REGION_BLOCKS_CHANGES,
    REGION_CATCHING_UP,
    REGION_REFUSES_CHANGES,
    REGION_UNREACHABLE,
    SETTINGS_CONFLICT,
)
from rucket.observe.problems.problem_watch import current_problem
from rucket.ports.monitoring import Problem, Runbook, Severity
from rucket.service.admin.problem_causes import REGION_AWAY
from rucket.service.admin.problems import unique

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.model.messages.serving_messages import ServingView
    from rucket.model.stack_names import StackNames
    from rucket.service.geo.progress.status import GeoView, OtherRegionView

_CHECKED_RULES: Final = frozenset(
    {
        REGION_BLOCKS_CHANGES,
        REGION_CATCHING_UP,
        REGION_REFUSES_CHANGES,
        REGION_UNREACHABLE,
        SETTINGS_CONFLICT,
    }
)
"""The rules for which this module has newer results than the nodes' samples."""

_BROKEN_STATES: Final = {"unreachable": REGION_UNREACHABLE, "refused": REGION_REFUSES_CHANGES}
_AWAY: Final = Runbook(
    (
        "Start the region again when you can. It catches up before it serves clients.",
        "If the region is permanently lost, remove it from the deployment.",
    ),
    "docs/guides/regions.md#when-the-region-returns",
)
_NOT_JOINED: Final = Runbook(
    ("Run `rucket geo join`, which shows what would be merged and how to proceed.",),
    "docs/guides/regions.md#setting-up-regions",
)
_OBJECT_CONFLICTS: Final = Runbook(
    (
        "Run `rucket geo conflicts` to list the versions that have lost.",
        "To get a version back before it expires, see `rucket geo restore --help`.",
    ),
    "docs/guides/regions.md#conflicts",
)


def with_region_problems(
    problems: Sequence[Problem], view: GeoView, names: StackNames
) -> list[Problem]:
    """Replaces the sampled problems between regions. A sample still provides a problem's age."""
    found = [each for each in problems if each.name not in _CHECKED_RULES]
    samples = {each.summary: each for each in unique(problems)}
    for problem in _current_problems(view, names):
        sample = samples.get(problem.summary, problem)
        since_ms = problem.since_ms or sample.since_ms
        found.append(
            msgspec.structs.replace(problem, is_confirmed=sample.is_confirmed, since_ms=since_ms)
        )
    return found


def _current_problems(view: GeoView, names: StackNames) -> Iterator[Problem]:
    if view.serving is not None and view.serving.state is ServingState.CATCHING_UP:
        yield _closure_problem(view.serving)
    if not view.is_joined:
        yield _without_alert(
            "RucketRegionNotJoined",
            Severity.WARNING,
            "This region has not joined the other regions",
            "Nothing is replicated, because the region may have objects of its own.",
            _NOT_JOINED,
        )
    for region in view.regions:
        if (problem := _link_problem(region, names)) is not None:
            yield problem
    if view.setting_conflict_count:
        yield current_problem(SETTINGS_CONFLICT, {}, view.setting_conflict_count)
    if view.conflict_count:
        amount = f"{'' if view.is_conflict_count_exact else 'at least '}{view.conflict_count:,}"
        yield _without_alert(
            "RucketObjectConflicts",
            Severity.NOTICE,
            "Some objects were changed in two regions at once",
            f"Versions that have lost to a request in another region: {amount}. A hidden version "
            "is erased after `geo.conflict_days`.",
            _OBJECT_CONFLICTS,
        )


def _closure_problem(serving: ServingView) -> Problem:
    waits = " ".join(f"It waits, because {each.rstrip('.')}." for each in serving.waits)
    problem = current_problem(REGION_CATCHING_UP, {}, detail=waits)
    return msgspec.structs.replace(problem, since_ms=serving.since_ms or None)


def _link_problem(region: OtherRegionView, names: StackNames) -> Problem | None:
    labels = {"region": region.name}
    if region.away_since_ms is not None:
        notice = _without_alert(
            REGION_AWAY,
            Severity.NOTICE,
            f"Region {names.region(region.name)} is declared away",
            "Changes succeed without that region, which has no replica of them.",
            _AWAY,
        )
        return msgspec.structs.replace(notice, region=region.name, since_ms=region.away_since_ms)
    if (rule := _BROKEN_STATES.get(region.state)) is not None:
        detail = f"The error is: {region.reason}" if region.reason else ""
        return current_problem(rule, labels, names=names, detail=detail)
    if region.obstacle:
        return current_problem(REGION_BLOCKS_CHANGES, labels, names=names, detail=region.obstacle)
    return None


def _without_alert(
    name: str, severity: Severity, summary: str, description: str, runbook: Runbook
) -> Problem:
    return Problem(name, severity, True, summary, description, "", None, runbook)  # noqa: FBT003
