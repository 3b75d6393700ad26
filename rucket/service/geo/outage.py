"""Finds out why a peer does not confirm changes, what it has not sent, and which rules wait."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.suspensions import active_lifecycle
from rucket.model.errors import OperatingError
from rucket.model.messages.backlog_messages import BacklogReport
from rucket.model.messages.region_messages import BARRIER, Batch
from rucket.service.geo.progress.status import GuaranteesView, view_regions
from rucket.service.geo.progress.stream_notes import (
    AWAY,
    EXPIRY_WAIVER,
    REFUSED,
    STATE,
    STREAM_PREFIX,
    UNREACHABLE,
)
from rucket.service.geo.progress.unconfirmed_changes import count_unconfirmed_items
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.requests.placement import home_of
from rucket.service.geo.sending.peers import RESPONSE_TIMEOUT_S
from rucket.service.geo.sending.reachability import (
    is_paused,
    is_stream_unreachable,
    responsive_peers,
)
from rucket.service.geo.serving.serving_status import view_serving
from rucket.service.s3.buckets import iter_buckets

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.service.context import GatewayContext, ServiceContext
    from rucket.service.geo.progress.status import GeoView, OtherRegionView
    from rucket.service.geo.sending.peers import Peer

_REPORT_TIMEOUT_S: Final = 4.0
"""Long enough to notice an unresponsive region, for which later requests then do not wait."""

_MS_PER_S: Final = 1000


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
        obstacle = await find_obstacle(context, region.name, peer)
        return msgspec.structs.replace(
            region,
            incoming=incoming,
            held_buckets=held_count,
            obstacle=obstacle,
            is_paused=context.index.read(is_paused),
            unconfirmed_changes=await context.index.query(count_unconfirmed_items, region.name),
        )

    spawn = context.tasks.spawn
    if asks_peers:
        running = [spawn(complete(each), "ask region") for each in view.regions]
        regions = [await each for each in running]
    else:
        regions = [await complete(each) for each in view.regions]
    serving = await context.index.query(view_serving, context.settings, context.clock.wall_ms())
    guarantees = view.guarantees
    if guarantees is not None and guarantees.in_force:
        guarantees = _view_guarantees(regions)
    return msgspec.structs.replace(
        view, regions=tuple(regions), serving=serving, guarantees=guarantees
    )


def _view_guarantees(regions: Sequence[OtherRegionView]) -> GuaranteesView:
    reasons = []
    for region in regions:
        if region.away_since_ms is not None:
            reasons.append(f"region {region.name} is declared away")
        elif region.obstacle or region.unconfirmed_changes:
            reasons.append(f"region {region.name} does not confirm changes")
    return GuaranteesView(in_force=not reasons, reason=", and ".join(reasons))


async def find_obstacle(context: ServiceContext, region: str, peer: Peer | None) -> str:
    """Returns why changes cannot succeed with a peer, and the remedy. Empty if they can.

    A peer that is away has no obstacle, because changes succeed without it.
    """
    with context.index.snapshot() as snapshot:
        if AWAY.exists(snapshot, STREAM_PREFIX + region):
            return ""
        if is_paused(snapshot):
            return (
                "Replication is paused in this region. Run `rucket admin job resume "
                "region-replication`."
            )
        stream = STATE.read(snapshot, STREAM_PREFIX + region)
    away = f"If it is down and has no clients, run `rucket geo away {region}`."
    if (peer is not None and peer.is_unresponsive) or (stream and stream.state == UNREACHABLE):
        return (
            "The region does not respond. Check its servers and the link, and that both regions "
            f"have the same geo.secret. {away}"
        )
    if stream is None:
        return ""
    # A region whose disks are full refuses objects, and still confirms changes.
    if stream.state == REFUSED and not await _commits_barrier(context, peer):
        return f"The region refuses requests. Run `rucket geo status` there. {away}"
    if (skew_s := abs(stream.ahead_ms) / _MS_PER_S) > RESPONSE_TIMEOUT_S:
        return (
            f"The region's clock is {skew_s:,.0f} s {'behind' if stream.ahead_ms > 0 else 'ahead'}"
            ". Check NTP in both regions."
        )
    return ""


async def _commits_barrier(context: ServiceContext, peer: Peer | None) -> bool:
    if peer is None:
        return False
    try:
        await peer.ask(peer.region.send_changes, Batch(context.settings.region, (), (BARRIER,)))
    except OperatingError:
        return False
    return True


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

    Once lifecycle rules no longer wait for the peer, only the buckets whose home it is are
    affected.
    """
    with context.index.snapshot() as snapshot:
        stream = STATE.read(snapshot, STREAM_PREFIX + region)
        is_refused = stream is not None and stream.state == REFUSED
        is_away = EXPIRY_WAIVER.exists(snapshot, STREAM_PREFIX + region)
        if not (is_away or is_refused or is_stream_unreachable(snapshot, region)):
            return 0
    homes = {region} if is_away else {region, context.settings.region}
    count = 0
    async for bucket in iter_buckets(context):
        count += active_lifecycle(bucket) is not None and home_of(context.settings, bucket) in homes
    return count
