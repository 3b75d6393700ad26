"""Limits the concurrent transfers to a remote store according to how long the transfers take.

A distant store needs many transfers in flight, because each transfer waits for at least one round
trip. A slow link needs few, because each connection must receive enough bandwidth to make progress.
"""

from __future__ import annotations

from collections import deque
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Promise, Tasks

TRANSFERS_MIN: Final = 8
TRANSFERS_MAX: Final = 64

_IN_FLIGHT_BYTES_MAX: Final = 64 * 1024 * 1024
_CONNECTION_BYTES_MAX: Final = 4 * 1024 * 1024
"""The most that a single connection has in flight, which is Linux's largest send buffer."""

_FAST_S: Final = 2.0
_SLOW_S: Final = 8.0


class TransferWindow:
    """Admits transfers in the order of their arrival.

    Attributes:
        limit: The number of transfers that may run at once. It grows while transfers are fast, and
            is halved by a slow or failed transfer.
    """

    def __init__(self, tasks: Tasks, clock: Clock) -> None:
        self._tasks, self._clock = tasks, clock
        self._waiting: deque[tuple[Promise[None], int]] = deque()
        self._count = 0
        self._in_flight_bytes = 0
        self.limit = TRANSFERS_MIN

    @asynccontextmanager
    async def transfer(self, size_bytes: int) -> AsyncIterator[None]:
        """Waits until a transfer of this size may start, and measures the transfer."""
        cost_bytes = min(size_bytes, _CONNECTION_BYTES_MAX)
        await self._enter(cost_bytes)
        started_s, is_complete = self._clock.monotonic_s(), False
        try:
            yield
            is_complete = True
        finally:
            elapsed_s = self._clock.monotonic_s() - started_s
            elapsed_s *= cost_bytes / size_bytes if size_bytes else 1
            if not is_complete or elapsed_s > _SLOW_S:
                self.limit = max(TRANSFERS_MIN, self.limit // 2)
            elif elapsed_s < _FAST_S and self._waiting:
                self.limit = min(TRANSFERS_MAX, self.limit + 1)
            self._leave(cost_bytes)

    async def _enter(self, cost_bytes: int) -> None:
        waiter = self._tasks.promise(), cost_bytes
        self._waiting.append(waiter)
        self._admit()
        try:
            await waiter[0]
        except BaseException:
            if waiter in self._waiting:
                self._waiting.remove(waiter)
                self._admit()
            else:
                self._leave(cost_bytes)
            raise

    def _leave(self, cost_bytes: int) -> None:
        self._count -= 1
        self._in_flight_bytes -= cost_bytes
        self._admit()

    def _admit(self) -> None:
        while self._waiting and self._count < self.limit:
            promise, cost_bytes = self._waiting[0]
            if self._in_flight_bytes + cost_bytes > _IN_FLIGHT_BYTES_MAX:
                return
            self._waiting.popleft()
            self._count += 1
            self._in_flight_bytes += cost_bytes
            promise.set_result(None)
