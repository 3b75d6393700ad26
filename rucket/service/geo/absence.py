"""Carries out an operator's statement that some regions are *away*, and have no clients.

::

    check that no surviving region reaches them ──> declare in each survivor ──> move their homes

Changes to buckets and identities then succeed without those regions, and lifecycle rules do not
wait for them. `rucket.service.geo.membership.absences` describes the notes and the return.

Tombstones stay, so an absent region cannot bring expired objects back. An expiration ranks directly
after its version, so it loses to every write that the absent region has not sent. The majority of a
``Global`` bucket no longer counts that region.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.suspensions import active_lifecycle
from rucket.model.errors import (
    InvalidArgument,
    InvalidRequest,
    NoSuchBucket,
    OperatingError,
    RegionRejectedError,
    S3Error,
)
from rucket.model.messages.absence_messages import AbsenceNotice
from rucket.model.messages.region_messages import BARRIER, Batch, BatchResponse
from rucket.ports.tasks import for_each_concurrently
from rucket.service.geo.membership.absences import (
    absence_report,
    cancel_absence,
    declare_away,
    find_absences,
)
from rucket.service.geo.membership.joining import current_closure
from rucket.service.geo.requests.bucket_placement import PlacementChange, set_bucket_placement
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.requests.placement import home_of, placement_of
from rucket.service.geo.sending.peers import RESPONSE_TIMEOUT_S, majority_of
from rucket.service.geo.sending.reachability import is_paused
from rucket.service.s3.buckets import iter_buckets

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer

HOMES_LISTED_MAX: Final = 1000

_NOTICE_TIMEOUT_S: Final = 3 * RESPONSE_TIMEOUT_S
"""The receiver of a notice waits for the absent regions before it responds."""

_MOVING_S_MAX: Final = 15.0
"""No further home is moved after this time, so that the client's request does not time out."""

_MOVES_IN_FLIGHT_MAX: Final = 16


class AbsenceChange(msgspec.Struct, forbid_unknown_fields=True):
    """Declares regions away, or cancels that declaration if `away` is false.

    Attributes:
        region: One region, or several regions that are down together.
        force: Whether to declare a region away even if it still responds.
    """

    region: str | list[str]
    away: bool = True
    dry_run: bool = False
    force: bool = False


class AbsenceView(msgspec.Struct):
    """Whether the regions of a request are away, and which buckets depend on them.

    Attributes:
        away_since_ms: None unless all of the regions are away.
        expiring_count: The number of buckets with lifecycle rules whose home is this region.
        home_count: The number of buckets whose home is still in one of the regions.
        homes: The names of the first of those buckets.
        blocked_count: The number of ``Global`` buckets that accept no writes, because too few of
            the surviving regions respond.
        moved_count: The number of homes that this request has moved.
        move_error: Why the remaining homes were not moved. Empty if the time was up.
        notified: The other surviving regions, in which the request takes effect too.
        unnotified: The reason for each surviving region in which the request takes no effect.
    """

    region: str | list[str]
    local_region: str
    away_since_ms: int | None = None
    expiring_count: int = 0
    home_count: int = 0
    homes: list[str] = []
    blocked_count: int = 0
    moved_count: int = 0
    move_error: str = ""
    notified: list[str] = []
    unnotified: dict[str, str] = {}


async def change_absence(context: ServiceContext, change: AbsenceChange) -> AbsenceView:
    """Carries out or previews a change in all surviving regions. A change can be repeated.

    Raises:
        InvalidArgument: A region is not a peer.
        InvalidRequest: A region responds, or this region is catching up.
    """
    peers, local = _peers_of(context), context.settings.region
    names = tuple(
        dict.fromkeys([change.region] if isinstance(change.region, str) else change.region)
    )
    for name in names or ("",):
        if name not in peers:
            raise InvalidArgument(
                f"{name!r} is not one of the other regions in geo.regions of region {local}. "
                f"These regions are: {', '.join(peers) or 'none'}."
            )
    if change.away and current_closure(context) is not None:
        raise InvalidRequest(
            f"Region {local} is catching up, so it may lack changes and have lifecycle rules that "
            "were removed long ago. Run this command in a region that serves clients. If there is "
            "none, check the rules, run `rucket geo serve --yes`, and repeat this command."
        )
    absent = {*names, *context.index.read(lambda snapshot: find_absences(snapshot, peers))}
    survivors = [peer for name, peer in peers.items() if name not in absent]
    view = AbsenceView(change.region, local)
    notice = AbsenceNotice(names, change.away, change.force)
    await _check_absence(context, notice, survivors, view)
    if not change.dry_run:
        await _store(context, notice)
        notified = [peer for peer in survivors if peer.name not in view.unnotified]
        for name, responding in (await _notify(context, notified, notice, view)).items():
            if responding:
                view.unnotified[name] = f"region {responding[0]} responds to it again"
        if change.away:
            await _move_homes(context, names, view)
    view.notified = [peer.name for peer in survivors if peer.name not in view.unnotified]
    absences = context.index.read(lambda snapshot: find_absences(snapshot, names))
    view.away_since_ms = max(absences.values()) if len(absences) == len(names) else None
    has_majority = len(view.notified) >= majority_of(survivors)
    await _count_buckets(context, names, view, has_majority=has_majority)
    return view


