"""Finds out what a peer has not sent yet, and which lifecycle rules wait for that peer."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.suspensions import active_lifecycle
from rucket.model.errors import OperatingError
from rucket.model.messages.backlog_messages import BacklogReport
from rucket.service.geo.progress.status import view_regions
from rucket.service.geo.progress.stream_notes import AWAY, REFUSED, STATE, STREAM_PREFIX
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.requests.placement import home_of
from rucket.service.geo.sending.reachability import is_stream_unreachable, responsive_peers
from rucket.service.geo.serving.serving_status import view_serving
from rucket.service.s3.buckets import iter_buckets

if TYPE_CHECKING:
    from rucket.service.context import GatewayContext, ServiceContext
    from rucket.service.geo.progress.status import GeoView, OtherRegionView
    from rucket.service.geo.sending.peers import Peer

_REPORT_TIMEOUT_S: Final = 4.0
"""Long enough to notice an unresponsive region, for which later requests then do not wait."""


async def view_status(context: GatewayContext, *, asks_peers: bool) -> GeoView:
    """Returns the status of the regions, including the buckets that each peer holds up.

    Args:
        asks_peers: Whether to ask the responsive peers for the changes that they have not sent.
    """
    view, coordinator = await view_regions(context), coordinator_of(context)

    async def complete(region: OtherRegionView) -> OtherRegionView:
        peer = None if coordinator is None else coordinator.keys.peers[region.name]
        incoming = await incoming_backlog(context, peer) if asks_peers else None
        held_count = await count_held_buckets(context, region.name)
        return msgspec.structs.replace(region, incoming=incoming, held_buckets=held_count)

    spawn = context.tasks.spawn
    if asks_peers:
        running = [spawn(complete(each), "ask region") for each in view.regions]
        regions = [await each for each in running]
    else:
        regions = [await complete(each) for each in view.regions]
    serving = await context.index.query(view_serving, context.settings, context.clock.wall_ms())
    return msgspec.structs.replace(view, regions=tuple(regions), serving=serving)


async def incoming_backlog(context: ServiceContext, peer: Peer | None) -> BacklogReport:
    """Asks a peer for its backlog. The report is unknown if the peer cannot provide one."""
    if peer is None or not responsive_peers(context, [peer]):
        return BacklogReport()
    try:
        return await peer.wait_while_responsive(
            lambda: peer.call(peer.requests, _REPORT_TIMEOUT_S, peer.region.read_backlog)
        )
    except OperatingError:
        return BacklogReport()


async def count_held_buckets(context: ServiceContext, region: str) -> int:
    """Returns the number of buckets whose objects cannot expire while a peer is unavailable.

    Once the peer is away, only the buckets whose home it is are affected.
    """
    with context.index.snapshot() as snapshot:
        stream = STATE.read(snapshot, STREAM_PREFIX + region)
        is_refused = stream is not None and stream.state == REFUSED
        is_away = AWAY.exists(snapshot, STREAM_PREFIX + region)
        if not (is_away or is_refused or is_stream_unreachable(snapshot, region)):
            return 0
    homes = {region} if is_away else {region, context.settings.region}
    count = 0
    async for bucket in iter_buckets(context):
        count += active_lifecycle(bucket) is not None and home_of(context.settings, bucket) in homes
    return count
