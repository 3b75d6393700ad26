"""The way of spans from a process to the collector that ``[tracing]`` names."""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeliveryFailedError
from rucket.net.trace_collector import CollectorTarget, TraceCollector
from rucket.observe.metrics import TraceMetrics
from rucket.observe.traces import BackgroundWork, SpanQueue, Tracer
from rucket.ports.spans import CURRENT_SPAN
from rucket.runtime.asyncio_tasks import AsyncioTasks

if TYPE_CHECKING:
    from typing import NoReturn

    from rucket.config.settings import Settings
    from rucket.service.gateway import Gateway

SPANS_PER_MESSAGE_MAX: Final = 512
SEND_INTERVAL_S: Final = 1.0
_RETRY_S_MAX: Final = 30.0
_LAST_S_MAX: Final = 2.0

_logger = logging.getLogger(__name__)


class SpanDelivery:
    """Sends spans that are over to the collector."""

    def __init__(self, queue: SpanQueue, collector: TraceCollector, metrics: TraceMetrics) -> None:
        self._queue = queue
        self._collector = collector
        self._metrics = metrics
        self._tasks = AsyncioTasks(1)  # of its own: a collector may take its time
        self._trouble = ""

    async def run(self) -> NoReturn:
        """Sends the waiting spans, now and then, until it is cancelled."""
        pause_s = SEND_INTERVAL_S
        while True:
            await self._tasks.sleep(pause_s)
            is_taken = await self.send_all()
            pause_s = SEND_INTERVAL_S if is_taken else min(2 * pause_s, _RETRY_S_MAX)

    async def close(self) -> None:
        """Sends the rest, if that is quickly done."""
        with suppress(TimeoutError):
            await self._tasks.within(_LAST_S_MAX, self.send_all())
            self._tasks.close()
            self._collector.close()

    async def send_all(self) -> bool:
        """Sends the waiting spans; returns whether the collector has answered."""
        return await self._tasks.run_blocking(self._send_all)

    def _send_all(self) -> bool:
        # On the one thread there is, to its end: so nothing is sent twice when `run` is cancelled.
        self._metrics.add("dropped", self._queue.take_dropped_count())
        while spans := self._queue.first(SPANS_PER_MESSAGE_MAX):
            try:
                answer = self._collector.take(spans)
            except DeliveryFailedError as error:
                self._note(str(error))
                return False
            self._queue.remove(len(spans))
            self._metrics.add("refused", answer.refused_count)
            self._metrics.add("sent", len(spans) - answer.refused_count)
            self._note(answer.reason)
        return True

    def _note(self, trouble: str) -> None:
        """Logs that spans aren't taken, and that they are again; not each time."""
        if trouble and not self._trouble:
            _logger.warning("tracing: %s takes no spans: %s", self._collector.host, trouble)
        elif self._trouble and not trouble:
            _logger.warning("tracing: %s takes spans again", self._collector.host)
        self._trouble = trouble


def build_tracer(settings: Settings, gateway: Gateway) -> tuple[Tracer, SpanDelivery]:
    """The tracer of a process, and the delivery of its spans."""
    tracing, cluster = settings.tracing, settings.cluster
    queue = SpanQueue()
    resource = {
        "service.name": "rucket",
        "service.version": gateway.settings.version,
        "service.instance.id": cluster.node_id if cluster.is_on else gateway.settings.node_id,
        "cloud.region": settings.server.region,
    }
    collector = TraceCollector(CollectorTarget(tracing.url, tracing.header_values(), resource))
    tracer = Tracer(gateway.clock, gateway.random, queue, tracing.sample_ratio)
    return tracer, SpanDelivery(queue, collector, TraceMetrics())


def trace_background_work(settings: Settings, gateway: Gateway) -> SpanDelivery | None:
    """Has calls to other servers begin traces, in the present task and those that it spawns; None
    unless the operator asks for it.
    """
    if not settings.tracing.is_on:
        return None
    tracer, delivery = build_tracer(settings, gateway)
    CURRENT_SPAN.set(BackgroundWork(tracer))
    return delivery
