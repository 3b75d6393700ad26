"""Decides when a leader should hand over leadership because its disk is slow.

Every commit waits for the leader's Raft log, but only for the faster half of the followers. Each
voter therefore measures how long its Raft log takes to sync, and reports the median in its
handshake. A leader hands over only to a voter that has been several times as fast for a while, so
nothing happens if all disks are equally slow.

Slowness can also be a result of leading, for example on overloaded machines. A former leader
therefore keeps reporting the sync time that made it hand over. That period doubles with each
handover, so leadership soon stops moving.
"""

from __future__ import annotations

import math
from collections import deque
from statistics import median_low
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

SLOW_SYNC_S: Final = 0.05
"""A disk that syncs faster than this is never considered slow."""

SLOWER_FACTOR: Final = 4
SUSTAINED_S: Final = 10.0
"""How long a node must be slower than another voter before it avoids leadership."""

PENALTY_S_MIN: Final = 60.0
PENALTY_S_MAX: Final = 60 * 60.0

PAUSE_S_MAX: Final = 1.5
PAUSE_INTERVAL_S: Final = 20.0
"""A handover holds back new commands for at most `PAUSE_S_MAX`, and at most this often."""

_SAMPLES_MIN: Final = 3
_SAMPLES_MAX: Final = 9
_SAMPLE_AGE_S_MAX: Final = 5 * 60.0


class DiskSpeed:
    """The sync times of this node's Raft log. Performs no I/O.

    Attributes:
        samples: The end time and the duration of the latest syncs. The Raft log's storage appends
            to it.
    """

    def __init__(self) -> None:
        self.samples: deque[tuple[float, float]] = deque(maxlen=_SAMPLES_MAX)
        self._slower_since_s = math.inf
        self._penalty_s = 0.0
        self._penalty_end_s = -math.inf
        self._penalty_sync_s = 0.0

    def sync_s(self, now_s: float) -> float:
        """Returns the median duration of the recent syncs, or 0 if there were too few."""
        recent = [taken_s for end_s, taken_s in self.samples if now_s - end_s < _SAMPLE_AGE_S_MAX]
        return median_low(recent) if len(recent) >= _SAMPLES_MIN else 0.0

    def reported_us(self, now_s: float) -> int:
        """Returns the sync time for this node's handshake, or 0 if it is unknown."""
        penalty_sync_s = self._penalty_sync_s if now_s < self._penalty_end_s else 0.0
        return math.ceil(max(self.sync_s(now_s), penalty_sync_s) * 1e6)

    def faster_voters(self, reported_us: Mapping[str, int], now_s: float) -> set[str]:
        """Returns the voters that should lead instead of this node. Call this regularly.

        Args:
            reported_us: The sync time in the handshake of each reachable voter.
        """
        sync_s = self.sync_s(now_s)
        faster = {
            name
            for name, other_us in reported_us.items()
            if sync_s >= SLOW_SYNC_S and 0 < other_us * SLOWER_FACTOR <= sync_s * 1e6
        }
        self._slower_since_s = min(self._slower_since_s, now_s) if faster else math.inf
        is_sustained = now_s - self._slower_since_s >= SUSTAINED_S
        # With few writes, the median stays high for a while after the disk has recovered.
        return faster if is_sustained and self.samples[-1][1] >= SLOW_SYNC_S else set()

    def record_handover(self, now_s: float) -> bool:
        """Starts the penalty period. Returns False if the period is already running."""
        if now_s < self._penalty_end_s:
            return False
        is_repeated = now_s - self._penalty_end_s < PENALTY_S_MAX
        self._penalty_s = min(2 * self._penalty_s, PENALTY_S_MAX) if is_repeated else PENALTY_S_MIN
        self._penalty_end_s = now_s + self._penalty_s
        self._penalty_sync_s = self.sync_s(now_s)
        return True


class Handover:
    """A leadership transfer in progress, during which the leader appends no new commands.

    A successor must have acknowledged the whole log. Without the pause, a busy leader with a slow
    disk has always appended another entry before it sees that acknowledgement.

    Source: Ongaro's thesis (2014), §3.10.
    """

    def __init__(self) -> None:
        self._successors: set[str] = set()
        self._started_s = -math.inf

    def begin(self, successors: set[str], now_s: float) -> None:
        """Starts a handover to one of the given voters, unless an attempt was made recently."""
        if now_s - self._started_s >= PAUSE_INTERVAL_S:
            self._successors, self._started_s = successors, now_s

    def successors(self, now_s: float) -> set[str]:
        """Returns the voters that may take over, or an empty set if no handover is in progress."""
        return self._successors if now_s - self._started_s < PAUSE_S_MAX else set()
