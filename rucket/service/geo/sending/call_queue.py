"""Queues the calls whose timeout makes a region unresponsive.

Only the region's silence may cause that timeout. In a thread pool's own queue, a call would also
time out because this process is busy, and requests would then skip a healthy region.
"""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Final

from rucket.model.errors import RegionUnreachableError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from rucket.ports.tasks import Promise, Tasks


TURN_COUNT: Final = 32
"""The number of calls whose responses are awaited at once."""

THREAD_COUNT: Final = 8 * TURN_COUNT
"""The size of the pool. A call to a silent node keeps its thread after its turn has ended."""

_REPEATS_MAX: Final = THREAD_COUNT // 2
_WAITING_CALLS_MAX: Final = 4096


class CallQueue:
    """Runs blocking calls to one region in their order of arrival.

    Args:
        pool: Has `THREAD_COUNT` threads, and no other work.
    """

    def __init__(self, region_name: str, pool: Tasks) -> None:
        self._region_name = region_name
        self._pool = pool
        self._waiting: dict[Promise[None], None] = {}
        self._admitted: set[Promise[None]] = set()
        self._repeat_count = 0

    @property
    def is_long(self) -> bool:
        """Whether requests that can be refused must leave the remaining places to the others."""
        return len(self._waiting) >= _WAITING_CALLS_MAX // 4

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """Waits until fewer than `TURN_COUNT` blocks are running. Each block must have a timeout.

        Raises:
            RegionUnreachableError: The queue is full.
        """
        if len(self._waiting) >= _WAITING_CALLS_MAX:
            message = f"too many calls to region {self._region_name} are pending"
            raise RegionUnreachableError(message)
        turn: Promise[None] = self._pool.promise()
        self._waiting[turn] = None
        try:
            self._admit()
            await turn
            yield
        finally:
            self._waiting.pop(turn, None)
            self._admitted.discard(turn)
            self._admit()

    def start[T](self, result: Promise[T], work: Callable[[], T]) -> None:
        """Starts a call that sets `result`."""

        async def run() -> None:
            try:
                result.set_result(await self._pool.run_blocking(work))
            except Exception as error:  # noqa: BLE001 -- raised in the caller
                result.set_exception(error)

        self._pool.spawn(run(), "call region")

    def repeat[T](self, result: Promise[T], work: Callable[[], T]) -> None:
        """Starts a further attempt at another node, unless first attempts need the threads."""

        async def run() -> None:
            try:
                result.set_result(await self._pool.run_blocking(work))
            except Exception:  # noqa: BLE001 -- an error must not hide a slow response
                return
            finally:
                self._repeat_count -= 1

        if self._repeat_count < _REPEATS_MAX:
            self._repeat_count += 1
            self._pool.spawn(run(), "call region")

    def _admit(self) -> None:
        while self._waiting and len(self._admitted) < TURN_COUNT:
            oldest = next(iter(self._waiting))
            del self._waiting[oldest]
            self._admitted.add(oldest)
            oldest.set_result(None)
