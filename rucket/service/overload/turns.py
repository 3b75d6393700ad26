"""Runs expensive steps one at a time, alternating between users."""

from __future__ import annotations

from collections import deque
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from rucket.ports.tasks import Promise, Tasks


class Turns:
    """A lock that is granted to users in round-robin order.

    At most one turn starts in each iteration of the event loop, so other requests run in between.
    """

    def __init__(self, tasks: Tasks) -> None:
        self._tasks = tasks
        self._waiting: dict[str, deque[Promise[None]]] = {}
        self._current: Promise[None] | None = None

    @asynccontextmanager
    async def turn(self, user: str) -> AsyncIterator[None]:
        """Waits for the user's turn, which lasts until the context exits."""
        granted: Promise[None] = self._tasks.promise()
        try:
            if self._current is None:
                self._current = granted
                await self._tasks.sleep(0)
            else:
                self._waiting.setdefault(user, deque()).append(granted)
                await granted
            yield
        finally:
            granted.set_result(None)  # Marks a cancelled waiter for `_grant_next`.
            if self._current is granted:
                self._grant_next()

    def _grant_next(self) -> None:
        self._current = None
        while self._waiting and self._current is None:
            user = next(iter(self._waiting))
            queue = self._waiting.pop(user)
            granted = queue.popleft()
            if queue:
                self._waiting[user] = queue
            if not granted.done():
                self._current = granted
                granted.set_result(None)
