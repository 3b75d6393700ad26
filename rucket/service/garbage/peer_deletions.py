"""Validates blob deletion requests from other nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket import blob_deletion
from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.names import BlobId
    from rucket.service.context import ServiceContext

BARRIER_S_MAX: Final = 2.0


async def permit_peer_deletion(
    context: ServiceContext, blob_ids: Sequence[BlobId]
) -> blob_deletion.Permit:
    """Permits the deletion of the requested blobs, except those that the index still references.

    If the node cannot bring its index up to date, it deletes all requested blobs. This is necessary
    because a node with a full disk must free space before it can apply the commands that dropped
    the references.
    """
    assert context.cluster is not None, "only nodes of a cluster have peers"
    permit = await context.index.look_up(blob_deletion.permit_peer_request, blob_ids)
    if len(permit.blob_ids) == len(blob_ids):
        return permit
    try:
        await context.tasks.within(BARRIER_S_MAX, context.cluster.read_barrier())
    except OperatingError, TimeoutError:
        return blob_deletion.permit_peer_request(None, blob_ids)
    return await context.index.look_up(blob_deletion.permit_peer_request, blob_ids)
