"""Sync strategies, which define when writes are synced and how much a power failure can lose.

::

    strategy    writes are synced                           maximum loss in a power failure
    always      before they are acknowledged                nothing
    periodic    one period after the oldest unsynced write  the writes of two periods
    threshold   at a threshold, or after an idle time       twice the thresholds, plus a record
    never       only when explicitly requested              everything since the last sync

The bounds are doubled because new writes are accepted while earlier writes are being synced. If the
device is so slow that the new writes also become due, writers wait. Under every strategy, all
writes survive a process crash, because the kernel has them. This module does not read the clock or
perform I/O.
"""

from __future__ import annotations

import enum
import math
from dataclasses import dataclass


@enum.unique
class SyncMode(enum.StrEnum):
    """The available sync strategies."""

    ALWAYS = "always"
    PERIODIC = "periodic"
    THRESHOLD = "threshold"
    NEVER = "never"


@dataclass(frozen=True, slots=True)
class SyncStrategy:
    """A sync mode and its parameters.

    Attributes:
        period_s: In periodic mode, how long a write may stay unsynced.
        threshold_bytes, threshold_operations: In threshold mode, how much data may stay unsynced.
        idle_s: In threshold mode, the idle time after which smaller amounts are synced.
    """

    mode: SyncMode = SyncMode.ALWAYS
    period_s: float = 1.0
    threshold_bytes: int = 10 * 1024 * 1024
    threshold_operations: int = 100
    idle_s: float = 5.0

    @property
    def is_always(self) -> bool:
        """Whether acknowledgements wait for the sync."""
        return self.mode is SyncMode.ALWAYS

    def loss_window(self) -> str:
        """Describes the writes that a power failure can lose, for use in messages."""
        match self.mode:
            case SyncMode.ALWAYS:
                return "nothing"
            case SyncMode.PERIODIC:
                return f"the writes of the last {2 * self.period_s:g} s"
            case SyncMode.THRESHOLD:
                return (
                    f"the last {2 * self.threshold_operations} writes, limited to "
                    f"{2 * self.threshold_bytes} bytes plus the most recent write"
                )
            case SyncMode.NEVER:
                return "all writes since the index was last flushed, and possibly earlier writes"


ALWAYS = SyncStrategy()


class SyncSchedule:
    """Tracks unsynced writes and computes when the next sync is due.

    Attributes:
        operation_count, size_bytes: Number and size of the writes since the last sync began.
    """

    def __init__(self, strategy: SyncStrategy) -> None:
        self._strategy = strategy
        self._oldest_s = self._newest_s = 0.0
        self._syncing_operation_count = self._syncing_size_bytes = 0
        self.operation_count = self.size_bytes = 0

    @property
    def unsynced_operation_count(self) -> int:
        """The number of writes that could be lost if the power failed now."""
        return self.operation_count + self._syncing_operation_count

    @property
    def unsynced_size_bytes(self) -> int:
        """The total size of the writes that could be lost if the power failed now."""
        return self.size_bytes + self._syncing_size_bytes

    def record_write(self, operation_count: int, size_bytes: int, now_s: float) -> None:
        """Counts an unsynced write."""
        if not self.operation_count:
            self._oldest_s = now_s
        self._newest_s = now_s
        self.operation_count += operation_count
        self.size_bytes += size_bytes

    def record_sync_start(self) -> None:
        """Records the start of a sync that covers all writes so far."""
        self._syncing_operation_count += self.operation_count
        self._syncing_size_bytes += self.size_bytes
        self.operation_count = self.size_bytes = 0

    def record_sync_end(self) -> None:
        """Records that the sync has succeeded."""
        self._syncing_operation_count = self._syncing_size_bytes = 0

    def due_in_s(self, now_s: float) -> float:
        """Returns the time until the next sync is due: 0 if it is due now, or infinity if never."""
        if not self.operation_count:
            return math.inf
        strategy = self._strategy
        match strategy.mode:
            case SyncMode.PERIODIC:
                return max(0.0, self._oldest_s + strategy.period_s - now_s)
            case SyncMode.THRESHOLD:
                if self.operations_left() <= 0 or self.bytes_left() <= 0:
                    return 0.0
                return max(0.0, self._newest_s + strategy.idle_s - now_s)
            case _:
                return math.inf

    def operations_left(self) -> float:
        """Returns how many more operations may be written before a sync is due."""
        if self._strategy.mode is not SyncMode.THRESHOLD:
            return math.inf
        return self._strategy.threshold_operations - self.operation_count

    def bytes_left(self) -> float:
        """Returns how many more bytes may be written before a sync is due."""
        if self._strategy.mode is not SyncMode.THRESHOLD:
            return math.inf
        return self._strategy.threshold_bytes - self.size_bytes
