"""Reports what a grant must follow in this region, and stores the requests of incoming grants."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.messages.region_messages import BatchResponse
from rucket.model.setting_requests import Dependency
from rucket.ports.jobs import JobName
from rucket.service.commits import committed, new_commit_id
from rucket.service.context import GatewayContext
from rucket.service.geo.permissions.reported_positions import position_after
from rucket.service.geo.permissions.unsent_writes import list_unsent_writes, unnoticed_overwrites
from rucket.state.commands import MergeEntities
from rucket.state.job_controls import PAUSED
from rucket.state.regions.entities import find_entity
from rucket.state.regions.removals import last_removal_hlc
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from rucket.model.messages.region_messages import Batch
    from rucket.model.setting_requests import DependencyQuery, UnsentWrites
    from rucket.service.context import ServiceContext

_REQUESTS_PER_COMMAND: Final = 200


async def local_dependency(
    context: ServiceContext, scope: str, own: UnsentWrites, others: UnsentWrites
) -> Dependency:
    """Returns what a grant must follow here in a bucket, or in all buckets if `scope` is empty.

    Args:
        own, others: The unsent writes of this region, and of the other regions.
    """
    if context.cluster is not None:
        await context.cluster.read_barrier()
    overwrites: dict[str, int] = {}
    if others.writes:
        region = context.settings.region
        overwrites = await context.index.query(unnoticed_overwrites, region, others.writes)
    # A version that has arrived since that query has become part of the last removal.
    with context.index.snapshot() as snapshot:
        if own and not others.is_complete:
            overwrites = {scope: applied_position(snapshot)[1]}
        removal_hlc = last_removal_hlc(snapshot, scope)
    position = await position_after(context, max([removal_hlc, *overwrites.values()]))
    return Dependency(removal_hlc, position, overwrites)


async def report_dependency(
    context: ServiceContext, scope: str, query: DependencyQuery
) -> BatchResponse:
    """Responds to a granting region. A paused region sends nothing, so no grant waits for it."""
    open_log = context.open_log if isinstance(context, GatewayContext) else None
    own = await list_unsent_writes(context, open_log, scope, query.regions)
    dependency = await local_dependency(context, scope, own, query.unsent)
    if context.index.read(PAUSED[JobName.REGION_REPLICATION].exists):
        return BatchResponse((), unsent=own)
    return BatchResponse((), dependency=dependency, unsent=own)


async def store_requests(context: ServiceContext, batch: Batch) -> None:
    """Stores the requests of a batch. This must precede the merge of its rows."""
    if not batch.requests:
        return
    with context.index.snapshot() as snapshot:
        new = [
            each
            for each in batch.requests
            if (stored := find_entity(snapshot, each.key)) is None or stored.hlc < each.hlc
        ]
    for start in range(0, len(new), _REQUESTS_PER_COMMAND):
        entities = tuple(new[start : start + _REQUESTS_PER_COMMAND])
        committed(await context.commits.commit(MergeEntities(new_commit_id(context), entities)))
