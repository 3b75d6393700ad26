"""Makes a returning region close itself (`rucket.service.geo.membership.absences`).

A closed region ends its absence by asking to be readmitted. This module ends the absence of a
region that stays open, because it has declared this region away too, or because an operator has
opened it. It also ends the absence of a closed region of release 0.7.0, which never asks.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from rucket.model.errors import RegionRejectedError
from rucket.model.messages.region_messages import BARRIER, Batch
from rucket.service.geo.membership.absences import absence_report, cancel_absence, end_absence
from rucket.service.geo.progress.stream_notes import AWAY, EXPIRY_WAIVER, OUTDATED

if TYPE_CHECKING:
    from rucket.jobs.regions.ports import StreamPorts
    from rucket.ports.index import Snapshot

_INTERVAL_S: Final = 1.0


class AbsenceEnd:
    """Watches for the return of a stream's region."""

    def __init__(self, ports: StreamPorts) -> None:
        self._ports = ports
        self._checked_at_s = -math.inf

    async def check(self) -> None:
        """Continues the region's return, if the region is away.

        Raises:
            RegionUnreachableError: The region is away and does not respond.
        """
        ports, context = self._ports, self._ports.gateway
        if context.clock.monotonic_s() - self._checked_at_s < _INTERVAL_S:
            return
        self._checked_at_s = context.clock.monotonic_s()
        declaration = context.index.read(self._read_declaration)
        if declaration is None:
            return
        name, local, call = ports.other.name, context.settings.region, ports.tasks.run_blocking
        try:
            if (report := absence_report(context, name)) is not None:
                await call(ports.other.send_changes, report)
            if context.index.read(lambda snapshot: EXPIRY_WAIVER.exists(snapshot, ports.stream)):
                # A barrier is all that lifecycle rules need from the region.
                await call(ports.other.send_changes, Batch(local, (), (BARRIER,)))
                await ports.commit_notes(EXPIRY_WAIVER.deletion())
            handshake = await call(ports.other.handshake, local)
        except RegionRejectedError:
            return
        if context.index.read(self._read_declaration) != declaration:
            return
        if handshake.absences is None:
            # Release 0.7.0 accepts the report only with the stream's next position.
            if handshake.is_catching_up or report is None:
                await cancel_absence(context, name)
        elif not handshake.is_catching_up:
            await end_absence(context, name)

    def _read_declaration(self, snapshot: Snapshot) -> tuple[int, int] | None:
        since_ms = AWAY.read(snapshot, self._ports.stream)
        return None if since_ms is None else (since_ms, OUTDATED.read(snapshot, self._ports.stream))
