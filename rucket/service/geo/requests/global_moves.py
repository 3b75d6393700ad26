"""Orders a move out of a ``Global`` bucket, whose deletions do not wait for the stream."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import OperatingError, RegionUnreachableError, ServiceUnavailable
from rucket.ports.tasks import for_each_concurrently
from rucket.service.geo.moves.move_order import require_replacements
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.requests.placement import placement_of
from rucket.service.geo.sending.delivery import TIMEOUT_S
from rucket.state.changes import RemovalChange

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, Move
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer


async def prepare_global_move(
    context: ServiceContext, bucket: BucketInfo, key: str, move: Move
) -> None:
    """Delivers a move's replacement to the reachable regions, if the source's bucket is ``Global``.

    Raises:
        ServiceUnavailable: A region has the source, and has not stored the replacement.
    """
    coordinator = coordinator_of(context)
    if coordinator is None or placement_of(bucket).consistency != "Global":
        return
    deletion = RemovalChange(bucket.bucket_id, bucket.name, key, move=move)

    async def deliver(peer: Peer) -> None:
        region, outgoing = context.settings.region, coordinator.outgoing
        try:
            delivery = require_replacements(region, context.index, outgoing, peer, [deletion])
            await peer.messages.within(TIMEOUT_S, delivery)
        except RegionUnreachableError:
            return  # Whatever sends the deletion to that region later repeats the check.
        except (OperatingError, TimeoutError) as error:
            raise ServiceUnavailable(
                f"Region {peer.name} has not stored the copy yet. Wait until the copy's "
                "replication status is COMPLETED."
            ) from error

    peers = list(coordinator.keys.peers.values())
    await for_each_concurrently(context.tasks, peers, deliver, len(peers))
