"""Guarantee 4: a copy, or a change to tags, an ACL or a lock, uses the newest version."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import ABSENT, ACL, HOLD, PUBLIC, Kind

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence
    from rucket_platform.histories.regions.checks.key_model import KeyModel
    from rucket_platform.histories.regions.order import Order

_LOOSENING = frozenset({(ACL, PUBLIC), (HOLD, ABSENT)})
_NOT_FOUND = frozenset({"NoSuchKey", "MethodNotAllowed"})


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks the responses to such changes, and the attributes that the objects end up with."""
    order = evidence.order
    for key in evidence.keys.values():
        for call in (*key.of_kind(Kind.SET_ATTRIBUTE), *key.of_kind(Kind.COPY)):
            if call.kind is Kind.COPY or not call.version:
                yield from _check_response(evidence.source_of(call), call)
        for query in key.of_kind(Kind.READ_ATTRIBUTE):
            since_s = order.quiet_since_s(query)
            reads = [
                read
                for read in key.reads
                if read.region == query.region and order.quiet_since_s(read) == since_s
            ]
            if since_s is not None and reads and not query.is_unknown:
                for write in key.writes_of(reads[0].found):
                    yield from _check_value(key, order, write, query)


def targets(key: KeyModel, change: Call) -> list[Call]:
    """Returns the writes to whose version a change of an attribute may apply."""
    if change.version:
        return [write for write in key.changes if write.version == change.version]
    return [write for write in key.current(change, asks_peers=True) if write.value]


def possible_values(
    key: KeyModel, order: Order, write: Call, attribute: str, query: Call
) -> dict[Call, str]:
    """Returns the requests that may determine an attribute after the regions have caught up."""
    changes = [
        change
        for change in key.of_kind(Kind.SET_ATTRIBUTE)
        if change.attribute == attribute
        and not change.is_refused
        and change.started_s < query.started_s
        and write in targets(key, change)
    ]
    certain = [change for change in changes if change.is_done and targets(key, change) == [write]]
    values = {} if certain else {write: write.attributes.get(attribute, ABSENT)}
    for change in changes:
        if not any(_replaces(order, later, change) for later in certain):
            values[change] = change.value
    return values


def _replaces(order: Order, later: Call, earlier: Call) -> bool:
    """A request that opens or releases an object replaces only the changes that it has seen."""
    if not order.precedes(earlier, later):
        return False
    if (later.attribute, later.value) not in _LOOSENING or order.saw(later, earlier):
        return True
    return not later.version and earlier.is_done and order.reaches(later, earlier.region)


def _check_response(key: KeyModel, call: Call) -> Iterator[Breach]:
    newest = key.current(call, asks_peers=True)
    is_wrongly_missing = call.code in _NOT_FOUND and all(change.value for change in newest)
    if is_wrongly_missing or (call.is_done and not any(change.value for change in newest)):
        yield Rule.NEWEST_IGNORED.broken_by(*newest, call)


def _check_value(key: KeyModel, order: Order, write: Call, query: Call) -> Iterator[Breach]:
    values = possible_values(key, order, write, query.attribute, query)
    if query.found not in values.values():
        yield Rule.ATTRIBUTE_MISSED.broken_by(write, *values, query)
