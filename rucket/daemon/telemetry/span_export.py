"""Exports a process's spans to the collector configured in ``[tracing]``."""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeliveryFailedError
from rucket.net.services.trace_collector import CollectorTarget, TraceCollector
from rucket.observe.metrics.server_metrics import TraceMetrics
from rucket.observe.tracing.traces import BackgroundWork, SpanQueue, Tracer
from rucket.ports.spans import CURRENT_SPAN
from rucket.runtime.asyncio_tasks import AsyncioTasks

if TYPE_CHECKING:
    from typing import NoReturn

    from rucket.config.settings import Settings
    from rucket.service.context import ServiceContext

SPANS_PER_MESSAGE_MAX: Final = 512
SEND_INTERVAL_S: Final = 1.0
_RETRY_S_MAX: Final = 30.0
_FINAL_FLUSH_TIMEOUT_S: Final = 2.0

_logger = logging.getLogger(__name__)


class SpanExporter:
    """Sends finished spans to the collector."""

    def __init__(self, queue: SpanQueue, collector: TraceCollector, metrics: TraceMetrics) -> None:
        self._queue = queue
        self._collector = collector
        self._metrics = metrics
        self._tasks = AsyncioTasks(1)  # a dedicated thread, because the collector may be slow
        self._problem = ""

    async def run(self) -> NoReturn:
        """Periodically sends the queued spans, until cancelled."""
        pause_s = SEND_INTERVAL_S
        while True:
            await self._tasks.sleep(pause_s)
            is_delivered = await self.send_all()
            pause_s = SEND_INTERVAL_S if is_delivered else min(2 * pause_s, _RETRY_S_MAX)

    async def close(self) -> None:
        """Sends the remaining spans, giving up after a short timeout."""
        with suppress(TimeoutError):
            await self._tasks.within(_FINAL_FLUSH_TIMEOUT_S, self.send_all())
            self._tasks.close()
            self._collector.close()

    async def send_all(self) -> bool:
        """Sends the queued spans and returns whether the collector responded."""
        return await self._tasks.run_blocking(self._send_all)

    def _send_all(self) -> bool:
        # This runs to completion on the only thread, so cancelling `run` cannot duplicate spans.
        self._metrics.add("dropped", self._queue.take_dropped_count())
        while spans := self._queue.peek(SPANS_PER_MESSAGE_MAX):
            try:
                response = self._collector.export(spans)
            except DeliveryFailedError as error:
                self._log_transition(str(error))
                return False
            self._queue.remove(len(spans))
            self._metrics.add("refused", response.refused_count)
            self._metrics.add("sent", len(spans) - response.refused_count)
            self._log_transition(response.reason)
        return True

    def _log_transition(self, problem: str) -> None:
        """Logs when the collector starts rejecting spans and when it recovers."""
        if problem and not self._problem:
            _logger.warning(
                "tracing: collector %s is not accepting spans: %s", self._collector.host, problem
            )
        elif self._problem and not problem:
            _logger.warning("tracing: collector %s is accepting spans again", self._collector.host)
        self._problem = problem


def build_tracer(settings: Settings, context: ServiceContext) -> tuple[Tracer, SpanExporter]:
    """Builds a process's tracer and span exporter."""
    tracing, cluster = settings.tracing, settings.cluster
    queue = SpanQueue()
    resource = {
        "service.name": "rucket",
        "service.version": context.settings.version,
        "service.instance.id": cluster.node_id if cluster.is_enabled else context.settings.node_id,
        "cloud.region": settings.server.region,
    }
    collector = TraceCollector(CollectorTarget(tracing.url, tracing.header_values(), resource))
    tracer = Tracer(context.clock, context.random, queue, tracing.sample_ratio)
    return tracer, SpanExporter(queue, collector, TraceMetrics())


def trace_background_work(settings: Settings, context: ServiceContext) -> SpanExporter | None:
    """Enables tracing for the current task and any tasks that it spawns.

    An outgoing call from these tasks can then start a new trace. Returns the span exporter, or None
    if tracing is disabled.
    """
    if not settings.tracing.is_enabled:
        return None
    tracer, exporter = build_tracer(settings, context)
    CURRENT_SPAN.set(BackgroundWork(tracer))
    return exporter
