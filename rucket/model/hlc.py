"""A hybrid logical clock (HLC), whose timestamps are monotonic and stay close to the wall clock.

A timestamp is a u64 with 48 bits of wall-clock milliseconds followed by a 16-bit counter. The
counter orders timestamps within a millisecond and keeps increasing when the wall clock steps back.
Source: Kulkarni et al., "Logical Physical Clocks" (2014), figure 5.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from collections.abc import Callable

LOGICAL_BITS = 16
LOGICAL_MASK = (1 << LOGICAL_BITS) - 1
REMOTE_SKEW_MS_MAX = 500
JUMP_MS_MIN = 15 * 60 * 1000
"""The smallest forward jump of a clock that needs confirmation. Signatures tolerate less."""


def physical_ms_of(timestamp: int) -> int:
    """Returns the wall-clock milliseconds of a raw timestamp.

    Listings use this function to avoid creating an `HlcTimestamp` for every row.
    """
    return timestamp >> LOGICAL_BITS


class HlcTimestamp(msgspec.Struct, frozen=True, order=True):
    """An HLC timestamp, ordered by its u64 value."""

    value: int

    @property
    def physical_ms(self) -> int:
        """Milliseconds since the Unix epoch."""
        return self.value >> LOGICAL_BITS

    @property
    def logical(self) -> int:
        """The counter that orders timestamps with the same `physical_ms`."""
        return self.value & LOGICAL_MASK

    @classmethod
    def of(cls, physical_ms: int, logical: int = 0) -> HlcTimestamp:
        """Builds a timestamp from its physical and logical parts."""
        return cls((physical_ms << LOGICAL_BITS) | logical)


MIN_TIMESTAMP = HlcTimestamp(0)


class RemoteClockSkewError(Exception):
    """A remote timestamp is more than `REMOTE_SKEW_MS_MAX` ahead of the local wall clock."""


class HlcClock:
    """Issues timestamps that are greater than every timestamp issued or observed before.

    Args:
        wall_clock_ms: returns the wall-clock time in milliseconds since the Unix epoch.
        last: the greatest known timestamp, which keeps the clock monotonic across restarts.
    """

    def __init__(
        self, wall_clock_ms: Callable[[], int], last: HlcTimestamp = MIN_TIMESTAMP
    ) -> None:
        self._wall_clock_ms = wall_clock_ms
        self._last = last.value
        self.rejected_count = 0

    def now(self) -> HlcTimestamp:
        """Returns a new timestamp. A counter overflow carries into the milliseconds."""
        self._last = max(self._wall_clock_ms() << LOGICAL_BITS, self._last + 1)
        return HlcTimestamp(self._last)

    def update(self, remote: HlcTimestamp) -> HlcTimestamp:
        """Returns a new timestamp that is also greater than `remote`.

        Raises:
            RemoteClockSkewError: `remote` is too far ahead. The clock is not changed.
        """
        if remote.physical_ms - self._wall_clock_ms() > REMOTE_SKEW_MS_MAX:
            self.rejected_count += 1
            raise RemoteClockSkewError(
                f"remote timestamp {remote.physical_ms} ms is too far ahead of the local clock"
            )
        self._last = max(self._last, remote.value)
        return self.now()

    def observe(self, timestamp: HlcTimestamp) -> None:
        """Records a timestamp from the local log, so that the next timestamp is greater."""
        self._last = max(self._last, timestamp.value)
