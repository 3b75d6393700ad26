"""Keeps the metrics of the backlogs between regions up to date, in the maintenance process."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.jobs.runner import RateLimitedErrorReporter
from rucket.model.errors import OperatingError
from rucket.model.messages.backlog_messages import BacklogReport
from rucket.observe.metrics.replication_metrics import BacklogMetrics
from rucket.ports.tasks import next_poll
from rucket.service.geo.membership.joining import find_closure
from rucket.service.geo.outage import count_held_buckets, find_obstacle, incoming_backlog
from rucket.service.geo.progress.backlog import BacklogMeter
from rucket.service.geo.progress.stream_notes import AWAY, STATE, STREAM_PREFIX
from rucket.service.geo.setting_conflicts import list_setting_conflicts

if TYPE_CHECKING:
    from rucket.ports.index import IndexReader
    from rucket.ports.log import LogReader
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer

INTERVAL_S: Final = 5.0


class RegionBacklogs:
    """Samples the backlogs to and from all peers.

    Args:
        index, log: Dedicated readers.
        tasks: Runs the reads of `index` and `log`.
    """

    def __init__(
        self,
        context: ServiceContext,
        peers: list[Peer],
        index: IndexReader,
        log: LogReader,
        tasks: Tasks,
    ) -> None:
        self._context = context
        self._peers = peers
        self._index = index
        self._log = log
        self._tasks = tasks
        self._meter = BacklogMeter(context)
        self._metrics = BacklogMetrics()

    async def run(self) -> NoReturn:
        """Samples all peers regularly while the server is active."""
        error_reporter = RateLimitedErrorReporter("backlog", self._context.clock)
        while True:
            try:
                await self._tasks.run_blocking(self._sample_region)
            except OperatingError as error:
                error_reporter.report(error)
            for peer in self._peers:
                try:
                    await self._sample(peer)
                except OperatingError as error:
                    error_reporter.report(error)
            await next_poll(self._context.tasks, INTERVAL_S)

    def _sample_region(self) -> None:
        context = self._context
        with self._index.snapshot() as snapshot:
            closure = find_closure(snapshot, context.settings, context.clock.wall_ms())
            count = len(list_setting_conflicts(snapshot))
        self._metrics.record_region(count, is_catching_up=closure is not None)

    async def _sample(self, peer: Peer) -> None:
        context, name = self._context, peer.name
        outgoing = incoming = BacklogReport()
        try:
            is_away = context.index.read(lambda rows: AWAY.exists(rows, STREAM_PREFIX + name))
            stream = context.index.read(lambda rows: STATE.read(rows, STREAM_PREFIX + name))
            self._metrics.record_link(name, "" if is_away or stream is None else stream.state)
            is_blocking = bool(await find_obstacle(context, name, peer))
            held_count = await count_held_buckets(context, name)
            self._metrics.record_outage(name, held_count, is_away=is_away, is_blocking=is_blocking)
            if await self._is_leader():
                incoming = await incoming_backlog(context, peer)
                arguments = self._index, self._log, name
                outgoing = (await self._tasks.run_blocking(self._meter.measure, *arguments)).report
        finally:
            self._metrics.record_backlog(name, "outgoing", outgoing)
            self._metrics.record_backlog(name, "incoming", incoming)

    async def _is_leader(self) -> bool:
        if self._context.cluster is None:
            return True
        with suppress(OperatingError):
            view = await self._context.cluster.view()
            return view.leader == view.node
        return False
