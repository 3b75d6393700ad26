"""Estimates the rate of a link from the transfers that have finished on it. Performs no I/O."""

from __future__ import annotations

from collections import deque
from typing import Final, NamedTuple

_TRANSFER_COUNT_MAX: Final = 256
_DURATION_S_MIN: Final = 0.001


class _Transfer(NamedTuple):
    begun_s: float
    ended_s: float
    size_bytes: int


class RateMeter:
    """Remembers the most recent transfers. It is not thread-safe."""

    def __init__(self) -> None:
        self._transfers: deque[_Transfer] = deque(maxlen=_TRANSFER_COUNT_MAX)

    def record(self, begun_s: float, ended_s: float, size_bytes: int) -> float:
        """Records a transfer, and returns the total bytes per second while it was running.

        An overlapping transfer counts in proportion to the overlap. Otherwise, a large transfer
        that ends during a brief one would make a slow link look fast. Unfinished transfers do not
        count, so the result is a lower bound.
        """
        begun_s = min(begun_s, ended_s - _DURATION_S_MIN)
        self._transfers.append(_Transfer(begun_s, ended_s, size_bytes))
        total_bytes = 0.0
        for each in reversed(self._transfers):
            if each.ended_s <= begun_s:
                break
            overlap_s = each.ended_s - max(each.begun_s, begun_s)
            total_bytes += each.size_bytes * overlap_s / (each.ended_s - each.begun_s)
        return total_bytes / (ended_s - begun_s)
