"""Distinguishes the removal of the last peer from a start without the `[geo]` settings.

The stored comparisons show which regions were peers. A `geo.regions` list that contains only this
region removes those peers. If the list is missing, replication may resume, and would then carry
this region's deletions to the peers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.commits import store_notes
from rucket.service.geo.comparison.notes import PAIRS, PairState, commit_notes, pair_states
from rucket.service.geo.membership.closing import closure_deletions
from rucket.service.geo.permissions.grant_order import forget_removed_regions
from rucket.state.regions.restore_notes import REJOIN_DEADLINE, REJOIN_STREAM, may_rejoin
from rucket.state.regions.serving import CLOSURE, STREAM, Reason

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext


def unconfigured_peers(context: ServiceContext) -> list[str]:
    """Returns the regions that were peers, if `[geo]` is missing."""
    if context.settings.other_regions or context.settings.region_rank is not None:
        return []
    return [name for name, state in context.index.read(pair_states).items() if state.reports]


async def record_removal_of_peers(context: ServiceContext) -> None:
    """Stops expecting a rejoin if `geo.regions` lists only this region.

    Grants that wait for a removed region are marked as lost.
    """
    await forget_removed_regions(context)
    if context.settings.other_regions or context.settings.region_rank is None:
        return
    states = context.index.read(pair_states)
    if notes := [PAIRS[name].update(PairState()) for name in states if states[name].reports]:
        await commit_notes(context, *notes)
    if context.index.read(lambda snapshot: may_rejoin(snapshot, context.clock.wall_ms())):
        await store_notes(context, REJOIN_STREAM, REJOIN_DEADLINE.update(0))
    if (closure := context.index.read(CLOSURE.read)) and closure.reason != Reason.RESTORING:
        await store_notes(context, STREAM, *closure_deletions(context))
