"""Decides whether a peer is dead or only slow. Performs no I/O.

A timeout says only that one call was late. A peer is dead if it refuses connections, or if it
leaves a question unanswered and also sends nothing else. Time counts only while this process runs,
because a process that is paused or short of CPU time cannot hear its peers.

The scheduler favors the light thread that keeps this time over the busy threads that answer peers.
A process whose ticks are late therefore also allows its peers more of that time.

On one machine, no guess is needed. The kernel shows whether a silent peer is waiting for CPU time,
and such a peer counts as alive for up to `STARVED_S_MAX`.

Source: Dadgar, Phillips and Currey, "Lifeguard: Local Health Awareness for More Accurate Failure
Detection".
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

SILENT_S: Final = 2.0
PATIENCE_MAX: Final = 4.0
STARVED_S_MAX: Final = 60.0
"""A peer that is stuck in a loop also wants CPU time, but never responds."""

_LATENESS_WINDOW_S: Final = 3.0
_TICK_TOLERANCE: Final = 1.5
_TICKS_MAX: Final = 2048


class RunningTime:
    """A monotonic time that stands still while its ticks are late. Thread-safe for readers."""

    def __init__(self, monotonic_s: Callable[[], float]) -> None:
        self._monotonic_s = monotonic_s
        self._tick = (now_s := monotonic_s()), now_s, math.inf
        self._ticks = deque([self._tick], _TICKS_MAX)
        self._late_share = 0.0

    def patience(self) -> float:
        """Returns the factor for `SILENT_S`. It peaks if a third of the recent time was lost."""
        return 1 + (PATIENCE_MAX - 1) * min(1.0, 3 * self._late_share) ** 2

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
        if (step_s := now_s - tick_s) > 0 and step_s_max < math.inf:
            weight = min(1.0, step_s / _LATENESS_WINDOW_S)
            self._late_share += weight * (max(0.0, 1 - step_s_max / step_s) - self._late_share)
        return step_s


def is_dead(unanswered_s: float, silent_s: float, patience: float = 1.0) -> bool:
    """Returns the verdict on a peer that has not refused a connection. Both times are running time.

    Args:
        unanswered_s: How long a handshake or a probe has been waiting for the peer.
        silent_s: The time since the peer last sent anything on any connection.
        patience: See `RunningTime.patience`.
    """
    return min(unanswered_s, silent_s) >= SILENT_S * patience


def proves_death(error: Exception) -> bool:
    """Returns whether a failed connection attempt shows that the peer cannot be reached at all."""
    return not isinstance(error, TimeoutError)
