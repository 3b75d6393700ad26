"""Guarantee 3: a rename does not leave another region without the data.

A deletion never overtakes an earlier copy of its object. If it overtakes another write, which may
be an upload of the same data, the deleted data stays recoverable until that write has arrived. A
plain deletion contacts no other region, so it follows only the writes of its own region.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import ABSENT, Kind

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence
    from rucket_platform.histories.regions.checks.key_model import KeyModel


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks what a region had when it showed the deletion of another region."""
    for key in evidence.keys.values():
        for miss in key.misses:
            deletions = [change for change in key.current(miss) if change.value == ABSENT]
            if len(deletions) != 1 or deletions[0].region == miss.region:
                continue
            for write, read in _overtaken_writes(evidence, deletions[0], miss):
                if write.source == miss.item:
                    yield Rule.COPY_OVERTAKEN.broken_by(write, *deletions, miss, read)
                else:
                    yield from _check_recovery(evidence, key, deletions[0], (miss, write, read))


def _overtaken_writes(
    evidence: Evidence, deletion: Call, miss: Call
) -> Iterator[tuple[Call, Call]]:
    """Yields each earlier write that was absent after a miss, with the read that shows it."""
    for (bucket, _), key in evidence.keys.items():
        for write in key.changes if bucket == miss.subject else ():
            is_earlier = write.region == deletion.region and write.ended_s <= deletion.started_s
            if not (is_earlier and write.is_done and write.value and write.item != miss.item):
                continue
            for read in (*key.misses, *key.reads):
                shown = [it for it in key.writes_of(read.found) if it.started_s <= read.ended_s]
                is_later = read.region == miss.region and read.started_s >= miss.ended_s
                if is_later and all(key.precedes(it, write) for it in shown):
                    yield write, read


def _check_recovery(
    evidence: Evidence, key: KeyModel, deletion: Call, calls: tuple[Call, Call, Call]
) -> Iterator[Breach]:
    miss, _, read = calls
    deleted, *others = key.current(deletion)
    if others or deletion.version or not deleted.value:
        return
    if not evidence.order.has_arrived(deleted, miss.region, deletion.started_s):
        return
    for listing in evidence.history.of_kind(Kind.LIST_CONFLICTS):
        is_between = miss.ended_s <= listing.started_s and listing.ended_s <= read.started_s
        kept = {(it.subject, it.item, it.etag) for it in listing.entries}
        is_kept = (deleted.subject, deleted.item, deleted.etag) in kept
        if listing.region == miss.region and listing.is_done and is_between and not is_kept:
            yield Rule.OVERTAKING_DATA_LOST.broken_by(deleted, deletion, listing, *calls)
