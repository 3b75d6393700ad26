"""Tracks whether a server is idle, and wakes its background work when that changes.

::

    active ── no activity for `IDLE_AFTER_S` ──> idle ── any process notes activity ──> active

Requests, commits, jobs with work and unhealthy parts all count as *activity*. While the server is
active, every background loop polls at its own interval. While it is idle, the loops wait for the
next activity. A slow poll, which all processes share, limits the delay if no event announces a
change.

A successful read creates no work for a job. A server without any other activity is *quiet*. Its
jobs then wait as if it were idle, while the loops that reads depend on keep polling.

A single server and a machine with parity are also *dormant* while they are idle. They then leave
their disks alone. All nodes of a machine share one `Activity`, so they sleep and wake together.

The processes share the time of the last activity in memory. Each process also has an eventfd,
through which the other processes wake it.
"""

from __future__ import annotations

import asyncio
import math
import mmap
import os
import time
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import threading
    from collections.abc import Callable, Iterable, Iterator, Mapping

IDLE_AFTER_S: Final = 30.0
"""The work that follows a request, such as garbage collection or a flush, starts in this time."""

SERVER_POLL_S: Final = 300.0
CLUSTER_POLL_S: Final = 20.0
QUIET_POLL_S: Final = 10.0

_LAST: Final = 0
_WOKEN: Final = 1
_LAST_CHANGE: Final = 2
_SIZE_BYTES: Final = 24


class IdleTimer:
    """Decides whether a server is idle. Thread-safe. The simulators use this class too.

    Args:
        on_wakeup: Called when activity ends an idle or quiet period.
    """

    def __init__(self, now_s: Callable[[], float], on_wakeup: Callable[[], None]) -> None:
        self._now_s = now_s
        self._on_wakeup = on_wakeup
        self._times_s = memoryview(bytearray(_SIZE_BYTES)).cast("d")
        self._idle_after_s = math.inf
        self._may_be_dormant = False

    def start(self, idle_after_s: float, *, may_be_dormant: bool) -> None:
        """Lets the server become idle. Before this call, the server is always active."""
        self._times_s[_LAST] = self._times_s[_LAST_CHANGE] = self._now_s()
        self._times_s[_WOKEN] = -math.inf
        self._idle_after_s, self._may_be_dormant = idle_after_s, may_be_dormant

    def note(self) -> None:
        """Records activity, and wakes all processes if the server was idle or quiet."""
        times_s = self._times_s
        previous_s, now_s = times_s[_LAST_CHANGE], self._now_s()
        if now_s - times_s[_LAST] >= self._idle_after_s:
            times_s[_WOKEN] = now_s
        times_s[_LAST] = times_s[_LAST_CHANGE] = now_s
        if self._now_s() - previous_s >= self._idle_after_s:  # See `note_read` for this order.
            self._on_wakeup()

    def note_read(self) -> None:
        """Records activity that creates no work, and wakes all processes if the server was idle."""
        times_s = self._times_s
        previous_s, now_s = times_s[_LAST], self._now_s()
        if now_s - previous_s >= self._idle_after_s:
            times_s[_WOKEN] = now_s  # This comes first, so that `awake_s` is never too high.
        times_s[_LAST] = now_s
        # The clock is read again, because a loop may have begun to wait just before the update.
        if self._now_s() - previous_s >= self._idle_after_s:
            self._on_wakeup()

    def is_idle(self) -> bool:
        """Returns whether the background loops are waiting for activity."""
        return self._now_s() - self._times_s[_LAST] >= self._idle_after_s

    def is_quiet(self) -> bool:
        """Returns whether reads have been the only recent activity. An idle server is quiet too."""
        return self._now_s() - self._times_s[_LAST_CHANGE] >= self._idle_after_s

    def aligned_pause_s(self, interval_s: float) -> float:
        """See `Tasks.aligned_pause_s`."""
        if not (interval_s and self.is_quiet()):
            return interval_s
        pause_s_min = interval_s / 4
        return pause_s_min + -(self._now_s() + pause_s_min) % interval_s

    def is_dormant(self) -> bool:
        """See `Tasks.is_dormant`."""
        return self._may_be_dormant and self.is_idle()

    def awake_s(self) -> float:
        """Returns the time since the server was last idle."""
        if self._idle_after_s == math.inf:
            return math.inf
        return 0.0 if self.is_idle() else self._now_s() - self._times_s[_WOKEN]


