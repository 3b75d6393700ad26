"""Implements the `Threads` port with operating system threads."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, override

from rucket.ports.threads import Signal, Threads
from rucket.runtime.worker_threads import away_from_device

if TYPE_CHECKING:
    from collections.abc import Callable
    from contextlib import AbstractContextManager


class SystemSignal(Signal):
    """Implements the `Signal` port with a plain lock, which is cheaper than `threading.Event`."""

    __slots__ = ("_gate",)

    def __init__(self) -> None:
        self._gate = threading.Lock()
        self._gate.acquire()

    @override
    def set(self) -> None:
        self._gate.release()

    @override
    def wait(self) -> None:
        """Acquires and releases the lock, so that each waiter wakes the next."""
        with self._gate:
            pass


class SystemThreads(Threads):
    """Implements the `Threads` port with the `threading` module."""

    @override
    def lock(self) -> threading.Lock:
        return threading.Lock()

    @override
    def signal(self) -> SystemSignal:
        return SystemSignal()

    @override
    def start(self, work: Callable[[], None], name: str) -> None:
        threading.Thread(target=work, name=name, daemon=True).start()

    @override
    def away_from_device(self) -> AbstractContextManager[None]:
        return away_from_device()
