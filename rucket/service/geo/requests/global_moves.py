"""Orders a move or copy out of a ``Global`` bucket, whose deletions do not wait for the stream."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError, RegionUnreachableError, ServiceUnavailable
from rucket.ports.tasks import for_each_concurrently
from rucket.service.geo.moves.move_order import require_replacements
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.requests.placement import placement_of
from rucket.service.geo.sending.delivery import TIMEOUT_S
from rucket.service.geo.sending.peers import RESPONSE_TIMEOUT_S
from rucket.state.changes import RemovalChange
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, Move
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer

_COPY_WAIT_S: Final = RESPONSE_TIMEOUT_S + 1.0
"""Long enough to notice an unresponsive region, for which later copies then do not wait."""


async def prepare_global_move(
    context: ServiceContext, bucket: BucketInfo, key: str, move: Move
) -> None:
    """Delivers a move's replacement to the reachable regions, if the source's bucket is ``Global``.

    Raises:
        ServiceUnavailable: A reachable region has not stored the replacement.
    """
    coordinator = coordinator_of(context)
    if coordinator is None or placement_of(bucket).consistency != "Global":
        return
    deletion = RemovalChange(bucket.bucket_id, bucket.name, key, move=move)

    async def deliver(peer: Peer) -> None:
        region, outgoing = context.settings.region, coordinator.outgoing
        try:
            # A region that lacks the source may still receive it from its unfinished write.
            sender = region, context.index, outgoing
            delivery = partial(require_replacements, *sender, peer, [deletion], is_decider=True)
            await peer.wait_while_responsive(lambda: peer.messages.within(TIMEOUT_S, delivery()))
        except RegionUnreachableError:
            return  # Whatever sends the deletion to that region later repeats the check.
        except (OperatingError, TimeoutError) as error:
            raise ServiceUnavailable(
                f"Region {peer.name} has not stored the copy yet. Wait until the copy's "
                "replication status is COMPLETED."
            ) from error

    peers = list(coordinator.keys.peers.values())
    await for_each_concurrently(context.tasks, peers, deliver, len(peers))


async def announce_global_copy(
    context: ServiceContext, bucket_name: str, key: str, copy: Move
) -> None:
    """Lets the reachable regions repeat a copy from their own source, if its bucket is ``Global``.

    Many clients move an object by copying and deleting it, and that deletion would overtake the
    copy. The copy has already succeeded, so a region that does not respond receives it later.
    """
    coordinator = coordinator_of(context)
    if coordinator is None or (bucket_name, key) == (copy.bucket_name, copy.key):
        return
    bucket = context.index.read(lambda snapshot: find_bucket(snapshot, bucket_name))
    if bucket is None or placement_of(bucket).consistency != "Global":
        return
    deletion = RemovalChange(bucket.bucket_id, bucket.name, key, move=copy)
    sender = context.settings.region, context.index, coordinator.outgoing

    async def deliver(peer: Peer) -> None:
        with suppress(OperatingError, TimeoutError):
            delivery = partial(require_replacements, *sender, peer, [deletion])
            await peer.wait_while_responsive(lambda: peer.messages.within(_COPY_WAIT_S, delivery()))

    # The deletion contacts a region even if its stream is down or paused, so the copy does too.
    peers = list(coordinator.keys.peers.values())
    await for_each_concurrently(context.tasks, peers, deliver, len(peers))
