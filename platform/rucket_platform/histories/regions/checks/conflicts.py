"""Guarantee 6: a change that loses is listed as a conflict, until the setting is stored again."""

from __future__ import annotations

from itertools import permutations
from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import ConflictReport, Evidence
    from rucket_platform.histories.regions.checks.setting_model import SettingModel
    from rucket_platform.histories.regions.order import Order


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks each report of the conflicts."""
    for report in evidence.reports:
        yield from _check_missing(evidence, report)
        yield from _check_surplus(evidence, report)


def _check_missing(evidence: Evidence, report: ConflictReport) -> Iterator[Breach]:
    order, listing = evidence.order, report.calls[0]
    for name, setting in evidence.settings.items():
        if any(evidence.concerns(entry, *name) for entry in report.entries):
            continue
        writes = [write for write in setting.writes[1:] if write.started_s < listing.started_s]
        last = [
            write
            for write in writes
            if write.is_done
            and not any(it is not write and order.may_have_seen(it, write) for it in writes)
        ]
        for change, other in permutations(last, 2):
            # A repetition that a change follows has lost nothing.
            is_lost = other in setting.changes or order.precedes(change, other)
            if change.value != other.value and change in setting.changes and is_lost:
                yield Rule.CONFLICT_UNLISTED.broken_by(change, other, listing)


def _check_surplus(evidence: Evidence, report: ConflictReport) -> Iterator[Breach]:
    for listing in report.calls:
        for entry in listing.entries:
            last = [
                _resolution(evidence.order, setting, listing)
                for name, setting in evidence.settings.items()
                if evidence.concerns(entry, *name)
            ]
            if last and None not in last:
                detail = f"{entry.subject}, {entry.item}, {entry.reason}"
                calls = [call for writes in last for call in writes or ()]
                yield Rule.CONFLICT_STAYS.broken_by(*calls, listing, detail=detail)


def _resolution(order: Order, setting: SettingModel, listing: Call) -> list[Call] | None:
    """Returns the request that ended all conflicts of a setting, or None if one may remain.

    The list is empty if the setting never had a conflict.
    """
    calls = [call for call in setting.calls if call.started_s < listing.started_s]
    if not calls:
        return []
    *earlier, last = calls
    earlier = [it for it in earlier if not (it.is_refused and order.is_healthy(it))]
    if last.is_refused and order.is_healthy(last) and all(order.saw(last, it) for it in earlier):
        return _resolution(order, setting, last)
    if last.is_done and order.is_healthy(last) and all(order.saw(last, it) for it in earlier):
        return [last] if earlier else []
    return None
