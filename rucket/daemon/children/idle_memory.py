"""Returns freed memory to the kernel when a process becomes idle.

A busy process keeps freed buffers for reuse (`keep_freed_memory`). Without this module, the memory
of each process would rise with every new peak of concurrent transfers, and would never fall.
"""

from __future__ import annotations

import asyncio
import resource
import time
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.daemon.children.process_control import release_freed_memory
from rucket.runtime.activity import ACTIVITY

if TYPE_CHECKING:
    from collections.abc import Callable

_INTERVAL_S: Final = 3.0
_IDLE_CPU_S_MAX: Final = 0.1 * _INTERVAL_S
_NEW_PAGE_COUNT_MIN: Final = 256


class IdleMemory:
    """Calls `release` in the first idle interval after the process has touched new memory."""

    def __init__(self, release: Callable[[], None] = release_freed_memory) -> None:
        self._release = release
        self._cpu_s = 0.0
        self._fault_count = 0

    def observe(self, cpu_s: float, fault_count: int) -> None:
        """Ends an interval, with the process's total CPU time and number of page faults."""
        is_idle, self._cpu_s = cpu_s - self._cpu_s < _IDLE_CPU_S_MAX, cpu_s
        if is_idle and fault_count - self._fault_count >= _NEW_PAGE_COUNT_MIN:
            self._fault_count = fault_count
            self._release()

    async def run(self) -> NoReturn:
        """Observes this process until cancelled."""
        while True:
            await asyncio.sleep(_INTERVAL_S)
            await ACTIVITY.wait_while_idle()
            self.observe(time.process_time(), resource.getrusage(resource.RUSAGE_SELF).ru_minflt)
