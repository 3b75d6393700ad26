"""Publishes which blobs this process may still read.

Garbage collection keeps those blobs. See `rucket.service.data.open_readers`.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NoReturn, Protocol

from rucket.model.errors import OperatingError
from rucket.ports.tasks import next_poll, wait_while_dormant
from rucket.service.garbage.deleted_reads import DeletedReadLimit
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.watermark import Watermark
    from rucket.service.context import ServiceContext

PUBLISH_INTERVAL_S: Final = 1.0
IDLE_THRESHOLD_S: Final = 3.0
"""If the index has not advanced for this long, a read barrier checks whether the node is
stalled.
"""

BARRIER_S_MAX: Final = 3.0

_logger = logging.getLogger(__name__)


class WatermarkPublisher(Protocol):
    """The file in which a process publishes its watermark. All calls block."""

    def publish(self, watermark: Watermark) -> None:
        """Publishes the watermark, which stays in effect for as long as this process lives.

        Raises:
            StorageFullError, DeviceError: The write failed, and the previous watermark still
                applies.
        """
        ...


class StallDetector:
    """Distinguishes a stalled node from a node whose cluster is idle."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._applied_hlc: int | None = None
        self._current_s = 0.0

    async def stalled_s(self, applied_hlc: int) -> float | None:
        """Returns how long the node has been stalled at `applied_hlc`, or None if it is not
        stalled.
        """
        cluster, clock = self._context.cluster, self._context.clock
        if cluster is None or applied_hlc != self._applied_hlc:
            self._applied_hlc, self._current_s = applied_hlc, clock.monotonic_s()
            return None
        if clock.monotonic_s() - self._current_s < IDLE_THRESHOLD_S:
            return None
        try:
            await self._context.tasks.within(BARRIER_S_MAX, cluster.read_barrier())
        except OperatingError, TimeoutError:
            return clock.monotonic_s() - self._current_s
        self._current_s = clock.monotonic_s()
        return None


async def publish_watermark(
    context: ServiceContext, publisher: WatermarkPublisher, stalls: StallDetector | None = None
) -> None:
    """Advances this process's watermark as far as possible and publishes it.

    If the index cannot be read or publishing fails, the previous watermark stays in effect.
    """
    try:
        with context.index.snapshot() as snapshot:
            _, applied_hlc = applied_position(snapshot)
        stalled_s = None if stalls is None else await stalls.stalled_s(applied_hlc)
        now_s = context.clock.monotonic_s()
        watermark = context.readers.raise_watermark(applied_hlc, now_s, stalled_s)
        await context.tasks.run_blocking(publisher.publish, watermark)
    except OperatingError as error:
        _logger.warning(
            "this process cannot publish its garbage collection watermark and will retry. Until "
            "it succeeds, the space used by deleted blobs cannot be freed: %s",
            error,
        )


async def publish_watermark_periodically(
    context: ServiceContext,
    publisher: WatermarkPublisher,
    available_bytes: Callable[[str], int | None],
) -> NoReturn:
    """Runs forever, publishing the watermark periodically unless the server is dormant.

    Args:
        available_bytes: See `DeletedReadLimit`.
    """
    stalls, limit = StallDetector(context), DeletedReadLimit(context, available_bytes)
    while True:
        await next_poll(context.tasks, PUBLISH_INTERVAL_S)
        if context.readers.has_open_reads:
            context.tasks.note_read()
        if context.tasks.is_dormant():
            await wait_while_dormant(context.tasks)
            stalls = StallDetector(context)  # The dormant period must not count as a stall.
        await publish_watermark(context, publisher, stalls)
        limit.poll()
