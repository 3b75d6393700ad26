"""Guarantee 10: conditional writes have one winner, in every bucket that has not opted out."""

from __future__ import annotations

from itertools import combinations
from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import ABSENT, Kind

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence
    from rucket_platform.histories.regions.checks.key_model import KeyModel
    from rucket_platform.histories.regions.order import Order


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks the conditional writes of each key."""
    order = evidence.order
    for key in evidence.keys.values():
        writes = [
            write
            for write in key.of_kind(Kind.WRITE)
            if write.expected is not None and not _may_have_two_homes(order, write)
        ]
        yield from _check_winners(order, key, writes)
        for write in writes:
            if order.is_healthy(write):
                yield from _check_decision(key, write)


def _may_have_two_homes(order: Order, write: Call) -> bool:
    """Whether an operator has declared a region away that still had clients."""
    absences = order.schedule.possible_absences(write.started_s, order.end_s(write))
    return any(it.has_clients for it in absences)


def _check_winners(order: Order, key: KeyModel, writes: list[Call]) -> Iterator[Breach]:
    # A write without an acknowledgment has won too if the regions end up with its value.
    survivals = {it.found: it for it in key.reads if order.quiet_since_s(it) is not None}
    winners = [it for it in writes if it.is_done or it.value in survivals]
    for one, other in combinations(winners, 2):
        if one.expected == other.expected and not (
            _may_be_released(order, key, one, other) or _may_be_released(order, key, other, one)
        ):
            reads = [survivals[it.value] for it in (one, other) if not it.is_done]
            yield Rule.TWO_WINNERS.broken_by(one, other, *reads)


def _may_be_released(order: Order, key: KeyModel, first: Call, second: Call) -> bool:
    """Whether a deletion may have made a key absent again between two writes."""
    return (
        first.expected == ABSENT
        and first.started_s <= order.end_s(second)
        and any(
            not key.precedes(deletion, first) and deletion.started_s <= order.end_s(second)
            for deletion in key.writes_of(ABSENT)
        )
    )


def _check_decision(key: KeyModel, write: Call) -> Iterator[Breach]:
    """The home region must take the newest change in every region into account."""
    newest = key.current(write, asks_peers=True)
    holds = [change.value == write.expected for change in newest]
    if write.is_refused and all(holds):
        yield Rule.NO_WINNER.broken_by(*newest, write)
    elif write.is_done and not any(holds):
        is_race = any(change.expected == write.expected for change in newest)
        yield (Rule.TWO_WINNERS if is_race else Rule.CONDITION_IGNORED).broken_by(*newest, write)
