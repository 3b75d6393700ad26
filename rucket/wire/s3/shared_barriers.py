"""Lets the small reads of a gateway process share read barriers, without a task for each read.

A barrier covers only the writes that were acknowledged before it was sent. A read therefore never
joins a barrier that is in flight, but waits for the next one.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.ports.cluster import Cluster
    from rucket.ports.tasks import Tasks

type Waiter = Callable[[Exception | None], None]
"""Receives the barrier's error, or None if the index is up to date. It must not raise."""

SPACING_S: Final = 0.002
"""A read that arrives this soon after a barrier starts none while that barrier is in flight.

Later reads do, so that they need not wait for two round trips between distant nodes.
"""


class SharedBarriers:
    """The reads that wait for a barrier. Admission control bounds their number."""

    def __init__(self, cluster: Cluster, tasks: Tasks) -> None:
        self._cluster = cluster
        self._tasks = tasks
        self._unsent: list[Waiter] = []
        self._sender_count = 0
        self._next_sender_s = 0.0

    def join(self, waiter: Waiter, now_s: float) -> None:
        """Calls `waiter` at the end of a barrier that is sent after this call has returned."""
        self._unsent.append(waiter)
        if not self._sender_count or now_s >= self._next_sender_s:
            self._sender_count += 1
            self._next_sender_s = now_s + SPACING_S
            self._tasks.spawn_essential(self._send_barriers(), "shared barrier")

    async def _send_barriers(self) -> None:
        self._tasks.note_read()  # An idle server does not check the timeouts of barriers.
        while self._unsent:
            waiters, failure = self._take_unsent(), None
            try:
                await self._cluster.read_barrier()
            except Exception as error:  # noqa: BLE001 - each read reports the error
                failure = error
                waiters += self._take_unsent()  # They must not wait for a second timeout.
            for waiter in waiters:
                waiter(failure)
        self._sender_count -= 1

    def _take_unsent(self) -> list[Waiter]:
        waiters, self._unsent = self._unsent, []
        return waiters
