"""Records what the checks of `verify` have found, and turns that record into requirements."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket_platform.s3model.model.rules import rule_of
from rucket_platform.verify.requirements import Requirements
from rucket_platform.verify.results import Area, Status

if TYPE_CHECKING:
    from collections.abc import Sequence

    from conformance.gate.baseline import Checks
    from rucket_platform.verify.results import Difference, Result

# These areas describe a product. A failure elsewhere is an outage, which no baseline may hide.
_RECORDED_AREAS = (Area.BEHAVIOR, Area.CONDITIONS, Area.PROTECTION, Area.GUARANTEES)


def requirements_of(checks: Checks) -> Requirements:
    """Return the requirements by which a run is judged."""
    return Requirements(checks.require, checks.accept, checks.skip, checks.only)


def recording_requirements(checks: Checks) -> Requirements:
    """Return requirements that accept every difference of the product, and require nothing."""
    accepted = dict.fromkeys(_RECORDED_AREAS, "") | checks.accept
    return Requirements((), accepted, checks.skip, checks.only, is_recording=True)


def recorded(checks: Checks, results: Sequence[Result]) -> Checks:
    """Return the expectations for these results. Reasons and patterns that still apply are kept."""
    found: dict[str, str] = {}
    passes: dict[str, bool] = {}
    for result in results:
        differences = result.evidence.differences
        is_accepted = result.status is Status.ACCEPTED
        if is_accepted or result.status is Status.NOT_SUPPORTED:
            found |= {one.name: _reason(one) for one in differences}
        if is_accepted and not differences:
            found[result.name] = result.evidence.text
        if result.area in _RECORDED_AREAS:
            has_passed = result.status is Status.PASSED or (is_accepted and bool(differences))
            passes[result.name] = passes.get(result.name, True) and has_passed
    accept = {
        entry: reason
        for entry, reason in checks.accept.items()
        if any(map(Requirements(accepted={entry: ""}).accepts, found))
    }
    kept = Requirements(accepted=dict(accept))
    accept |= {name: reason for name, reason in found.items() if not kept.accepts(name)}
    accepted = Requirements(accepted=accept)
    # A required check cannot become `not supported` without failing the gate.
    require = (name for name, has in passes.items() if has and not accepted.accepts(name))
    return replace(checks, require=tuple(sorted(require)), accept=dict(sorted(accept.items())))


def _reason(difference: Difference) -> str:
    rule = rule_of(difference.name)
    return f"{difference.text} Rule: {rule.statement}" if rule else difference.text
