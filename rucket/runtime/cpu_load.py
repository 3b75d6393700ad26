"""Measures the load of the CPUs that this process may run on. Source: proc_stat(5)."""

from __future__ import annotations

import math
import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.ports.clock import Clock

SATURATED_SHARE: Final = 0.8
SAMPLE_S: Final = 0.5
"""The minimum sampling interval. The kernel's counters have a resolution of 10 ms."""

_IDLE_FIELDS: Final = slice(3, 5)  # idle, iowait
_ALL_FIELDS: Final = slice(8)  # the guest fields that follow are already included in these


class CpuLoad:
    """Computes CPU load from the change in the kernel's counters between calls.

    Args:
        path: the file with the counters. It is in memory, so reads never wait for a disk.
    """

    def __init__(self, clock: Clock, path: Path = Path("/proc/stat")) -> None:
        self._clock = clock
        self._path = path
        self._sampled_s = -math.inf
        self._idle_ticks = self._all_ticks = 0
        self._is_saturated = False

    def is_saturated(self) -> bool:
        """Whether the CPUs have recently had almost no idle time. False if the load is unknown."""
        now_s = self._clock.monotonic_s()
        if now_s - self._sampled_s >= SAMPLE_S:
            idle_ticks, all_ticks = self._read_ticks()
            elapsed_ticks = all_ticks - self._all_ticks
            busy_ticks = elapsed_ticks - (idle_ticks - self._idle_ticks)
            self._is_saturated = elapsed_ticks > 0 and busy_ticks > SATURATED_SHARE * elapsed_ticks
            self._sampled_s, self._idle_ticks, self._all_ticks = now_s, idle_ticks, all_ticks
        return self._is_saturated

    def _read_ticks(self) -> tuple[int, int]:
        """Returns the idle and total ticks since boot."""
        allowed_cpus = {f"cpu{number}" for number in os.sched_getaffinity(0)}
        try:
            lines = [line.split() for line in self._path.read_text().splitlines()]
        except OSError:
            return 0, 0
        rows = [
            [int(field) for field in line[1:]] for line in lines if line and line[0] in allowed_cpus
        ]
        return (
            sum(sum(row[_IDLE_FIELDS]) for row in rows),
            sum(sum(row[_ALL_FIELDS]) for row in rows),
        )
