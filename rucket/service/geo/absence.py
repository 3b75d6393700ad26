"""Lets an operator declare an unavailable region *away*, so that lifecycle rules run without it.

The declaration is a note of this region, and waives only the wait of its lifecycle rules
(`rucket.service.geo.recovery.catch_up`). Tombstones stay, so the absent region cannot bring expired
objects back. An expiration ranks directly after its version, so it loses to every write that the
absent region has not sent. Majorities and locks still count that region.

The stream ends the absence as soon as the region commits a barrier, which is what lifecycle rules
need from it (`rucket.jobs.regions.absence_end`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.suspensions import active_lifecycle
from rucket.model.errors import InvalidArgument, InvalidRequest, OperatingError
from rucket.model.messages.region_messages import BARRIER, Batch
from rucket.service.commits import store_notes
from rucket.service.geo.membership.absences import end_inherited_absence
from rucket.service.geo.membership.joining import current_closure
from rucket.service.geo.progress.stream_notes import AWAY, STREAM_PREFIX, outdated_note
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.requests.placement import home_of, placement_of
from rucket.service.geo.sending.peers import majority_of
from rucket.service.geo.sending.reachability import responsive_peers
from rucket.service.s3.buckets import iter_buckets

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer

HOMES_LISTED_MAX: Final = 1000


class AbsenceChange(msgspec.Struct, forbid_unknown_fields=True):
    """Declares a region away, or cancels that declaration if `away` is false.

    Attributes:
        force: Whether to declare the region away even if it still responds.
    """

    region: str
    away: bool = True
    dry_run: bool = False
    force: bool = False


class AbsenceView(msgspec.Struct):
    """Whether a region is away, and which buckets depend on it.

    Attributes:
        away_since_ms: None unless the region is away.
        expiring_count: The number of buckets with lifecycle rules whose home is this region.
        home_count: The number of buckets whose home is the other region, and can be moved.
        homes: The names of the first of those buckets.
        blocked_count: The number of further buckets with that home, which are ``Global`` and
            lack a majority. They accept no writes, and their home cannot be moved safely.
    """

    region: str
    local_region: str
    away_since_ms: int | None
    expiring_count: int = 0
    home_count: int = 0
    homes: list[str] = []
    blocked_count: int = 0


async def change_absence(context: ServiceContext, change: AbsenceChange) -> AbsenceView:
    """Carries out or previews a change. Repeating a change has no further effect.

    Raises:
        InvalidArgument: The region is not a peer.
        InvalidRequest: The region responds, this region is catching up, or a region runs an earlier
            release.
    """
    coordinator, stream = coordinator_of(context), STREAM_PREFIX + change.region
    peers = {} if coordinator is None else coordinator.keys.peers
    if change.region not in peers:
        raise InvalidArgument(
            f"{change.region!r} is not one of the other regions in geo.regions of region "
            f"{context.settings.region}. These regions are: {', '.join(peers) or 'none'}."
        )
    if not change.dry_run:
        await end_inherited_absence(context, change.region)
    since_ms = context.index.read(lambda snapshot: AWAY.read(snapshot, stream))
    if change.away and since_ms is None:
        await _check_absence(context, peers[change.region], is_forced=change.force)
        if not change.dry_run:
            since_ms = context.clock.wall_ms()
            await store_notes(
                context, stream, AWAY.update(since_ms), outdated_note(context.clock.wall_ms())
            )
    elif not change.away and not change.dry_run:
        # Objects may have expired in the meantime, so the region must still catch up.
        await store_notes(context, stream, AWAY.deletion())
        since_ms = None
    view = AbsenceView(change.region, context.settings.region, since_ms)
    others = [
        each for each in responsive_peers(context, peers.values()) if each.name != view.region
    ]
    await _count_buckets(context, view, has_majority=len(others) >= majority_of([*peers.values()]))
    return view


async def _check_absence(context: ServiceContext, peer: Peer, *, is_forced: bool) -> None:
    if current_closure(context) is not None:
        raise InvalidRequest(
            f"Region {context.settings.region} is catching up, so it may have lifecycle rules that "
            f"were removed long ago. Bring region {peer.name} back. If that region is lost, check "
            "the rules, run `rucket geo serve --yes`, and repeat this command."
        )
    if is_forced:
        return
    try:
        await peer.ask(peer.region.send_changes, Batch(context.settings.region, (), (BARRIER,)))
    except OperatingError:
        return
    raise InvalidRequest(
        f"Region {peer.name} responds, so lifecycle rules do not wait for it. If you are planning "
        "an outage, stop that region first. Otherwise, run `rucket admin job list`."
    )


async def _count_buckets(context: ServiceContext, view: AbsenceView, *, has_majority: bool) -> None:
    async for bucket in iter_buckets(context):
        home = home_of(context.settings, bucket)
        if home == context.settings.region:
            view.expiring_count += active_lifecycle(bucket) is not None
        elif home != view.region:
            continue
        elif placement_of(bucket).consistency == "Global" and not has_majority:
            view.blocked_count += 1
        else:
            view.home_count += 1
            if len(view.homes) < HOMES_LISTED_MAX:
                view.homes.append(bucket.name)
