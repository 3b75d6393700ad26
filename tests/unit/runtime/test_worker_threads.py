"""Threads for blocking work: what could only go wrong in a moment that hardly ever comes."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Any

from rucket.runtime.worker_threads import WorkerThreads


class _CallsWithLateOnes(deque[Any]):
    """Has what is in `late` come when a thread has found it empty, before that says it is idle."""

    def __init__(self) -> None:
        super().__init__()
        self.late: list[object] = []

    def popleft(self) -> Any:
        try:
            return super().popleft()
        except IndexError:
            self += self.late
            self.late.clear()
            raise


async def test_a_call_that_comes_while_the_last_thread_turns_idle_is_made() -> None:
    """Though whoever made it saw nobody to wake."""
    loop = asyncio.get_running_loop()
    late: asyncio.Future[int] = loop.create_future()
    threads = WorkerThreads(loop, 1)
    threads._calls = calls = _CallsWithLateOnes()
    await threads.call(calls.late.append, ((late, abs, (-2,)),))
    async with asyncio.timeout(10):
        assert await late == 2
    threads.close()
