"""Guarantees 5, 6 and 7: restrictions are in force, and grants work but expose nothing old."""

from __future__ import annotations

from dataclasses import replace
from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import OVERWRITTEN, Kind

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call, Requirement
    from rucket_platform.histories.regions.checks.evidence import Evidence


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks every request that tried a permission."""
    for probes in evidence.history.by_item(Kind.PROBE).values():
        for probe in probes:
            if probe.status == HTTPStatus.FORBIDDEN or probe.code == "InvalidToken":
                yield from _check_denial(evidence, probe)
            elif probe.is_done:
                for requirement in probe.requires:
                    yield from _check_success(evidence, probe, requirement)


def _check_success(evidence: Evidence, probe: Call, requirement: Requirement) -> Iterator[Breach]:
    setting = evidence.setting(requirement.subject, requirement.item)
    latest, changes = setting.latest(probe), setting.latest_change(probe)
    if not any(write.value in requirement.values for write in latest):
        is_settled = evidence.order.quiet_since_s(probe) is not None
        rule = Rule.RESTRICTION_LOST if is_settled else Rule.RESTRICTION_IGNORED
        grants = [
            write
            for write in setting.writes
            if write.value in requirement.values and write.started_s < probe.ended_s
        ]
        yield rule.broken_by(*grants[-1:], *latest, probe)
    elif not any(write.value in requirement.values for write in changes):
        yield Rule.REVOCATION_UNDONE.broken_by(*changes, *latest, probe)
    elif probe.found:
        yield from _check_exposure(evidence, probe, requirement)


def _check_exposure(evidence: Evidence, probe: Call, requirement: Requirement) -> Iterator[Breach]:
    """Checks that the reader owes the data to more than a grant that followed its deletion."""
    key = evidence.keys[probe.subject, probe.item]
    setting = evidence.setting(requirement.subject, requirement.item)
    for write in key.writes_of(probe.found):
        for deletion in key.changes:
            if not deletion.is_done or deletion.ended_s > probe.started_s:
                continue
            if not key.precedes(write, deletion):
                continue
            since_deletion = replace(probe, started_s=deletion.ended_s)
            grants = [it for it in setting.latest(since_deletion) if it.value in requirement.values]
            if all(
                grant.started_s > deletion.ended_s
                and evidence.order.reaches(grant, deletion.region)
                for grant in grants
            ):
                yield Rule.DELETED_DATA_EXPOSED.broken_by(write, deletion, *grants, probe)
                return


def _check_denial(evidence: Evidence, probe: Call) -> Iterator[Breach]:
    """A grant may be held, but only until the regions have caught up or a conflict has ended."""
    report = evidence.report_at(probe)
    key = evidence.keys[probe.subject, probe.item]
    if report is None or (probe.item and not all(change.value for change in key.current(probe))):
        return
    grants: list[Call] = []
    for subject, item, values in probe.requires:
        shown = evidence.setting(subject, item).shown(probe)
        is_in_conflict = any(
            entry.reason != OVERWRITTEN and evidence.concerns(entry, subject, item)
            for entry in report.entries
        )
        if is_in_conflict or any(write.value not in values for write in shown):
            return
        grants += shown
    yield Rule.GRANT_IGNORED.broken_by(*grants, probe)
