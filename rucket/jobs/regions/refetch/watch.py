"""Keeps the knowledge of losses and its metric up to date, even while the jobs are paused."""

from __future__ import annotations

import zlib
from typing import TYPE_CHECKING, NoReturn

from rucket.jobs.regions.refetch.fetcher import POLL_INTERVAL_S
from rucket.jobs.runner import RateLimitedErrorReporter
from rucket.model.errors import OperatingError
from rucket.model.messages.refetch_messages import CheckRequest
from rucket.ports.tasks import next_poll
from rucket.service.geo.refetch import notes
from rucket.service.geo.refetch.status import view_data
from rucket.service.suspect_blobs import SuspectQueue, commit_notes

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.observe.metrics.refetch_metrics import RefetchMetrics
    from rucket.service.context import ServiceContext


class LossWatch:
    """Runs on every node.

    Args:
        describe_devices: Returns a string that changes when a device is lost or forgotten. In a
            cluster the string is constant, because replica repair reports the losses there.
    """

    def __init__(
        self,
        context: ServiceContext,
        observer: RefetchMetrics,
        describe_devices: Callable[[], str] = lambda: "",
    ) -> None:
        self._context = context
        self._observer = observer
        self._describe_devices = describe_devices

    async def run(self) -> NoReturn:
        """Calls `poll` every second while the server is active."""
        error_reporter = RateLimitedErrorReporter("loss-watch", self._context.clock)
        while True:
            try:
                await self.poll()
            except OperatingError as error:
                error_reporter.report(error)
            await next_poll(self._context.tasks, POLL_INTERVAL_S)

    async def poll(self) -> None:
        """Reports the losses, and requests a check at first and whenever the devices change."""
        context, settings = self._context, self._context.settings
        with context.index.snapshot() as snapshot:
            for region in (settings.region, *settings.other_regions):
                self._observer.has_lost(region, view_data(snapshot, settings, region).lost)
            known = notes.REQUESTS[notes.Check.PRESENCE][notes.DEVICES].read(snapshot)
        request = CheckRequest(1 + zlib.crc32(self._describe_devices().encode()))
        if request != known:
            note = notes.REQUESTS[notes.Check.PRESENCE][notes.DEVICES].update(request)
            await commit_notes(context, note)
        await context.singleton(SuspectQueue).flush()
