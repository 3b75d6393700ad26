"""Measures whether this process is short of CPU time.

The scheduler reports how long each thread has run, and how long it has waited for a CPU. Unlike the
machine's load, these times reflect a container's CPU quota, and they stay low while the process
only waits for clients or disks on a busy machine.

Source: the kernel's Documentation/scheduler/sched-stats.rst.
"""

from __future__ import annotations

import math
import os
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.ports.clock import Clock

SATURATED_SHARE: Final = 0.8
_INTERVAL_S_MAX: Final = 0.5
_NS_PER_S: Final = 1e9


class CpuDemand:
    """Compares the scheduler's counters between calls, which must come from the event loop.

    Args:
        threads: the directory of the process's threads. It is in memory, so reads do not block.
    """

    def __init__(self, clock: Clock, threads: Path = Path("/proc/self/task")) -> None:
        self._clock = clock
        self._threads = threads
        self._sampled_s = -math.inf
        self._loop_s = self._waited_s = 0.0

    def is_cpu_bound(self) -> bool:
        """Whether the event loop was almost never idle, or some thread almost always lacked a CPU.

        A call after a long pause only starts a new measurement, and returns True.
        """
        now_s, waits_s = self._clock.monotonic_s(), self._read_waits_s()
        loop_s = time.thread_time() + waits_s.get(threading.get_native_id(), 0.0)
        waited_s = sum(waits_s.values())
        elapsed_s = now_s - self._sampled_s
        demand_s = max(loop_s - self._loop_s, waited_s - self._waited_s)
        self._sampled_s, self._loop_s, self._waited_s = now_s, loop_s, waited_s
        return elapsed_s > _INTERVAL_S_MAX or demand_s >= SATURATED_SHARE * elapsed_s

    def _read_waits_s(self) -> dict[int, float]:
        """Returns each thread's total wait for a CPU, as far as the kernel reports it."""
        waits_s = {}
        with suppress(OSError), os.scandir(self._threads) as entries:
            for entry in entries:
                with suppress(OSError, ValueError, IndexError):
                    descriptor = os.open(f"{entry.path}/schedstat", os.O_RDONLY)
                    try:
                        fields = os.read(descriptor, 128).split()
                    finally:
                        os.close(descriptor)
                    waits_s[int(entry.name)] = int(fields[1]) / _NS_PER_S
        return waits_s