async def respond_to_notice(context: ServiceContext, notice: AbsenceNotice) -> BatchResponse:
    """Carries out another region's notice, unless one of its regions responds to this region.

    The check is repeated after the preview, because a late notice could follow the return.
    """
    known = tuple(name for name in notice.regions if name in _peers_of(context))
    notice = msgspec.structs.replace(notice, regions=known)
    responding = await _find_responding(context, notice)
    if not (responding or notice.is_planned):
        await _store(context, notice)
    return BatchResponse((), responding=responding)


def _peers_of(context: ServiceContext) -> Mapping[str, Peer]:
    coordinator = coordinator_of(context)
    return {} if coordinator is None else coordinator.keys.peers


async def _check_absence(
    context: ServiceContext, notice: AbsenceNotice, survivors: Sequence[Peer], view: AbsenceView
) -> None:
    preview = msgspec.structs.replace(notice, is_planned=True)
    asking = context.tasks.spawn(_notify(context, survivors, preview, view), "ask regions")
    found = {view.local_region: await _find_responding(context, notice), **await asking}
    for witness, responding in found.items():
        if responding:
            raise InvalidRequest(
                f"Region {responding[0]} still responds to region {witness}, so it may have "
                "clients. Nothing was changed. Run `rucket geo status` to see why it does not "
                "confirm changes. If you cannot repair or stop that region, send its clients "
                "elsewhere, and repeat this command with --force."
            )


async def _find_responding(context: ServiceContext, notice: AbsenceNotice) -> tuple[str, ...]:
    """Returns the regions that prevent a declaration, because they may have clients."""
    if notice.is_forced or not notice.is_away:
        return ()
    peers, barrier = _peers_of(context), Batch(context.settings.region, (), (BARRIER,))
    responding = []

    async def probe(name: str) -> None:
        with suppress(OperatingError):
            with suppress(RegionRejectedError):  # A region with a wrong secret still serves.
                await peers[name].ask(peers[name].region.send_changes, barrier)
            responding.append(name)

    await for_each_concurrently(context.tasks, notice.regions, probe, len(peers))
    return tuple(sorted(responding))


async def _notify(
    context: ServiceContext, peers: Sequence[Peer], notice: AbsenceNotice, view: AbsenceView
) -> dict[str, tuple[str, ...]]:
    """Sends a notice. Returns the responding regions by peer, and adds the failures to `view`."""
    batch, found = Batch(context.settings.region, (), (), absence=notice), {}

    async def notify(peer: Peer) -> None:
        try:
            # A silent node does not hide a cluster from the handshake, which chooses another node.
            await peer.ask(peer.region.handshake, context.settings.region)
            send = peer.region.send_changes
            response = await peer.call(peer.requests, _NOTICE_TIMEOUT_S, send, batch)
        except OperatingError as error:
            view.unnotified[peer.name] = str(error)
            return
        if response.responding is None:
            view.unnotified[peer.name] = "it runs an earlier release"
        else:
            found[peer.name] = response.responding

    await for_each_concurrently(context.tasks, peers, notify, len(peers))
    return found


async def _store(context: ServiceContext, notice: AbsenceNotice) -> None:
    peers = _peers_of(context)
    reports_now = notice.is_forced and not context.index.read(is_paused)

    async def store(name: str) -> None:
        if not notice.is_away:
            await cancel_absence(context, name)
            return
        await declare_away(context, name, waives_expiry=True)
        if reports_now and (report := absence_report(context, name)):
            with suppress(OperatingError):  # The stream repeats the report.
                await peers[name].ask(peers[name].region.send_changes, report)

    await for_each_concurrently(context.tasks, notice.regions, store, len(peers))


async def _move_homes(context: ServiceContext, regions: Sequence[str], view: AbsenceView) -> None:
    deadline_s = context.clock.monotonic_s() + _MOVING_S_MAX
    change = PlacementChange(home_region=view.local_region)
    names = [
        bucket.name
        async for bucket in iter_buckets(context)
        if home_of(context.settings, bucket) in regions
    ]

    async def move(name: str) -> None:
        if context.clock.monotonic_s() >= deadline_s:
            return
        try:
            await set_bucket_placement(context, name, change)
        except NoSuchBucket:
            return
        except (OperatingError, S3Error) as error:
            view.move_error = f"bucket {name}: {error}"
        else:
            view.moved_count += 1

    await for_each_concurrently(context.tasks, names, move, _MOVES_IN_FLIGHT_MAX)


async def _count_buckets(
    context: ServiceContext, regions: Sequence[str], view: AbsenceView, *, has_majority: bool
) -> None:
    async for bucket in iter_buckets(context):
        home = home_of(context.settings, bucket)
        view.blocked_count += placement_of(bucket).consistency == "Global" and not has_majority
        if home == view.local_region:
            view.expiring_count += active_lifecycle(bucket) is not None
        elif home in regions:
            view.home_count += 1
            if len(view.homes) < HOMES_LISTED_MAX:
                view.homes.append(bucket.name)
