"""Reports what a grant must follow in this region, and stores the requests of incoming grants."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.feature_versions import GUARANTEES_VERSION
from rucket.model.messages.region_messages import BatchResponse
from rucket.model.records import StreamPosition
from rucket.model.setting_requests import Dependency
from rucket.ports.jobs import JobName
from rucket.service.commits import committed, new_commit_id
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import MergeEntities
from rucket.state.job_controls import PAUSED
from rucket.state.regions.entities import find_entity
from rucket.state.regions.removals import last_removal_hlc
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from rucket.model.messages.region_messages import Batch
    from rucket.service.context import ServiceContext

_REQUESTS_PER_COMMAND: Final = 200


async def local_dependency(context: ServiceContext, bucket_name: str) -> Dependency:
    """Returns this region's last removal in a bucket, or in all buckets if the name is empty."""
    if context.cluster is not None:
        await context.cluster.read_barrier()
    with context.index.snapshot() as snapshot:
        position = StreamPosition(*applied_position(snapshot))
        return Dependency(last_removal_hlc(snapshot, bucket_name), position)


async def report_dependency(context: ServiceContext, bucket_name: str) -> BatchResponse:
    """Responds to a granting region. A paused region sends nothing, so no grant waits for it."""
    dependency = await local_dependency(context, bucket_name)
    is_paused = context.index.read(PAUSED[JobName.REGION_REPLICATION].exists)
    return BatchResponse((), dependency=None if is_paused else dependency)


async def store_requests(context: ServiceContext, batch: Batch) -> None:
    """Stores the requests of a batch. This must precede the merge of its rows."""
    if not batch.requests:
        return
    with context.index.snapshot() as snapshot:
        if cluster_version(snapshot) < GUARANTEES_VERSION:
            return
        new = [
            each
            for each in batch.requests
            if (stored := find_entity(snapshot, each.key)) is None or stored.hlc < each.hlc
        ]
    for start in range(0, len(new), _REQUESTS_PER_COMMAND):
        entities = tuple(new[start : start + _REQUESTS_PER_COMMAND])
        committed(await context.commits.commit(MergeEntities(new_commit_id(context), entities)))
