"""Finds out that this region has old state, and closes it to clients.

A region that joins without data, or that a restore has created, is closed from its start. A disk
snapshot leaves no local trace, so only a peer can reveal it:

- The peer has a confirmation from this region for changes that this region no longer has.
- The peer has received a position in this region's log that the log no longer has.
- The peer has removed this region, or has declared it away.

Replication soon replaces those positions. A region therefore checks a peer's report before it
sends or accepts a position. A report never closes a region by itself, because the region verifies
it against its own current state.
"""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from rucket.model.errors import CorruptionError, LogPositionLostError
from rucket.service.commits import store_notes
from rucket.service.geo.membership.absences import cancel_absence, declare_away, end_absence
from rucket.service.geo.progress.stream_notes import OUTDATED, STREAM_PREFIX
from rucket.state.regions.restore_notes import may_rejoin
from rucket.state.regions.serving import (
    ACKNOWLEDGED,
    CLOSURE,
    FIRST_DEPLOYMENT,
    OPENING,
    SERVES_ALONE,
    STREAM,
    WAITS,
    Closure,
    Opening,
    Reason,
)
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import highest_received_hlc, stream_position

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from rucket.model.messages.region_messages import RegionHandshake
    from rucket.model.records import StreamPosition
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogReader
    from rucket.service.context import ServiceContext
    from rucket.state.commands import StreamNote

_logger = logging.getLogger(__name__)


class PeerReport(NamedTuple):
    """What a peer knows about this region.

    Attributes:
        confirmed_hlc, outdated_hlc: See `RegionHandshake`.
        positions: The positions in this region's log that the peer has received.
    """

    peer: str
    confirmed_hlc: int
    outdated_hlc: int
    positions: tuple[StreamPosition, ...] = ()


def report_in(handshake: RegionHandshake, local_region: str) -> PeerReport:
    """Returns the report in a handshake of any release."""
    # Outside a full sync, a stream stores a position only after this region has confirmed it.
    position_hlc = handshake.position_hlc if local_region in handshake.told else 0
    return PeerReport(
        handshake.region,
        max(handshake.confirmed_hlc, position_hlc),
        handshake.outdated_hlc,
        tuple(each for each in (handshake.heard, handshake.announced) if each is not None),
    )


def is_reused(log: LogReader, position: StreamPosition) -> bool:
    """Returns whether a later record has taken the number of an applied position. Blocks."""
    try:
        entries = log.read(position.sequence_number - 1, position.sequence_number, 1)
    except LogPositionLostError, CorruptionError:
        return False  # The log of a healthy region is also truncated during a long outage.
    return entries[0].hlc > position.hlc


async def check_report(
    context: ServiceContext,
    report: PeerReport,
    has_reused: Callable[[StreamPosition], Awaitable[bool]] | None = None,
) -> None:
    """Closes this region if a peer's report reveals old state.

    Args:
        has_reused: Calls `is_reused`.

    Raises:
        OperatingError: The report may reveal old state, and could not be verified or recorded.
    """
    if await _find_closure(context, report, has_reused) is None:
        return
    # The index may merely lag behind the log.
    if context.cluster is not None:
        await context.cluster.read_barrier()
    else:
        await store_notes(context, STREAM)
    if (closure := await _find_closure(context, report, has_reused)) is None:
        return
    notes = [ACKNOWLEDGED[report.peer].update(report.outdated_hlc)] if report.outdated_hlc else []
    stream = STREAM_PREFIX + report.peer
    is_mutual = context.index.read(lambda snapshot: OUTDATED.exists(snapshot, stream))
    if closure.closed_ms:
        # The catch-up starts again. The closure is stored too, because it may have just ended.
        await store_notes(context, STREAM, CLOSURE.update(closure), *notes)
    elif closure.reason == Reason.OUTDATED and is_mutual:
        # Both regions have kept serving. Closing both would leave the clients without a region.
        # The acknowledgement comes first, or a concurrent check would find neither note.
        await store_notes(context, STREAM, *notes)
        await end_absence(context, report.peer)
    else:
        # A peer can report the loss before a restored region has joined.
        is_restored = context.index.read(partial(may_rejoin, now_ms=context.clock.wall_ms()))
        reason = Reason.RESTORED if is_restored else Reason(closure.reason)
        await close_region(context, reason, closure.announced_hlc, *notes)


