"""Timeouts that cost almost nothing unless they expire.

The server applies a timeout to every chunk of every request body and to every commit, and these
timeouts almost never expire. Setting and cancelling a timer per wait, as `asyncio.timeout` does,
costs more than the wait itself. Instead, all waits are kept in a set that is scanned just
after the earliest deadline. Scans are combined, so a timeout can fire up to `RESOLUTION_S` late.
"""

from __future__ import annotations

import asyncio
import math
import time
from typing import TYPE_CHECKING, Any, Final

import msgspec

if TYPE_CHECKING:
    from collections.abc import Awaitable


RESOLUTION_S: Final = 0.1
_TIMER_PRECISION_S: Final = 0.002


class _Wait(msgspec.Struct, eq=False):
    """A task that may wait until `deadline_s`."""

    task: asyncio.Task[Any]
    deadline_s: float
    has_struck: bool = False


class Deadlines:
    """Manages the timeouts of the tasks on an event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._waits: set[_Wait] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._earliest_s = math.inf  # The next scan is too late for earlier deadlines.

    async def within[T](self, seconds: float, awaitable: Awaitable[T]) -> T:
        """Awaits `awaitable`, and cancels it after `seconds` (at most `RESOLUTION_S` late).

        Raises:
            TimeoutError: the timeout expired.
        """
        task = asyncio.current_task(self._loop)
        assert task is not None, "a timeout can be used only inside a task"
        wait = _Wait(task, time.monotonic() + seconds)
        self._waits.add(wait)
        if wait.deadline_s < self._earliest_s:
            self._schedule_scan(wait.deadline_s)
        try:
            return await awaitable
        except asyncio.CancelledError as error:
            # If other code also cancelled the task, let the cancellation propagate.
            if wait.has_struck and task.cancelling() == 1:
                raise TimeoutError from error
            raise
        finally:
            self._waits.discard(wait)
            if wait.has_struck:
                task.uncancel()

    def _schedule_scan(self, deadline_s: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        now_s = time.monotonic()
        delay_s = max(RESOLUTION_S, deadline_s - now_s + _TIMER_PRECISION_S)
        self._earliest_s = now_s + delay_s - RESOLUTION_S
        self._timer = self._loop.call_later(delay_s, self._cancel_expired)

    def _cancel_expired(self) -> None:
        now_s = time.monotonic()
        self._earliest_s = next_s = math.inf
        for wait in self._waits:
            if wait.deadline_s > now_s:
                next_s = min(next_s, wait.deadline_s)
            elif not wait.has_struck:
                wait.has_struck = True
                wait.task.cancel()
        if next_s < math.inf:
            self._schedule_scan(next_s)
