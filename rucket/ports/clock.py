"""The port for reading the time."""

from __future__ import annotations

from typing import Protocol


class Clock(Protocol):
    """A wall clock and a monotonic clock."""

    def wall_ms(self) -> int:
        """Returns milliseconds since the Unix epoch. The value may step in either direction."""
        ...

    def monotonic_s(self) -> float:
        """Returns seconds since an arbitrary origin. The value never decreases."""
        ...
