"""Keeps what a region can do for its clients, so that a readiness probe rarely has to wait."""

from __future__ import annotations

import enum
import logging
import math
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import OperatingError
from rucket.service.health.object_reads import ObjectReads, Readability
from rucket.service.shared_work import SharedWork

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.service.context import GatewayContext

FRESH_S: Final = 2.0

_PROBE_WAIT_S: Final = 0.75
"""Load balancers commonly wait for two seconds, and a probe has other steps too."""

_logger = logging.getLogger(__name__)


@enum.unique
class Degradation(enum.StrEnum):
    """A reason to prefer another region to a ready region. The values appear in a header."""

    READS = "reads"
    """Some objects are unreadable."""
    WRITES = "writes"
    """New objects cannot be stored."""
    COMMITS = "commits"
    """Nothing can be changed, so the region cannot place a barrier either."""


class Condition(NamedTuple):
    """The result of the checks that involve devices and other nodes."""

    reads: Readability = Readability.COMPLETE
    has_storage: bool = True


class RegionCondition:
    """Repeats the checks while probes arrive.

    Args:
        has_storage: Returns whether new objects can be stored. It must end in a bounded time.
    """

    def __init__(self, context: GatewayContext, has_storage: Callable[[], Awaitable[bool]]) -> None:
        self._context = context
        self._has_storage = has_storage
        self._reads = ObjectReads(context)
        self._work = SharedWork(context.tasks, "region-condition", self._check)
        self._last = Condition()
        self._checked_s = self._started_s = -math.inf

    async def current(self) -> Condition:
        """Returns a recent result, or the previous result if the checks are slow."""
        now_s = self._context.clock.monotonic_s()
        if now_s - self._checked_s >= FRESH_S:
            if not self._work.is_running:
                self._started_s = now_s
            if (wait_s := self._started_s + _PROBE_WAIT_S - now_s) > 0:
                await self._work.wait(wait_s)
        return self._last

    async def _check(self) -> None:
        with suppress(OperatingError):
            reads = await self._reads.check()
            if reads is Readability.FAILED and self._last.reads is not reads:
                _logger.warning(
                    "this node is not ready, because most objects are unreadable. Run `rucket "
                    "admin problems` to find the failed devices and nodes"
                )
            self._last = self._last._replace(reads=reads)
        if self._context.settings.other_regions:  # Otherwise, no other region could take over.
            has_storage = await self._has_storage()
            self._last = self._last._replace(has_storage=has_storage)
        self._checked_s = self._context.clock.monotonic_s()
