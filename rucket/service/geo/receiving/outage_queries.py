"""Responds to a region that needs help with a third region, which does not confirm."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.messages.region_messages import BatchResponse
from rucket.service.commits import new_commit_id
from rucket.service.geo.progress.new_items import is_withheld, note_name, withhold_items
from rucket.service.geo.progress.unconfirmed_changes import unconfirmed_changes, update_changes

if TYPE_CHECKING:
    from rucket.model.messages.confirmation_messages import OutageQuery
    from rucket.service.context import ServiceContext


async def respond_to_outage(context: ServiceContext, query: OutageQuery) -> BatchResponse:
    """Stores the notes that the query asks for, and reports the items that are still withheld."""
    region = query.region
    if region not in context.settings.other_regions:
        return BatchResponse(())
    await withhold_items(context, region, query.created)
    if context.cluster is not None:
        await context.cluster.read_barrier()
    with context.index.snapshot() as snapshot:
        withheld = tuple(item for item in query.checked if is_withheld(snapshot, region, item))
        repeated = [
            name
            for change in query.unconfirmed
            for name, earlier in unconfirmed_changes(snapshot, region, change.item)
            if earlier == change
        ]
    stored = {
        note_name(region, each.item) + new_commit_id(context): each for each in query.unconfirmed
    }
    await update_changes(context, stored=stored, deleted=repeated)
    return BatchResponse((), withheld=withheld)
