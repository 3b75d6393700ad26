"""Divides a byte limit among the long transfers of all gateways.

A running transfer **reserves** the speed that keeps its client from timing out. The **load** of a
limit is the reserved part of its rate. A further transfer starts only if its speed still fits.
The running transfers then divide the whole rate in proportion to their reservations.

The load is stored in the table of the token buckets, as one word for each half second. A transfer
adds its reservation to the words of the next seconds, and repeats that as long as it moves. The
reservations of a stalled client or a killed gateway therefore expire by themselves.
"""

from __future__ import annotations

import enum
import math
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.service.limits.applicable_limits import Limit
    from rucket.service.limits.token_buckets import TokenBuckets

ROUND_S: Final = 0.5
"""The longest time in which each running transfer moves one piece."""

REQUIRED_PART_MAX: Final = 3 / 4
"""The free part of a rate with which any transfer starts, so that a trickle blocks no transfer."""

_INTERVAL_S: Final = 0.5
_MOVING_LEASE_S: Final = 1.0
_MEASUREMENT_S: Final = 1.0
_SPEED_MARGIN: Final = 2
_SLOWEST_PART: Final = 1 / 64
_FULL_ROUND_LOAD: Final = 1 / 16
"""Below this load, rounds are shorter than `ROUND_S`, so that data flows more evenly."""

_SECONDARY_WEIGHT_MAX: Final = 1 / 8
_ROUNDING: Final = 1e-5

_RANK_S: Final = 5.0
_RANK_MAX: Final = 12
_CLAIM_S: Final = 0.3

_KEY_STEP: Final = 0x9E37_79B9_7F4A_7C15
"""An odd number whose multiples spread over the table. Source: Knuth's multiplicative hashing."""


class Group(enum.IntEnum):
    """The transfers of a limit that have a common load.

    While signed transfers need the whole rate, each of the other groups gets at most a ninth.
    """

    SIGNED = 0
    ANONYMOUS = 1
    UNQUEUED = 2
    """Transfers that start at once, such as copies and listings."""


