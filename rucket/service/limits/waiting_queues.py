"""The queues in which the requests of one gateway process wait for a rate limit.

Each user has separate queues. Only the first request of a queue polls the limit, which all gateways
share. The other requests hold no timer except their deadline.
"""

from __future__ import annotations

import math
from bisect import insort
from contextlib import suppress
from dataclasses import dataclass, field
from operator import attrgetter
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Promise, Tasks

QUEUE_LENGTH_MAX: Final = 256

RECHECK_S: Final = 1.0
"""The longest time for which a waiting request overlooks a changed limit."""

_PAUSE_S_MIN: Final = 0.001
"""The resolution of the event loop's timers. A shorter pause would poll without waiting."""

_TIMEOUT_S_MAX: Final = 60.0
"""Timers cannot be infinite."""

type Poll = Callable[[float, float], float]
"""Tries to start a request. Returns 0 if the request has started, infinity if it gives up, or else
the time until the next try. The arguments are the current time, and the time since the queue last
advanced.
"""


@dataclass(slots=True, eq=False)
class _Waiter:
    since_s: float
    is_first: Promise[None] | None = None


@dataclass(slots=True)
class _Queue:
    advanced_s: float
    waiters: list[_Waiter] = field(default_factory=list)


class WaitingQueues:
    """Queues by key. A queue exists only while a request waits in it."""

    def __init__(self, tasks: Tasks, clock: Clock) -> None:
        self._tasks = tasks
        self._clock = clock
        self._queues: dict[Hashable, _Queue] = {}

    def __contains__(self, key: Hashable) -> bool:
        return key in self._queues

    def is_full(self, key: Hashable) -> bool:
        """Returns whether a queue has reached `QUEUE_LENGTH_MAX`."""
        return key in self._queues and len(self._queues[key].waiters) >= QUEUE_LENGTH_MAX

    async def wait(self, key: Hashable, poll: Poll, since_s: float, deadline_s: float) -> bool:
        """Waits until `poll` starts the request. Returns False if the request gives up first.

        Args:
            since_s: Orders the queue. It can precede the request's arrival.
            deadline_s: The time at which to give up, which may be infinite.
        """
        queue = self._queues.setdefault(key, _Queue(self._clock.monotonic_s()))
        waiter, waiters = _Waiter(since_s), queue.waiters
        insort(waiters, waiter, key=attrgetter("since_s"))
        try:
            while True:
                now_s = self._clock.monotonic_s()
                is_first = waiters[0] is waiter
                pause_s = poll(now_s, now_s - queue.advanced_s) if is_first else deadline_s - now_s
                if is_first and not pause_s:
                    queue.advanced_s = now_s
                    return True
                if now_s >= deadline_s or (is_first and pause_s == math.inf):
                    return False
                if is_first:
                    pause_s = min(pause_s, deadline_s - now_s, RECHECK_S)
                    await self._tasks.sleep(max(pause_s, _PAUSE_S_MIN))
                else:
                    await self._await_first_place(waiter, max(pause_s, _PAUSE_S_MIN))
        finally:
            waiters.remove(waiter)
            if not waiters:
                del self._queues[key]
            elif waiters[0].is_first is not None:
                waiters[0].is_first.set_result(None)

    async def _await_first_place(self, waiter: _Waiter, timeout_s: float) -> None:
        waiter.is_first = self._tasks.promise()
        with suppress(TimeoutError):
            await self._tasks.within(min(timeout_s, _TIMEOUT_S_MAX), waiter.is_first)
