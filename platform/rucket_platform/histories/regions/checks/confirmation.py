"""Guarantee 5: a response during an outage says what has happened in every region.

The other rules also hold a store to each success, as soon as a query reveals the other region's
state. These rules need no such query, because the faults show that no message can have arrived.
"""

from __future__ import annotations

import math
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import PLACEMENT, SETTING_CHANGES, Effect, Kind

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence

_ADVICE: Final = "rucket geo away"


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks each change to a bucket or an identity."""
    for call in evidence.history.of_kind(*SETTING_CHANGES):
        if call.is_done and call.kind is Kind.SET:
            yield from _check_success(evidence, call)
        elif call.is_unavailable and evidence.order.is_served(call):
            yield from _check_advice(evidence, call)
            if call.effect is Effect.WITHDRAWAL:
                yield from _check_retries(evidence, call)


def _check_success(evidence: Evidence, call: Call) -> Iterator[Breach]:
    order, setting = evidence.order, evidence.settings.get((call.subject, call.item))
    if _may_repeat_move(evidence, call):
        return
    for region in _cut_off(evidence, call, call):
        if setting is not None and order.has_arrived(call, region, call.ended_s):
            shown = setting.shown_without(call, region)
            if all(write.value != call.value for write in shown):
                yield Rule.UNCONFIRMED_SUCCESS.broken_by(*shown, call, detail=region)


def _may_repeat_move(evidence: Evidence, call: Call) -> bool:
    """Whether `rucket geo away` may already have moved the home to the requested region."""
    if call.item != PLACEMENT:
        return False
    moves = evidence.setting(call.subject, PLACEMENT).writes
    moved_s = max(
        (it.started_s for it in moves if it.is_done and it.ended_s < call.started_s),
        default=-math.inf,
    )
    return any(
        it.declared_by == call.value and it.started_s <= call.ended_s and moved_s < it.ended_s
        for it in evidence.schedule.absences
    )


def _check_retries(evidence: Evidence, withdrawal: Call) -> Iterator[Breach]:
    setting = evidence.setting(withdrawal.subject, withdrawal.item)
    if withdrawal in setting.changes:
        for retry in evidence.order.retries(withdrawal):
            if retry.status == HTTPStatus.NOT_FOUND and _cut_off(evidence, withdrawal, retry):
                yield Rule.WITHDRAWAL_FORGOTTEN.broken_by(withdrawal, retry)


def _check_advice(evidence: Evidence, call: Call) -> Iterator[Breach]:
    order = evidence.order
    is_named = any(region in call.message for region in order.doubtful_peers(call))
    if order.known_outages(call) and not (is_named and _ADVICE in call.message):
        yield Rule.REFUSAL_WITHOUT_ADVICE.broken_by(call)


def _cut_off(evidence: Evidence, change: Call, call: Call) -> list[str]:
    """Returns the regions that had to confirm a call, and cannot have received a change by then."""
    order = evidence.order
    return [
        region
        for region in evidence.schedule.regions
        if not order.can_travel(change, region, call.ended_s)
        and not order.can_confirm(call, region)
        and not order.possible_absences(call, region)
    ]