class Reservation:
    """The share of one transfer in its limits. `release` must follow.

    Attributes:
        needed_bytes_per_s: The speed to reserve, unless the client turns out to be slower.
    """

    def __init__(
        self, buckets: TokenBuckets, group: Group, needed_bytes_per_s: float, now_s: float
    ) -> None:
        self.needed_bytes_per_s = needed_bytes_per_s
        self._buckets = buckets
        self._group = group
        self._client_bytes_per_s = math.inf
        self._measured_since_s, self._measured_bytes = now_s, 0
        self._limits: Sequence[Limit] = ()
        self._bytes_per_s = 0.0
        self._intervals = range(0)

    def fits(self, limit: Limit, now_s: float) -> bool:
        """Returns whether a limit has capacity for the needed speed."""
        load = self._load(limit, self._group, now_s)
        if load > _ROUNDING and self._group is Group.ANONYMOUS:
            load += self._load(limit, Group.SIGNED, now_s)
        return load + min(self.needed_bytes_per_s / limit.rate, REQUIRED_PART_MAX) <= 1 + _ROUNDING

    def try_start(self, limits: Sequence[Limit], seniority_s: float, now_s: float) -> Limit | None:
        """Reserves the needed speed, or returns the limit that has no capacity for it.

        A transfer that cannot start leaves a short claim, which keeps clearly younger transfers of
        other queues and gateways from overtaking it.

        Args:
            seniority_s: The time for which the client has been waiting.
        """
        rank, buckets = min(int(seniority_s / _RANK_S), _RANK_MAX), self._buckets
        for limit in limits:
            if not self.fits(limit, now_s):
                self._claim(limit, rank, _CLAIM_S, now_s)
                return limit
            older = range(rank + 1, _RANK_MAX + 1)
            if any(buckets.debt_s(self._claim_key(limit, each), now_s) for each in older):
                return limit
        for limit in limits:
            self._claim(limit, rank, 0, now_s)
        self._measured_since_s = now_s
        self.renew(limits, now_s)
        return None

    def record_progress(self, size_bytes: int, now_s: float) -> None:
        """Measures the speed at which the client and the store could move data without a limit."""
        self._measured_bytes += size_bytes
        if (elapsed_s := now_s - self._measured_since_s) >= _MEASUREMENT_S:
            self._client_bytes_per_s = _SPEED_MARGIN * self._measured_bytes / elapsed_s
            self._measured_since_s, self._measured_bytes = now_s, 0
        elif self._measured_bytes >= self.needed_bytes_per_s * _MEASUREMENT_S:
            self._client_bytes_per_s = math.inf
            self._measured_since_s, self._measured_bytes = now_s, 0

    def record_wait(self, duration_s: float, now_s: float) -> None:
        """Keeps the reservation during a coming wait for the limit, which is not measured."""
        self._measured_since_s += duration_s
        self.renew(self._limits, now_s, duration_s + ROUND_S)

    def renew(self, limits: Sequence[Limit], now_s: float, extra_s: float = 0.0) -> None:
        """Extends the reservation, and adapts it to the client's speed and the current limits."""
        needed = min([self.needed_bytes_per_s, *(each.rate for each in limits)])
        bytes_per_s = min(needed, max(self._client_bytes_per_s, needed * _SLOWEST_PART))
        if bytes_per_s != self._bytes_per_s or limits != self._limits:
            self.release(now_s)
            self._limits, self._bytes_per_s = limits, bytes_per_s
        first, stop = _interval_of(now_s), _interval_of(now_s + _MOVING_LEASE_S + extra_s) + 1
        if stop > self._intervals.stop:
            self._add(range(max(first, self._intervals.stop), stop), bytes_per_s)
            self._intervals = range(first, stop)

    def release(self, now_s: float) -> None:
        """Frees the reserved speed for other transfers."""
        self._add(range(_interval_of(now_s), self._intervals.stop), -self._bytes_per_s)
        self._intervals = range(0)

    def next_piece(self, now_s: float) -> tuple[int, float]:
        """Returns the bytes to move in this round, and the resulting speed. Call `renew` first."""
        piece_bytes = bytes_per_s = math.inf
        for limit in self._limits:
            loads = [self._load(limit, each, now_s) for each in Group]
            loads[self._group] = max(loads[self._group], self._bytes_per_s / limit.rate)
            weights = [
                min(load, 1 if group is Group.SIGNED else _SECONDARY_WEIGHT_MAX)
                for group, load in zip(Group, loads, strict=True)
            ]
            weighted = self._bytes_per_s / loads[self._group] * weights[self._group]
            piece_bytes = min(piece_bytes, ROUND_S * weighted / max(sum(weights), _FULL_ROUND_LOAD))
            bytes_per_s = min(bytes_per_s, weighted / sum(weights))
        return max(round(piece_bytes), 1), bytes_per_s

    # A load is stored as the debt that remains at the end of its interval.

    def _load(self, limit: Limit, group: Group, now_s: float) -> float:
        interval = _interval_of(now_s)
        return self._buckets.debt_s(_key(limit, group, interval), (interval + 1) * _INTERVAL_S)

    def _add(self, intervals: range, bytes_per_s: float) -> None:
        for limit in self._limits:
            for interval in intervals:
                key, end_s = _key(limit, self._group, interval), (interval + 1) * _INTERVAL_S
                self._buckets.take(key, bytes_per_s / limit.rate, end_s)

    def _claim(self, limit: Limit, rank: int, duration_s: float, now_s: float) -> None:
        key = self._claim_key(limit, rank)
        if rank and (change_s := duration_s - self._buckets.debt_s(key, now_s)):
            self._buckets.take(key, change_s, now_s)

    def _claim_key(self, limit: Limit, rank: int) -> int:
        return _key(limit, self._group, -2 - rank)


def _interval_of(time_s: float) -> int:
    return int(time_s / _INTERVAL_S)


def _key(limit: Limit, group: Group, number: int) -> int:
    return (limit.key + (number * len(Group) + group + 1) * _KEY_STEP) % 2**64 or 1
