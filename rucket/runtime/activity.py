"""Tracks whether a server is idle, and wakes its background work when that changes.

::

    active ── no activity for `IDLE_AFTER_S` ──> idle ── any process notes activity ──> active

Requests, commits, jobs with work and unhealthy parts all count as *activity*. While the server is
active, every background loop polls at its own interval. While it is idle, the loops wait for the
next activity. A slow poll, which all processes share, limits the delay if no event announces a
change.

The processes share the time of the last activity in memory. Each process also has an eventfd,
through which the other processes wake it.
"""

from __future__ import annotations

import asyncio
import mmap
import os
import time
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import threading
    from collections.abc import Iterable, Iterator

IDLE_AFTER_S: Final = 30.0
"""The work that follows a request, such as garbage collection or a flush, starts in this time."""

SERVER_POLL_S: Final = 300.0
CLUSTER_POLL_S: Final = 20.0

_LAST: Final = 0
_WOKEN: Final = 1
_SIZE_BYTES: Final = 16


class Activity:
    """The activity of a server. Outside `shared`, the server never counts as idle."""

    def __init__(self) -> None:
        self._times_s = memoryview(bytearray(_SIZE_BYTES)).cast("d")
        self._descriptors: dict[str, int] = {}
        self._poll_s = SERVER_POLL_S
        self._is_cluster = False
        self._waiters: list[asyncio.Future[None]] = []
        self._thread_wakeups: list[threading.Event] = []
        self._timer: asyncio.TimerHandle | None = None

    @contextmanager
    def shared(self, processes: Iterable[str], *, is_cluster: bool) -> Iterator[None]:
        """Tracks the activity of the named processes, which must be forked inside this block."""
        # Each value is an aligned word, so no process reads a partial update.
        self._times_s = memoryview(mmap.mmap(-1, _SIZE_BYTES)).cast("d")
        self._times_s[_LAST] = time.monotonic()
        self._is_cluster = is_cluster
        self._poll_s = CLUSTER_POLL_S if is_cluster else SERVER_POLL_S
        try:
            for name in processes:
                self._descriptors[name] = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
            yield
        finally:
            while self._descriptors:
                os.close(self._descriptors.popitem()[1])

    @property
    def descriptors(self) -> list[int]:
        """The descriptors that must stay open in a forked process."""
        return list(self._descriptors.values())

    def join(self, name: str) -> None:
        """Lets the other processes wake the running event loop. A start counts as activity."""
        if (descriptor := self._descriptors.get(name)) is not None:
            asyncio.get_running_loop().add_reader(descriptor, self._receive, descriptor)
            self.note()

    def note(self) -> None:
        """Records activity, and wakes all processes if the server was idle. Thread-safe."""
        times_s = self._times_s
        previous_s, times_s[_LAST] = times_s[_LAST], time.monotonic()
        # The clock is read again, because a loop may have begun to wait just before the update.
        if (now_s := time.monotonic()) - previous_s >= IDLE_AFTER_S:
            times_s[_WOKEN] = now_s
            self.request_poll()

    def request_poll(self) -> None:
        """Makes every waiting loop poll once, without ending the idle state. Thread-safe."""
        for descriptor in self._descriptors.values():
            os.eventfd_write(descriptor, 1)

    def is_idle(self) -> bool:
        """Returns whether the background loops are waiting for activity. Thread-safe."""
        return bool(self._descriptors) and time.monotonic() - self._times_s[_LAST] >= IDLE_AFTER_S

    def is_dormant(self) -> bool:
        """Returns whether this is an idle single server, which writes nothing. Thread-safe."""
        return not self._is_cluster and self.is_idle()

    def awake_s(self) -> float:
        """Returns the time since the server was last idle. Thread-safe."""
        if not self._descriptors:
            return float("inf")
        return 0.0 if self.is_idle() else time.monotonic() - self._times_s[_WOKEN]

    async def wait_while_idle(self) -> None:
        """See `Tasks.wait_while_idle`."""
        if not self.is_idle():
            return
        loop = asyncio.get_running_loop()
        waiter = loop.create_future()
        self._waiters.append(waiter)
        if self._timer is None:
            self._timer = loop.call_later(self._until_poll_s(), self._release_waiters)
        await waiter

    def block_while_idle(self, wakeup: threading.Event) -> None:
        """Like `wait_while_idle`, for a thread. Setting `wakeup` also ends the wait."""
        self._thread_wakeups.append(wakeup)
        if self.is_idle():
            wakeup.wait(self._until_poll_s())
        self._thread_wakeups.remove(wakeup)
        wakeup.clear()

    def _until_poll_s(self) -> float:
        return self._poll_s - time.monotonic() % self._poll_s

    def _receive(self, descriptor: int) -> None:
        with suppress(BlockingIOError):
            os.eventfd_read(descriptor)
        for wakeup in list(self._thread_wakeups):
            wakeup.set()
        self._release_waiters()

    def _release_waiters(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        waiters, self._waiters, self._timer = self._waiters, [], None
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(None)


ACTIVITY: Final = Activity()
"""The activity of this server. The supervisor shares it before it forks the other processes."""