async def _find_closure(
    context: ServiceContext,
    report: PeerReport,
    has_reused: Callable[[StreamPosition], Awaitable[bool]] | None,
) -> Closure | None:
    """Returns the closure that a report requires. Its `closed_ms` is 0 unless it is stored."""
    with context.index.snapshot() as snapshot:
        # The clocks may differ, so the timestamp only identifies the report.
        is_outdated = report.outdated_hlc not in (0, ACKNOWLEDGED[report.peer].read(snapshot))
        if (closure := CLOSURE.read(snapshot)) is not None:
            return closure if is_outdated and closure.reason != Reason.RESTORING else None
        settled_hlc = _settled_hlc(snapshot)
        received_hlc = highest_received_hlc(snapshot, report.peer)
        sent = stream_position(snapshot, STREAM_PREFIX + report.peer)
        applied_number, _ = applied_position(snapshot)
    lost_hlcs = [report.confirmed_hlc] if report.confirmed_hlc > received_hlc else []
    for position in report.positions:
        is_known = position.hlc <= max(settled_hlc, 0 if sent is None else sent.hlc)
        if is_known or not position.sequence_number:
            continue
        if position.sequence_number > applied_number or (has_reused and await has_reused(position)):
            lost_hlcs.append(position.hlc)
    if (lost_hlc := max(lost_hlcs, default=0)) > settled_hlc:
        return Closure(Reason.ROLLED_BACK.value, 0, lost_hlc)
    return Closure(Reason.OUTDATED.value, 0) if is_outdated else None


async def close_region(
    context: ServiceContext, reason: Reason, announced_hlc: int = 0, *notes: StreamNote
) -> None:
    """Makes this region refuse clients until it has caught up."""
    closure = Closure(reason.value, context.clock.wall_ms(), announced_hlc)
    await store_notes(context, STREAM, CLOSURE.update(closure), *notes)
    if reason is not Reason.RESTORING:
        _logger.warning(
            "this region is %s, and serves no clients until it has caught up with the other "
            "regions. Run `rucket geo status` to follow the progress",
            reason.replace("-", " "),
        )


async def open_region(
    context: ServiceContext,
    closure: Closure,
    absent: Mapping[str, bool],
    *,
    is_override: bool = False,
    is_settled: bool = True,
) -> None:
    """Ends a closure.

    Args:
        absent: The peers to declare away, and whether each must close when it returns.
        is_settled: False if the region only assumes that it lacks nothing. A peer's report can
            then still close the region.
    """
    if closure.reason == Reason.RESTORING:
        # An opening would also waive the catch-up that follows the restore of a region.
        await store_notes(context, STREAM, CLOSURE.deletion())
        _logger.warning("an operator has made this store serve clients during a restore")
        return
    if not context.settings.other_regions:
        await store_notes(context, STREAM, SERVES_ALONE.update(closure.closed_ms))
        _logger.warning("an operator has made this region serve clients without the other regions")
        return
    if has_old_absences(closure):
        for name in context.settings.other_regions:
            await cancel_absence(context, name)
    for name, must_close in absent.items():
        await declare_away(context, name, must_close=must_close)
    settled_hlc = context.index.read(_settled_hlc)
    if is_settled:
        _, applied_hlc = context.index.read(applied_position)
        settled_hlc = max(settled_hlc, closure.announced_hlc, applied_hlc)
    opening = Opening(closure.reason, context.clock.wall_ms(), settled_hlc, is_override)
    await store_notes(context, STREAM, OPENING.update(opening), *closure_deletions(context))
    if is_override:
        _logger.warning("an operator has made this region serve clients before it has caught up")
    else:
        _logger.info("this region has caught up, and serves clients")


def has_old_absences(closure: Closure | None) -> bool:
    """Returns whether the peers that a region has declared away may have returned since."""
    return closure is not None and closure.reason in (Reason.RESTORED, Reason.ROLLED_BACK)


def closure_deletions(context: ServiceContext) -> list[StreamNote]:
    """Builds the notes that remove a closure and its progress."""
    waits = [WAITS[name].deletion() for name in context.settings.other_regions]
    return [CLOSURE.deletion(), FIRST_DEPLOYMENT.deletion(), *waits]


def _settled_hlc(snapshot: Snapshot) -> int:
    opening = OPENING.read(snapshot)
    return 0 if opening is None else opening.settled_hlc
