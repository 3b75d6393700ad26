"""Advances a `WorkQueue` on several threads for the duration of one step of a job."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.ports.tasks import for_each_concurrently

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.algorithms.work_queue import WorkQueue
    from rucket.ports.tasks import Tasks

CONCURRENCY_MAX: Final = 16


async def advance_concurrently(
    tasks: Tasks, queue: WorkQueue, concurrency: int, should_stop: Callable[[int], bool]
) -> int:
    """Advances the queue, and returns the cost in bytes. No thread uses the queue afterwards.

    Args:
        should_stop: Receives the cost so far, and returns whether to leave the rest for later.
    """
    total_bytes = 0

    async def work(_number: int) -> None:
        nonlocal total_bytes
        while True:
            cost_bytes = await tasks.run_blocking(queue.advance)
            total_bytes += cost_bytes
            if is_cancelled or not queue or should_stop(total_bytes):
                return

    is_cancelled = False
    try:
        await for_each_concurrently(tasks, range(min(concurrency, len(queue))), work, concurrency)
    finally:
        is_cancelled = True
    return total_bytes
