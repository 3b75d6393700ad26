"""Attributes a stall to the device that a thread is waiting for.

A call on a device's thread pool normally counts as I/O on that device. The writer of an
erasure-coded blob uses all of its node's disks from one pool, so a hung disk would make a healthy
disk look hung too. Such a call leaves its pool's count (`Threads.away_from_device`), and each of
its waits is recorded here instead.
"""

from __future__ import annotations

import threading
import time
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import TYPE_CHECKING, Final

from rucket.runtime.worker_threads import StallClock, is_away_from_device

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

_NOT_RECORDED: Final = nullcontext()

_REPORTED_STALL_S: Final = 20.0
"""Writers avoid a device with this stall, but the process that found the stall logs it."""


class DeviceWaits:
    """The waits of a process for its node's devices. Thread-safe.

    Args:
        pool_stalled_s: returns how long a device's own thread pool has made no progress.
        is_reported_failed: returns whether another process has found a device unusable.
    """

    def __init__(
        self,
        pool_stalled_s: Callable[[int], float],
        is_reported_failed: Callable[[int], bool] = lambda _: False,
    ) -> None:
        self._is_reported_failed = is_reported_failed
        self._pool_stalled_s = pool_stalled_s
        self._devices: dict[int, _Device] = {}

    def stalled_s(self, number: int) -> float:
        """Returns how long a device has made no progress. Does not block."""
        stalled_s = self._pool_stalled_s(number)
        if self._is_reported_failed(number):
            stalled_s = max(stalled_s, _REPORTED_STALL_S)
        if number in self._devices and (waits := self._devices[number].waits.copy()):
            clock = self._devices[number].clock
            return max(stalled_s, clock.stalled_s(min(waits.values()), waits.keys))
        return stalled_s

    def waiting_for(self, number: int, *, writes: bool) -> AbstractContextManager[None]:
        """Records a call to a device, unless a pool already counts that call. Not reentrant.

        Args:
            writes: whether the end of the call shows that the device responds.
        """
        return self._record(number, writes=writes) if is_away_from_device() else _NOT_RECORDED

    @contextmanager
    def _record(self, number: int, *, writes: bool) -> Iterator[None]:
        device = self._devices.get(number) or self._devices.setdefault(number, _Device())
        thread_id = threading.get_native_id()
        device.waits[thread_id] = time.monotonic()
        try:
            yield
            if writes:
                device.clock.responded_s = time.monotonic()
        finally:
            del device.waits[thread_id]


class _Device:
    def __init__(self) -> None:
        self.waits: dict[int, float] = {}  # The start of each wait, by the thread's native ID.
        self.clock = StallClock()
