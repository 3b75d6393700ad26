"""Guarantees 1, 4, 5 and 6: a request fails only if a guarantee allows that.

While a region does not confirm, only these requests may get 503:

- a withdrawal
- any other change to a bucket or an identity that the absent region may have
- a request that changes nothing, if its bucket or identity has an unconfirmed change
- a request that the home region decides, if that region is absent
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import (
    LOCKS,
    OBJECT_LOCK,
    PLACEMENT,
    SETTING_CHANGES,
    Effect,
    Kind,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence

_NEED_THE_VERSION: Final = frozenset({Kind.SET_ATTRIBUTE, Kind.COPY, Kind.DELETE_VERSION})
_ON_OBJECTS: Final = _NEED_THE_VERSION | {
    *(Kind.WRITE, Kind.DELETE, Kind.READ, Kind.READ_ATTRIBUTE, Kind.PROBE, Kind.LIST_VERSIONS)
}


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks every request that was not acknowledged."""
    for call in evidence.history.calls:
        if call.is_done or (call.is_refused and call.code in call.refusals):
            continue
        if (call.is_unavailable or not call.status) and not evidence.order.is_served(call):
            continue
        if call.kind is Kind.RESTORE:
            yield Rule.NOT_RESTORED.broken_by(call)
        elif call.kind in _ON_OBJECTS:
            if not (call.is_unavailable and _object_may_wait(evidence, call)):
                yield Rule.OBJECT_UNAVAILABLE.broken_by(call)
        elif not (call.is_unavailable and _change_may_wait(evidence, call)):
            yield Rule.CHANGE_UNAVAILABLE.broken_by(call)


def _change_may_wait(evidence: Evidence, call: Call) -> bool:
    order = evidence.order
    if call.kind not in SETTING_CHANGES or call.effect is Effect.LOCAL:
        return False
    if call.kind is Kind.DELETE_BUCKET and _may_be_in_transit(evidence, call, ""):
        return True
    if not (absent := order.doubtful_peers(call)):
        return False
    may_have_moved = call.item == PLACEMENT and _follows_declaration(evidence, call)
    repeats = not may_have_moved and evidence.setting(call.subject, call.item).repeats(call)
    if call.effect is Effect.CREATION or repeats:
        return _may_have_unconfirmed_change(evidence, call, absent)
    creations = order.creations(call)
    is_new = creations and not any(
        order.may_have_arrived(it, region, call.ended_s) for it in creations for region in absent
    )
    return not is_new or call.effect is Effect.WITHDRAWAL or call.kind is Kind.DELETE_BUCKET


def _may_have_unconfirmed_change(evidence: Evidence, call: Call, absent: list[str]) -> bool:
    order, names = evidence.order, evidence.names_of(call)
    return any(
        change is not call
        and not names.isdisjoint(evidence.names_of(change))
        and order.may_take_effect(change)
        and order.may_have_seen(call, change)
        and not all(order.has_arrived(change, region, call.started_s) for region in absent)
        for change in evidence.history.of_kind(*SETTING_CHANGES)
    )


def _object_may_wait(evidence: Evidence, call: Call) -> bool:
    order = evidence.order
    if _has(evidence, call, PLACEMENT) and order.doubtful_peers(call):
        return True  # A ``Global`` bucket needs a majority.
    is_forwarded = _is_decided_at_home(evidence, call)
    if is_forwarded and _may_lack_home(evidence, call):
        return True
    if call.action == "DeleteObjects":
        return is_forwarded and _may_be_in_transit(evidence, call, "")
    needs_version = is_forwarded or call.kind in _NEED_THE_VERSION
    return needs_version and _may_be_in_transit(evidence, call, call.source or call.item)


def _is_decided_at_home(evidence: Evidence, call: Call) -> bool:
    if call.expected is not None:
        return True
    concerns_lock = (
        call.kind is Kind.DELETE_VERSION
        or call.action == "DeleteObjects"
        or call.attribute in LOCKS
    )
    return concerns_lock and _has(evidence, call, OBJECT_LOCK)


def _may_lack_home(evidence: Evidence, call: Call) -> bool:
    """Whether the home region may be absent or changing. A bucket starts where it was created."""
    order, schedule = evidence.order, evidence.schedule
    moves = evidence.setting(call.subject, PLACEMENT).writes[1:]
    if any(it.started_s <= call.ended_s and call.started_s <= order.end_s(it) for it in moves):
        return True
    homes = {it.region for it in order.creations(call)} | {it.value for it in moves}
    if not homes or _follows_declaration(evidence, call):
        homes = set(schedule.regions)
    # Nobody can tell whether the home region has decided a request that its crash interrupted.
    is_interrupted = any(
        it.region in homes and call.started_s <= it.started_s <= call.ended_s
        for it in schedule.downtimes
    )
    return is_interrupted or not homes.isdisjoint(order.doubtful_peers(call))


def _follows_declaration(evidence: Evidence, call: Call) -> bool:
    """Whether `rucket geo away` may have moved the homes, which no call in the history shows."""
    return any(it.started_s <= call.ended_s for it in evidence.schedule.absences)


def _has(evidence: Evidence, call: Call, setting: str) -> bool:
    """Whether the region of a call may know that its bucket has a setting."""
    writes = evidence.setting(call.subject, setting).writes[1:]
    return any(evidence.order.may_have_seen(call, write) for write in writes)


def _may_be_in_transit(evidence: Evidence, call: Call, key: str) -> bool:
    """Whether a change to the versions of a key, or of any key in the bucket, may be in transit."""
    order = evidence.order
    is_forwarded = _is_decided_at_home(evidence, call) or _has(evidence, call, PLACEMENT)
    regions = evidence.schedule.regions if is_forwarded else (call.region,)
    return any(
        write.subject == call.subject
        and key in {"", write.item}
        and write is not call
        and not write.is_refused
        and order.may_have_seen(call, write)
        and not all(order.has_arrived(write, region, call.started_s) for region in regions)
        for write in evidence.history.of_kind(
            Kind.WRITE, Kind.COPY, Kind.DELETE, Kind.DELETE_VERSION, Kind.SET_ATTRIBUTE
        )
    )
