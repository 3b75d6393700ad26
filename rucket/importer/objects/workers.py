"""Bounds the concurrent work of a pass."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from rucket.ports.tasks import Promise, Tasks


async def drain[T](
    tasks: Tasks, items: Iterator[T], work: Callable[[T], Awaitable[None]], concurrency: int
) -> None:
    """Like `for_each_concurrently`, for more items than fit in memory."""
    errors: list[Exception] = []

    async def run_worker() -> None:
        try:
            while not errors and (item := next(items, None)) is not None:
                await work(item)
        except Exception as error:  # noqa: BLE001 -- raised after all workers have stopped
            errors.append(error)

    workers = [tasks.spawn(run_worker(), "import") for _ in range(concurrency)]
    try:
        for worker in workers:
            await worker
    finally:
        for worker in workers:
            if not worker.done():
                worker.cancel()
    if errors:
        raise errors[0]


async def run_all(tasks: Tasks, *steps: Callable[[], Awaitable[None]]) -> None:
    """Runs steps concurrently, and raises the first error after all steps have ended."""
    await drain(tasks, iter(steps), lambda step: step(), len(steps))


class Slots:
    """A fair semaphore. Its users must be cancelled together or not at all."""

    def __init__(self, tasks: Tasks, count: int) -> None:
        self._tasks = tasks
        self._free_count = count
        self._waiting: deque[Promise[None]] = deque()

    async def __aenter__(self) -> None:
        if self._free_count:
            self._free_count -= 1
        else:
            self._waiting.append(self._tasks.promise())
            await self._waiting[-1]

    async def __aexit__(self, *_: object) -> None:
        if self._waiting:
            self._waiting.popleft().set_result(None)
        else:
            self._free_count += 1
