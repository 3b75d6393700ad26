"""Guarantees 2, 3, 6 and 10: the versions that must stay, and the versions that must not."""

from __future__ import annotations

import math
from itertools import pairwise
from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import ENABLED, LOCKS, VERSIONING, Kind
from rucket_platform.histories.regions.checks.attributes import possible_values

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence
    from rucket_platform.histories.regions.checks.key_model import KeyModel


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks each list of versions that was read after the regions had caught up."""
    restored_s = {
        (it.subject, it.item): it.started_s for it in evidence.history.of_kind(Kind.RESTORE)
    }
    for listing in evidence.history.of_kind(Kind.LIST_VERSIONS):
        report = evidence.report_at(listing)
        if report is None or not listing.is_done:
            continue
        kept = {(it.subject, it.item, it.etag) for it in (*listing.entries, *report.entries)}
        for (bucket, name), key in evidence.keys.items():
            is_restored = restored_s.get((bucket, name), math.inf) < listing.ended_s
            if bucket != listing.subject or is_restored:
                continue
            for change in key.changes[1:]:
                if not change.is_done or change.ended_s > listing.started_s:
                    continue
                if change.version:
                    yield from _check_version(evidence, key, change, listing)
                elif change.value and (bucket, name, change.etag) not in kept:
                    yield from _check_loss(evidence, key, change, listing)
    for calls in evidence.history.by_item(Kind.RESTORE, Kind.READ).values():
        for restore, read in pairwise(calls):
            if restore.kind is Kind.RESTORE and restore.is_done and read.etag != restore.etag:
                yield Rule.NOT_RESTORED.broken_by(restore, read)


def _check_version(
    evidence: Evidence, key: KeyModel, write: Call, listing: Call
) -> Iterator[Breach]:
    removals = [it for it in key.removals(write) if it.started_s < listing.started_s]
    entries = [it for it in listing.entries if (it.item, it.version) == (write.item, write.version)]
    if entries:
        for removal in removals:
            if key.is_final(removal, write):
                yield Rule.DELETED_VERSION_STAYS.broken_by(write, removal, listing)
        if entries[0].etag != write.etag:
            yield Rule.WRONG_DATA.broken_by(write, listing)
    elif not removals:
        yield Rule.VERSION_LOST.broken_by(write, listing)
    elif write.value:
        for lock in LOCKS:
            values = possible_values(key, evidence.order, write, lock, listing)
            if all(values.values()):
                yield Rule.LOCK_DEFEATED.broken_by(write, *values, *removals, listing)


def _check_loss(evidence: Evidence, key: KeyModel, write: Call, listing: Call) -> Iterator[Breach]:
    """Checks that a version without an ID was replaced by a request that may have seen it."""
    order = evidence.order
    rivals = [
        change
        for change in key.changes[1:]
        if change is not write
        and not change.version
        and change.started_s < listing.started_s
        and not key.precedes(change, write)
    ]
    switches = evidence.setting(write.subject, VERSIONING).writes[1:]
    if all(switch.value == ENABLED for switch in switches):
        for switch in switches:
            if (
                switch.is_done
                and switch.ended_s < listing.started_s
                and key.current(switch) == [write]
            ):
                yield Rule.ORIGINAL_DESTROYED.broken_by(write, switch, *rivals[:2], listing)
                return
    blind = [rival for rival in rivals if not order.may_have_seen(rival, write)]
    # A region that has already replaced the write unseen never shows it to a later request.
    winners = [rival for rival in blind if rival.is_done and key.precedes(write, rival)]
    if all(
        rival in blind or any(it.region == rival.region and order.saw(rival, it) for it in winners)
        for rival in rivals
    ):
        yield Rule.DATA_LOST.broken_by(write, *blind[:2], listing)
