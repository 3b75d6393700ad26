"""A wall clock that follows a large forward jump only after the jump has been confirmed.

Log timestamps never decrease, and expirations cannot be undone, so both use this clock. Until a
jump is confirmed, the clock continues from the last trusted time at the monotonic clock's pace.
The time during which a server was stopped counts as a jump, because the server cannot tell the two
apart. `rucket.daemon.monitors.clock_watch` looks for the evidence.
"""

from __future__ import annotations

import enum
import mmap
from typing import Final, override

from rucket.model.hlc import JUMP_MS_MIN
from rucket.ports.clock import Clock
from rucket.runtime.system import SystemClock

_ORIGIN: Final = 0
_VERDICT: Final = 1
_SIZE_BYTES: Final = 16
_UNSET: Final = -(2**63)


@enum.unique
class Verdict(enum.IntEnum):
    """What the other regions and nodes report about a jump."""

    PENDING = 0
    NO_EVIDENCE = 1
    DISPUTED = 2


class GuardedClock(Clock):
    """Implements the `Clock` port. Forked processes share the state of this clock.

    The clock follows every jump until it is started.

    Attributes:
        system: The clock that may jump. Its monotonic time must be the same in all processes.
    """

    def __init__(self, system: Clock) -> None:
        self.system = system
        self._shared = memoryview(bytearray(_SIZE_BYTES)).cast("q")
        self._shared[_ORIGIN] = _UNSET

    def start(self, wall_ms: int) -> None:
        """Starts guarding from a trusted time. Call this before forking."""
        # Each value is an aligned word, so no process reads a partial update.
        self._shared = memoryview(mmap.mmap(-1, _SIZE_BYTES)).cast("q")
        self.trust(wall_ms)

    @override
    def monotonic_s(self) -> float:
        return self.system.monotonic_s()

    @override
    def wall_ms(self) -> int:
        system_ms = self.system.wall_ms()
        if (origin_ms := self._shared[_ORIGIN]) == _UNSET:
            return system_ms
        # Every request reads the clock several times, so this method makes few calls.
        trusted_ms = origin_ms + round(self.system.monotonic_s() * 1000)
        return trusted_ms if system_ms - trusted_ms >= JUMP_MS_MIN else system_ms

    def jump_ms(self) -> int:
        """Returns the size of the unconfirmed jump, or 0 if the system clock is trusted."""
        return self._jump_ms(self.system.wall_ms())

    def _jump_ms(self, system_ms: int) -> int:
        if (origin_ms := self._shared[_ORIGIN]) == _UNSET:
            return 0
        jump_ms = system_ms - origin_ms - self._monotonic_ms()
        return jump_ms if jump_ms >= JUMP_MS_MIN else 0

    def _monotonic_ms(self) -> int:
        return round(self.system.monotonic_s() * 1000)

    def trust(self, wall_ms: int) -> None:
        """Records the correct current time."""
        self._shared[_ORIGIN] = wall_ms - self._monotonic_ms()

    @property
    def verdict(self) -> Verdict:
        """The verdict on the current jump."""
        return Verdict(self._shared[_VERDICT])

    @verdict.setter
    def verdict(self, verdict: Verdict) -> None:
        self._shared[_VERDICT] = verdict


GUARDED_CLOCK: Final = GuardedClock(SystemClock())
"""The clock of this server. The supervisor starts it before it forks the other processes."""
