"""Decides when a store is unresponsive, without blaming it for delays of this process.

The watchdog measures running time, which is the time during which this process got the CPU when it
asked for it. The thread in `wait` wakes up at short intervals. If it wakes up late, because of
SIGSTOP, a busy core or competition for the GIL, the delay does not count.
"""

from __future__ import annotations

import threading
import time
from collections import Counter
from concurrent.futures import wait
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator
    from concurrent.futures import Future

SILENCE_S = 45.0
"""Longer than two request timeouts, so that a store that hangs on one request is told apart."""

_TICK_S = 0.1
_TICK_S_MAX = 0.2
_PAUSE_S_MIN = 1.0


class Watchdog:
    """Measures running time, and tracks the progress of requests. Threads may share it.

    Attributes:
        silence_s: The running time without progress after which the store is unresponsive.
    """

    def __init__(self, silence_s: float | None = None) -> None:
        self.silence_s = SILENCE_S if silence_s is None else silence_s
        self.response_count = 0
        self._lock = threading.RLock()
        self._is_watching = False
        self._ticked_s = time.monotonic()
        self._running_s = 0.0
        self._progress_s = 0.0
        self._pauses: list[tuple[float, float]] = []  # The monotonic end, and the duration.
        self._in_flight = Counter[str]()
        # The running time for which each endpoint has owed a response since its last progress.
        self._owed_s: dict[str, float] = {}

    def now_s(self) -> float:
        """Return the running time. Outside `wait`, all time counts."""
        with self._lock:
            return self._running_s + self._credit_s(time.monotonic())

    def idle_s(self) -> float:
        """Return the running time since the last progress."""
        with self._lock:
            return self.now_s() - self._progress_s

    def longest_pause_s(self, since_s: float) -> float:
        """Return this process's longest pause since a monotonic time. Brief pauses count as 0."""
        with self._lock:
            # After SIGCONT, the caller may run before the thread in `wait` does.
            current_s = (time.monotonic() - self._ticked_s) * self._is_watching
            earlier_s = (duration_s for end_s, duration_s in self._pauses if end_s > since_s)
            longest_s = max([current_s, *earlier_s])
        return longest_s if longest_s >= _PAUSE_S_MIN else 0.0

    @contextmanager
    def request(self, endpoint: str) -> Iterator[None]:
        """Track a request. A block that ends without an error has received a response."""
        with self._lock:
            self._in_flight[endpoint] += 1
        try:
            yield
            with self._lock:
                self.response_count += 1
                self.note_progress(endpoint)
        finally:
            with self._lock:
                self._in_flight[endpoint] -= 1

    def note_progress(self, endpoint: str = "") -> None:
        """Record that work has advanced, optionally at one endpoint."""
        with self._lock:
            self._progress_s = self.now_s()
            self._owed_s.pop(endpoint, None)

    def unresponsive_endpoints(self) -> list[str]:
        """Return the endpoints that have left their requests unanswered for too long."""
        with self._lock:
            return [
                endpoint
                for endpoint, owed_s in self._owed_s.items()
                if owed_s >= self.silence_s and self._in_flight[endpoint]
            ]

    def is_silent(self) -> bool:
        """Return whether all work has stalled, or one endpoint has stopped responding."""
        return self.idle_s() >= self.silence_s or bool(self.unresponsive_endpoints())

    def wait(self, futures: Collection[Future[Any]], is_over: Callable[[], bool]) -> None:
        """Wait until the futures are done or `is_over`. Only one thread may wait at a time."""
        self._tick(is_watching=True)
        self.note_progress()
        try:
            while futures and not is_over():
                futures = wait(futures, _TICK_S).not_done
                self._tick(is_watching=True)
        finally:
            self._tick(is_watching=False)

    def _credit_s(self, now_s: float) -> float:
        elapsed_s = now_s - self._ticked_s
        return min(elapsed_s, _TICK_S_MAX) if self._is_watching else elapsed_s

    def _tick(self, *, is_watching: bool) -> None:
        with self._lock:
            now_s = time.monotonic()
            credit_s = self._credit_s(now_s)
            if self._is_watching:
                if now_s - self._ticked_s >= _PAUSE_S_MIN:
                    self._pauses.append((now_s, now_s - self._ticked_s))
                for endpoint in +self._in_flight:
                    self._owed_s[endpoint] = self._owed_s.get(endpoint, 0) + credit_s
            self._running_s += credit_s
            self._ticked_s, self._is_watching = now_s, is_watching
