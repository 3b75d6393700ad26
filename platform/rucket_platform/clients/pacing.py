"""Limits the rate of the requests that a test harness sends to a store."""

from __future__ import annotations

import threading
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable


class Pacer:
    """Spaces requests evenly. Idle time allows no burst. Threads may share it.

    Args:
        rate: The highest number of requests per second.
    """

    def __init__(self, rate: float, clock: Callable[[], float] = time.monotonic) -> None:
        self.rate = rate
        self._interval_s = 1 / rate
        self._thread = threading.local()
        self._clock = clock
        self._next_s = clock()
        self._lock = threading.Lock()

    def reserve(self) -> float:
        """Reserve the next turn, and return the seconds until that turn."""
        with self._lock:
            now_s = self._clock()
            turn_s = max(self._next_s, now_s)
            self._next_s = turn_s + self._interval_s
        return turn_s - now_s

    def wait(self, **_: object) -> None:
        """Wait until the next request may be sent. This also works as a boto3 hook."""
        if not vars(self._thread).pop("has_turn", False):
            time.sleep(self.reserve())

    def wait_ahead(self) -> None:
        """Wait for the turn of this thread's next request, so that several threads can race."""
        self.wait()
        self._thread.has_turn = True
