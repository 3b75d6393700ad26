"""Guarantees 2 and 6: all regions give the same responses once they have caught up."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import QUERIES, Kind

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence

_OBJECT_QUERIES = frozenset({Kind.READ, Kind.READ_ATTRIBUTE, Kind.LIST_VERSIONS})


def check(evidence: Evidence) -> Iterator[Breach]:
    """Compares equal queries. Each region may list other conflicts."""
    for _, reason in evidence.schedule.stalls:
        yield Rule.NEVER_SETTLES.broken_by(detail=reason)
    firsts: dict[object, Call] = {}
    for call in evidence.history.of_kind(*(QUERIES - {Kind.LIST_CONFLICTS})):
        since_s = evidence.order.quiet_since_s(call)
        if since_s is None or call.is_unknown:
            continue
        query = since_s, call.kind, call.subject, call.item, call.attribute, call.actor
        first = firsts.setdefault(query, call)
        if _result(first) != _result(call):
            rule = Rule.OBJECTS_DIFFER if call.kind in _OBJECT_QUERIES else Rule.SETTINGS_DIFFER
            differing = sorted(set(first.entries) ^ set(call.entries))
            detail = ", ".join(" ".join(filter(None, entry)) for entry in differing)
            yield rule.broken_by(first, call, detail=detail)


def _result(call: Call) -> object:
    return call.status, call.found, call.body, call.entries
