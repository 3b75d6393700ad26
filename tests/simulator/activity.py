"""The idleness of a simulated server, which the product's `IdleTimer` decides."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.runtime.activity import IdleTimer

if TYPE_CHECKING:
    from tests.simulator.scheduler import Scheduler, SimulatedPromise

IDLE_AFTER_S = 3.0
SLOW_POLL_S = 5.0


class SimulatedActivity(IdleTimer):
    """The activity that the processes of a server share. They stay active until `start`.

    Attributes:
        wakeup_count: how often activity has ended an idle period in which a loop has waited.
    """

    def __init__(self, scheduler: Scheduler) -> None:
        super().__init__(lambda: scheduler.now_s, self._wake)
        self._scheduler = scheduler
        self._waiters: list[SimulatedPromise[None]] = []
        self._has_waited = False
        self.wakeup_count = 0

    async def wait_while_idle(self, timeout_s: float) -> None:
        """See `Tasks.wait_while_idle`."""
        if self.is_idle():
            await self._wait(timeout_s)

    async def wait_while_quiet(self, timeout_s: float) -> None:
        """See `Tasks.wait_while_quiet`."""
        if self.is_quiet():
            await self._wait(timeout_s)

    async def _wait(self, timeout_s: float) -> None:
        scheduler = self._scheduler
        waiter = scheduler.promise("activity")
        wait_s = min(timeout_s, SLOW_POLL_S - scheduler.now_s % SLOW_POLL_S)
        timer = scheduler.call_later(wait_s, lambda: waiter.set_result(None))
        self._waiters.append(waiter)
        self._has_waited = True
        try:
            await waiter
        finally:
            timer.cancel()
            self._waiters.remove(waiter)

    def _wake(self) -> None:
        # The list of waiters can be empty, because a slow poll releases all loops at once.
        self.wakeup_count += self._has_waited
        self._has_waited = False
        for waiter in self._waiters:
            waiter.set_result(None)
