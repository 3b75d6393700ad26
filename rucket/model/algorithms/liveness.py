"""Decides whether a peer is dead or only slow. Performs no I/O.

A timeout says only that one call was late. A peer is dead if it refuses connections, or if it
leaves a question unanswered and also sends nothing else. Time counts only while this process runs,
because a process that is paused or short of CPU time cannot hear its peers.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

SILENT_S: Final = 2.0
_TICK_TOLERANCE: Final = 1.5
_TICKS_MAX: Final = 2048


class RunningTime:
    """A monotonic time that stands still while its ticks are late. Thread-safe for readers."""

    def __init__(self, monotonic_s: Callable[[], float]) -> None:
        self._monotonic_s = monotonic_s
        self._tick = (now_s := monotonic_s()), now_s, math.inf
        self._ticks = deque([self._tick], _TICKS_MAX)

    def now_s(self) -> float:
        """Returns the time for which this process has been running."""
        tick_s, running_s, step_s_max = self._tick
        return running_s + min(self._monotonic_s() - tick_s, step_s_max)

    def elapsed_s(self, since_s: float) -> float:
        """Returns for how long this process has run since a reading of the underlying clock."""
        ticks = self._ticks.copy()
        position = max(0, bisect_right(ticks, (since_s, math.inf, math.inf)) - 1)
        tick_s, running_s, step_s_max = ticks[position]
        return self.now_s() - running_s - min(since_s - tick_s, step_s_max)

    def tick(self, next_in_s: float) -> float:
        """Records that this process runs, and will call again after `next_in_s`.

        Returns:
            The time since the previous tick on the underlying clock.
        """
        tick_s, running_s, step_s_max = self._tick
        now_s = self._monotonic_s()
        self._tick = now_s, running_s + min(now_s - tick_s, step_s_max), _TICK_TOLERANCE * next_in_s
        self._ticks.append(self._tick)
        return now_s - tick_s


def is_dead(unanswered_s: float, silent_s: float) -> bool:
    """Returns the verdict on a peer that has not refused a connection. Both times are running time.

    Args:
        unanswered_s: How long a handshake or a probe has been waiting for the peer.
        silent_s: The time since the peer last sent anything on any connection.
    """
    return min(unanswered_s, silent_s) >= SILENT_S


def proves_death(error: Exception) -> bool:
    """Returns whether a failed connection attempt shows that the peer cannot be reached at all."""
    return not isinstance(error, TimeoutError)
