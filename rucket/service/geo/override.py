"""Lets an operator end a region's catch-up, with `rucket geo serve`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import InvalidRequest, OperatingError
from rucket.model.messages.region_messages import BARRIER, Batch
from rucket.ports.tasks import for_each_concurrently
from rucket.service.commits import store_notes
from rucket.service.geo.membership.closing import PeerReport, check_report, open_region
from rucket.service.geo.membership.joining import current_closure
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.serving.serving_status import view_serving
from rucket.state.regions.serving import FIRST_DEPLOYMENT, STREAM, Reason

if TYPE_CHECKING:
    from rucket.model.messages.serving_messages import ServingView
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer


class ServeRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An operator's request to end the catch-up.

    Attributes:
        first_deployment: Whether to stop waiting only for silent peers, because no region has had
            data yet. A peer that responds can still keep this region closed, or close it again.
    """

    dry_run: bool = False
    first_deployment: bool = False


async def serve_now(context: ServiceContext, request: ServeRequest) -> ServingView:
    """Ends or shortens the catch-up, if there is one. Returns the resulting state.

    Raises:
        InvalidRequest: The request cannot make this region serve clients.
    """
    settings, now_ms = context.settings, context.clock.wall_ms()
    if (closure := current_closure(context)) is not None:
        if request.first_deployment and closure.reason != Reason.NEW:
            raise InvalidRequest(
                "This is not a first deployment, because this region has old state. Run `rucket "
                "geo status` to see what the region waits for."
            )
        if request.first_deployment and not request.dry_run:
            await store_notes(context, STREAM, FIRST_DEPLOYMENT.update(b""))
        elif not request.dry_run:
            silent = await _end_absences(context)
            await open_region(context, closure, silent, is_override=True)
    return await context.index.query(view_serving, settings, now_ms)


async def _end_absences(context: ServiceContext) -> dict[str, bool]:
    """Makes the peers stop skipping this region. Returns the silent peers, for `open_region`."""
    coordinator, local, silent = coordinator_of(context), context.settings.region, {}
    peers = [] if coordinator is None else list(coordinator.keys.peers.values())

    async def ask(peer: Peer) -> None:
        try:
            handshake = await peer.ask(peer.region.handshake, local)
            if not handshake.joined_as:
                silent[peer.name] = False
                return
            since_ms = (handshake.absences or {}).get(local, 0)
            barrier = Batch(local, (), (BARRIER,), ends_absence_ms=since_ms)
            await peer.ask(peer.region.send_changes, barrier)
        except OperatingError:
            silent[peer.name] = True
        else:
            await check_report(context, PeerReport(peer.name, 0, handshake.outdated_hlc))

    await for_each_concurrently(context.tasks, peers, ask, len(peers))
    return silent
