"""Queues the calls whose timeout makes a region unresponsive.

Only the region's silence may cause that timeout. In a thread pool's own queue, a call would also
time out because this process is busy, and requests would then skip a healthy region.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, TypeVar

from rucket.model.errors import RegionUnreachableError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.tasks import Promise, Tasks

T = TypeVar("T")

THREAD_COUNT: Final = 32
"""The number of calls that run at once. The pool needs as many threads, and no other work."""

_WAITING_CALLS_MAX: Final = 4096


class CallQueue:
    """Runs blocking calls to one region in their order of arrival."""

    def __init__(self, region_name: str, pool: Tasks) -> None:
        self._region_name = region_name
        self._pool = pool
        self._waiting: dict[Promise[Any], Callable[[], Any]] = {}
        self._running_count = 0
        self._finished_count = 0

    @property
    def is_long(self) -> bool:
        """Whether requests that can be refused must leave the remaining places to the others."""
        return len(self._waiting) >= _WAITING_CALLS_MAX // 4

    async def call(self, result: Promise[T], work: Callable[[], T], timeout_s: float) -> T:
        """Runs `work` and awaits `result`, which a call to another node may set first.

        Raises:
            TimeoutError: This call, or each call ahead of it, has run for at least `timeout_s`.
            RegionUnreachableError: The queue is full.
        """
        if self._running_count < THREAD_COUNT:
            self._start(result, work)
            return await self._pool.within(timeout_s, result)
        if len(self._waiting) >= _WAITING_CALLS_MAX:
            message = f"too many calls to region {self._region_name} are pending"
            raise RegionUnreachableError(message)
        self._waiting[result] = work
        timer = self._pool.spawn(self._time_out(result, timeout_s), "time call")
        try:
            return await result
        finally:
            timer.cancel()
            self._waiting.pop(result, None)

    def time_out_waiting_calls(self) -> None:
        """Ends the calls that have no thread yet, because their region is unresponsive."""
        while self._waiting:
            self._waiting.popitem()[0].set_exception(TimeoutError())

    async def _time_out(self, result: Promise[Any], timeout_s: float) -> None:
        while True:
            was_waiting, finished_count = result in self._waiting, self._finished_count
            await self._pool.sleep(timeout_s)
            if not was_waiting or finished_count == self._finished_count:
                result.set_exception(TimeoutError())
                return

    def _start(self, result: Promise[T], work: Callable[[], T]) -> None:
        async def run() -> None:
            # A thread cannot be cancelled, so a call keeps its thread even after its timeout.
            try:
                result.set_result(await self._pool.run_blocking(work))
            except Exception as error:  # noqa: BLE001 -- raised in the caller
                result.set_exception(error)
            self._running_count -= 1
            self._finished_count += 1
            if self._waiting:
                oldest = next(iter(self._waiting))
                self._start(oldest, self._waiting.pop(oldest))

        self._running_count += 1
        self._pool.spawn(run(), "call region")
