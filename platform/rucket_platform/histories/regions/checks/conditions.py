"""Guarantee 10: the conditional writes to a ``Global`` bucket have one winner.

Clients never delete the keys of such a bucket, so a condition holds at most once.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import PLACEMENT, Kind

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.checks.evidence import Evidence


def check(evidence: Evidence) -> Iterator[Breach]:
    """Checks each group of writes with the same key and condition."""
    for (bucket, _), key in evidence.keys.items():
        if not (key.calls and _is_known_as_global(evidence, bucket, key.calls[0])):
            continue
        races: dict[str, list[Call]] = {}
        for write in key.of_kind(Kind.WRITE):
            if write.expected is not None:
                races.setdefault(write.expected, []).append(write)
        settled = [read for read in key.reads if evidence.order.quiet_since_s(read) is not None]
        for expected, writes in races.items():
            winners = [write for write in writes if write.is_done]
            losers = {write.value: write for write in writes if not write.is_done}
            if len(winners) > 1:
                yield Rule.TWO_WINNERS.broken_by(*winners)
            for read in settled:
                if winners and read.found in losers:
                    yield Rule.TWO_WINNERS.broken_by(*winners, losers[read.found], read)
            for refused in (write for write in writes if write.is_refused):
                rivals = [it for it in key.changes[1:] if it.started_s <= refused.ended_s]
                sources = key.writes_of(expected)
                if all(it.is_done for it in sources) and all(
                    it in sources or (it.is_done and key.precedes(it, sources[0])) for it in rivals
                ):
                    yield Rule.NO_WINNER.broken_by(*sources, refused)


def _is_known_as_global(evidence: Evidence, bucket: str, call: Call) -> bool:
    """Whether all regions certainly knew before a call that a bucket is ``Global``."""
    return any(
        placement.is_done
        and all(
            evidence.order.has_arrived(placement, it, call.started_s)
            for it in evidence.schedule.regions
        )
        for placement in evidence.setting(bucket, PLACEMENT).writes[1:]
    )
