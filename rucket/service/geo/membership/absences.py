"""Stores the declarations that peers are away (`rucket.service.geo.absence`).

A declaration consists of three notes of the peer's stream, which end at different times:

::

    AWAY            changes succeed without the peer    until the peer asks to be readmitted
    OUTDATED        the peer must close itself          until the peer has received the report
    EXPIRY_WAIVER   lifecycle rules do not wait         until the peer responds, or a restart

The return has this order, so that an open region is never skipped and lacks no change:

1. The peer receives the report, and closes (`rucket.service.geo.membership.closing`).
2. The peer catches up, and then asks to be readmitted (`rucket.jobs.regions.opening`).
3. This region deletes `AWAY`, and then commits a barrier. A later change needs the peer's
   confirmation, and an earlier change precedes the barrier.
4. The peer opens when the barrier has arrived.

`rucket.jobs.regions.absence_end` covers the peers that open without asking.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from rucket.model.messages.region_messages import Batch
from rucket.service.commits import store_notes
from rucket.service.geo.progress.stream_notes import (
    AWAY,
    CONFIRMED,
    EXPIRY_WAIVER,
    OUTDATED,
    STREAM_PREFIX,
    outdated_note,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_logger = logging.getLogger(__name__)


def find_absences(snapshot: Snapshot, regions: Iterable[str]) -> dict[str, int]:
    """Returns the time of the declaration for each of these regions that is away."""
    found = {name: AWAY.read(snapshot, STREAM_PREFIX + name) for name in regions}
    return {name: since_ms for name, since_ms in found.items() if since_ms is not None}


async def declare_away(
    context: ServiceContext, region: str, *, must_close: bool = True, waives_expiry: bool = False
) -> None:
    """Lets changes succeed without a peer.

    Args:
        must_close: False for a peer that has never been a member. If that peer turns out to serve
            clients, the declaration ends, and the peer stays open.
        waives_expiry: Whether lifecycle rules stop waiting for the peer too.
    """
    stream, now_ms = STREAM_PREFIX + region, context.clock.wall_ms()
    since_ms = context.index.read(lambda snapshot: AWAY.read(snapshot, stream))
    notes = [AWAY.update(since_ms or now_ms)]
    notes += [outdated_note(now_ms)] if must_close else []
    notes += [EXPIRY_WAIVER.update(now_ms)] if waives_expiry else []
    await store_notes(context, stream, *notes)
    _logger.warning("region %s is declared away, so changes succeed without it", region)


async def cancel_absence(context: ServiceContext, region: str) -> None:
    """Waits for a peer again. The peer has missed changes, so it must still catch up."""
    await store_notes(context, STREAM_PREFIX + region, AWAY.deletion(), EXPIRY_WAIVER.deletion())


async def end_absence(context: ServiceContext, region: str) -> None:
    """Ends the declaration for a peer that serves clients, or is about to."""
    notes = AWAY.deletion(), OUTDATED.deletion(), EXPIRY_WAIVER.deletion()
    await store_notes(context, STREAM_PREFIX + region, *notes)
    _logger.info("region %s has returned, and is no longer away", region)


async def readmit(context: ServiceContext, region: str, since_ms: int) -> None:
    """Ends the declaration of `since_ms`. A late request cannot end a newer declaration."""
    if context.cluster is not None:
        await context.cluster.read_barrier()
    if context.index.read(lambda snapshot: AWAY.read(snapshot, STREAM_PREFIX + region)) == since_ms:
        await end_absence(context, region)


def absence_report(context: ServiceContext, region: str) -> Batch | None:
    """Builds the batch that makes a peer close itself, unless the peer has received it."""
    stream = STREAM_PREFIX + region
    with context.index.snapshot() as snapshot:
        outdated_hlc = OUTDATED.read(snapshot, stream)
        confirmed_hlc = CONFIRMED.read(snapshot, stream)
    if not outdated_hlc:
        return None
    local = context.settings.region
    return Batch(local, (), (), confirmed_hlc=confirmed_hlc, outdated_hlc=outdated_hlc)


async def end_inherited_waiver(context: ServiceContext, region: str) -> None:
    """Makes lifecycle rules wait for a peer again, if their waiver predates this server's start.

    A server cannot tell a restart from the restore of a disk snapshot. The peer may have returned
    after that snapshot, and the rules may have been removed since.
    """
    stream = STREAM_PREFIX + region
    since_ms = context.index.read(lambda snapshot: EXPIRY_WAIVER.read(snapshot, stream))
    if since_ms is not None and since_ms < context.settings.started_at_ms:
        await store_notes(context, stream, EXPIRY_WAIVER.deletion())
        _logger.warning(
            "lifecycle rules wait for region %s again, because this server has restarted and may "
            "have old rules. If that region is still down, check the rules, and run `rucket geo "
            "away %s` again",
            region,
            region,
        )
