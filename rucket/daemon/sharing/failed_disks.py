"""Lets a node's processes avoid a disk that the machine's supervisor has found to hang.

A node keeps running with such a disk, and a process notices the hang only through its own requests.
A process that only receives fragments, or only counts the disks, would keep relying on the disk.
"""

from __future__ import annotations

import math
import posixpath
from typing import TYPE_CHECKING, Final

from rucket.ports.machine import DiskStatus

if TYPE_CHECKING:
    from rucket.ports.clock import Clock
    from rucket.ports.machine import Machine

_AGE_S_MAX: Final = 0.5


class FailedDisks:
    """The failed disks of a machine, if this process belongs to one. Thread-safe."""

    def __init__(self, machine: Machine | None, clock: Clock) -> None:
        self._machine = machine
        self._clock = clock
        self._paths: frozenset[str] = frozenset()
        self._read_s = -math.inf

    def has_device(self, path: str) -> bool:
        """Returns whether a device is on a failed disk. Does not block."""
        if self._machine is None:
            return False
        if (now_s := self._clock.monotonic_s()) - self._read_s >= _AGE_S_MAX:
            disks = self._machine.view().disks
            self._paths = frozenset(it.path for it in disks if it.state is DiskStatus.FAILED)
            self._read_s = now_s
        return bool(self._paths) and posixpath.dirname(path) in self._paths
