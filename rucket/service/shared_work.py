"""Background work that many requests can wait for, with at most one run in progress."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.ports.tasks import Promise, Tasks


class SharedWork:
    """Runs `work` in its own task, so that a waiter's timeout or disconnect does not cancel it."""

    def __init__(self, tasks: Tasks, name: str, work: Callable[[], Awaitable[None]]) -> None:
        self._tasks = tasks
        self._name = name
        self._work = work
        self._waiters: dict[Promise[None], None] = {}
        self.is_running = False

    def start(self) -> None:
        """Starts the work unless it is already running."""
        if not self.is_running:
            self.is_running = True
            self._tasks.spawn(self._run(), self._name)

    async def wait(self, timeout_s: float) -> bool:
        """Starts or joins the work, and returns whether it ended within the timeout."""
        self.start()
        ended: Promise[None] = self._tasks.promise()
        self._waiters[ended] = None
        try:
            await self._tasks.within(timeout_s, ended)
        except TimeoutError:
            return False
        finally:
            del self._waiters[ended]
        return True

    async def _run(self) -> None:
        try:
            await self._work()
        finally:
            self.is_running = False
            for waiter in list(self._waiters):
                waiter.set_result(None)
