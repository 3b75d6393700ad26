"""Guarantees 1, 4 and 6: a request fails only if a guarantee allows that."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import LOCKS, OBJECT_LOCK, PLACEMENT, Kind

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence

_NEED_THE_VERSION = frozenset({Kind.SET_ATTRIBUTE, Kind.COPY, Kind.DELETE_VERSION})
_ON_OBJECTS = _NEED_THE_VERSION | {
    *(Kind.WRITE, Kind.DELETE, Kind.READ, Kind.READ_ATTRIBUTE, Kind.PROBE, Kind.LIST_VERSIONS)
}


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks every request that was not acknowledged."""
    for call in evidence.history.calls:
        if call.is_done or (call.is_refused and call.code in call.refusals):
            continue
        if call.status == HTTPStatus.SERVICE_UNAVAILABLE and _may_wait(evidence, call):
            continue
        if call.kind is Kind.RESTORE:
            yield Rule.NOT_RESTORED.broken_by(call)
        else:
            rule = Rule.OBJECT_UNAVAILABLE if call.kind in _ON_OBJECTS else Rule.CHANGE_UNAVAILABLE
            yield rule.broken_by(call)


def _may_wait(evidence: Evidence, call: Call) -> bool:
    if _needs_other_regions(evidence, call) and not evidence.order.is_healthy(call):
        return True
    if call.expected is not None:
        return _may_be_moving(evidence, call)
    if call.kind is Kind.DELETE_BUCKET:
        return _may_be_in_transit(evidence, call, "")
    is_forwarded = call.action == "DeleteObjects" and _has(evidence, call, OBJECT_LOCK)
    if is_forwarded or call.kind in _NEED_THE_VERSION:
        return _may_be_in_transit(evidence, call, "" if is_forwarded else call.item)
    return False


def _needs_other_regions(evidence: Evidence, call: Call) -> bool:
    if _has(evidence, call, PLACEMENT):
        return True
    concerns_lock = (
        call.kind is Kind.DELETE_VERSION
        or call.action == "DeleteObjects"
        or call.attribute in LOCKS
    )
    return concerns_lock and _has(evidence, call, OBJECT_LOCK)


def _may_be_moving(evidence: Evidence, call: Call) -> bool:
    """Whether the home region may be changing, so that no region can decide a condition."""
    order = evidence.order
    return any(
        move.started_s <= call.ended_s and call.started_s <= order.end_s(move)
        for move in evidence.setting(call.subject, PLACEMENT).writes[1:]
    )


def _has(evidence: Evidence, call: Call, setting: str) -> bool:
    """Whether the region of a call may know that its bucket has a setting."""
    writes = evidence.setting(call.subject, setting).writes[1:]
    return any(evidence.order.may_have_seen(call, write) for write in writes)


def _may_be_in_transit(evidence: Evidence, call: Call, key: str) -> bool:
    """Whether a version of a key, or of any key in the bucket, may be on its way to a region."""
    order = evidence.order
    is_forwarded = _needs_other_regions(evidence, call)
    return any(
        write.subject == call.subject
        and key in {"", write.item}
        and write is not call
        and not write.is_refused
        and order.may_have_seen(call, write)
        and (
            not order.saw(call, write)
            or (is_forwarded and evidence.schedule.next_settled_s(write.ended_s) > call.started_s)
        )
        for write in evidence.history.of_kind(Kind.WRITE, Kind.COPY, Kind.DELETE)
    )