class Activity(IdleTimer):
    """The activity of a server's processes. Outside `shared`, the server never counts as idle."""

    def __init__(self) -> None:
        super().__init__(time.monotonic, self.request_poll)
        self._descriptors: dict[str, int] = {}
        self._poll_s = SERVER_POLL_S
        self._waiters: dict[asyncio.Future[None], None] = {}
        self._thread_wakeups: list[threading.Event] = []
        self._timer: asyncio.TimerHandle | None = None

    @contextmanager
    def shared(self, processes: Iterable[str], *, may_be_dormant: bool) -> Iterator[None]:
        """Tracks the activity of the named processes, which must be forked inside this block.

        A nested block has no effect, so the nodes of a machine keep the machine's activity.
        """
        if self._descriptors:
            yield
            return
        # Each value is an aligned word, so no process reads a partial update.
        self._times_s = memoryview(mmap.mmap(-1, _SIZE_BYTES)).cast("d")
        self.start(IDLE_AFTER_S, may_be_dormant=may_be_dormant)
        self._poll_s = SERVER_POLL_S if may_be_dormant else CLUSTER_POLL_S
        try:
            for name in processes:
                self._descriptors[name] = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
            yield
        finally:
            self._idle_after_s = math.inf
            while self._descriptors:
                os.close(self._descriptors.popitem()[1])

    @property
    def descriptors(self) -> Mapping[str, int]:
        """The eventfd of each process. All eventfds must stay open in a forked process."""
        return self._descriptors

    def join(self, name: str) -> None:
        """Lets the other processes wake the running event loop. A start counts as activity."""
        if self._descriptors:
            descriptor = self._descriptors[name]
            asyncio.get_running_loop().add_reader(descriptor, self._receive, descriptor)
            self.note()

    def request_poll(self) -> None:
        """Makes every waiting loop poll once, without ending the idle state. Thread-safe."""
        for descriptor in self._descriptors.values():
            os.eventfd_write(descriptor, 1)

    async def wait_while_idle(self, timeout_s: float = math.inf) -> None:
        """See `Tasks.wait_while_idle`."""
        if not self.is_idle():
            return
        if self._timer is None:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(self._until_poll_s(), self._release_waiters)
        await self._wait(timeout_s)

    async def wait_while_quiet(self, timeout_s: float = math.inf) -> None:
        """See `Tasks.wait_while_quiet`."""
        if self.is_idle():
            await self.wait_while_idle(timeout_s)
        elif self.is_quiet():
            await self._wait(min(timeout_s, QUIET_POLL_S - time.monotonic() % QUIET_POLL_S))

    async def _wait(self, timeout_s: float) -> None:
        loop = asyncio.get_running_loop()
        waiter = loop.create_future()
        self._waiters[waiter] = None
        timeout = loop.call_later(timeout_s, _release, waiter) if timeout_s < math.inf else None
        try:
            await waiter
        finally:
            del self._waiters[waiter]
            if timeout is not None:
                timeout.cancel()

    def block_while_idle(self, wakeup: threading.Event, timeout_s: float) -> None:
        """Like `wait_while_idle`, for a thread. Setting `wakeup` also ends the wait."""
        self._thread_wakeups.append(wakeup)
        if self.is_idle():
            wakeup.wait(min(timeout_s, self._until_poll_s()))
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
        self._timer = None
        for waiter in self._waiters:
            _release(waiter)


def _release(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)


ACTIVITY: Final = Activity()
"""The activity of this server. The supervisor shares it before it forks the other processes."""
