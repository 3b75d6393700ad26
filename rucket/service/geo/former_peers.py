"""Distinguishes the removal of the last peer from a start without the `[geo]` settings.

The stored comparisons show which regions were peers. A `geo.regions` list that contains only this
region removes those peers. If the list is missing, replication may resume, and would then carry
this region's deletions to the peers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.service.geo.comparison.notes import PairState, commit_notes, pair_note, pair_states
from rucket.service.geo.grant_order import forget_removed_regions

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

DEFAULT_REJOIN_MS: Final = 30 * 24 * 60 * 60 * 1000


def unconfigured_peers(context: ServiceContext, rejoin_ms: int) -> list[str]:
    """Returns the regions that were peers within the last `rejoin_ms`, if `[geo]` is missing."""
    if context.settings.other_regions or context.settings.region_rank is not None:
        return []
    since_ms = context.clock.wall_ms() - rejoin_ms
    return [
        name
        for name, state in context.index.read(pair_states).items()
        if any(report.finished_ms > since_ms for report in state.reports)
    ]


async def record_removal_of_peers(context: ServiceContext) -> None:
    """Discards the stored comparisons if `geo.regions` lists only this region.

    Grants that wait for a removed region are marked as lost.
    """
    await forget_removed_regions(context)
    if context.settings.other_regions or context.settings.region_rank is None:
        return
    states = context.index.read(pair_states)
    if notes := [pair_note(name, PairState()) for name in states if states[name].reports]:
        await commit_notes(context, *notes)
