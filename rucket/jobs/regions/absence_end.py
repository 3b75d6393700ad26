"""Ends the absence of a region that works again (`rucket.service.geo.absence`)."""

from __future__ import annotations

import logging
import math
from typing import TYPE_CHECKING, Final

from rucket.model.errors import RegionRejectedError
from rucket.model.messages.region_messages import BARRIER, Batch
from rucket.service.geo.progress.stream_notes import AWAY

if TYPE_CHECKING:
    from rucket.jobs.regions.ports import StreamPorts

_INTERVAL_S: Final = 1.0

_logger = logging.getLogger(__name__)


class AbsenceEnd:
    """Watches for the return of a stream's region."""

    def __init__(self, ports: StreamPorts) -> None:
        self._ports = ports
        self._checked_at_s = -math.inf

    async def check(self) -> None:
        """Ends the absence if the region commits a barrier. Lifecycle rules then ask it again.

        Raises:
            RegionUnreachableError: The region is away and does not respond.
        """
        ports, context = self._ports, self._ports.gateway
        if context.clock.monotonic_s() - self._checked_at_s < _INTERVAL_S:
            return
        self._checked_at_s = context.clock.monotonic_s()
        if not context.index.read(lambda snapshot: AWAY.exists(snapshot, ports.stream)):
            return
        barrier = Batch(context.settings.region, (), (BARRIER,))
        try:
            await ports.tasks.run_blocking(ports.other.send_changes, barrier)
        except RegionRejectedError:
            return
        await ports.commit_notes(AWAY.deletion())
        _logger.info("region %s responds again, and is no longer away", ports.other.name)
