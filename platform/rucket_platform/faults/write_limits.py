"""Limits the write IOPS of a group of processes on a disk, using cgroup v1 or v2.

Version 2 also counts the kernel's background writeback. Version 1 counts only the writes that the
processes issue directly, for example through a sync.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.errors import FaultError

if TYPE_CHECKING:
    from collections.abc import Sequence

_CGROUPS = Path("/sys/fs/cgroup")
_PROCS_FILE = "cgroup.procs"


@dataclass(frozen=True, slots=True)
class _Version:
    """The root directory and limit syntax for one version of cgroups."""

    root: Path
    file: str
    limited: str
    unlimited: str


_VERSION_1 = _Version(
    _CGROUPS / "blkio", "blkio.throttle.write_iops_device", "{device} {count}", "{device} 0"
)
_VERSION_2 = _Version(_CGROUPS, "io.max", "{device} wiops={count}", "{device} wiops=max")


class WriteLimit:
    """A write limit for a cgroup on a single disk. The cgroup is initially empty."""

    def __init__(self, name: str) -> None:
        self._version = _VERSION_1 if _VERSION_1.root.exists() else _VERSION_2
        self._group = self._version.root / name

    def apply(self, device: str, pids: Sequence[int], writes_per_s: int) -> None:
        """Limit the given processes and their future children.

        Args:
            device: The device's major and minor numbers, such as "7:0".
            writes_per_s: The maximum write rate for all the processes combined.

        Raises:
            FaultError: This machine does not support write limits.
        """
        try:
            if self._version is _VERSION_2:
                # The controller is never disabled again, because other cgroups may come to depend
                # on it.
                _write_control_file(self._version.root / "cgroup.subtree_control", "+io")
            self._group.mkdir(exist_ok=True)
            limit = self._version.limited.format(device=device, count=writes_per_s)
            _write_control_file(self._group / self._version.file, limit)
            for pid in pids:
                _write_control_file(self._group / _PROCS_FILE, str(pid))
        except OSError as error:
            raise FaultError(f"cannot throttle the disk: {error}") from error

    def remove(self, device: str) -> None:
        """Remove the limit."""
        _write_control_file(
            self._group / self._version.file, self._version.unlimited.format(device=device)
        )

    def release(self) -> None:
        """Move the processes to the root cgroup and delete this cgroup."""
        if self._group.exists():
            for pid in (self._group / _PROCS_FILE).read_text().split():
                _write_control_file(self._version.root / _PROCS_FILE, pid)
            self._group.rmdir()


def _write_control_file(file: Path, text: str) -> None:
    """Write to a cgroup control file, and fail if the file does not exist.

    Creating the file would appear to succeed without applying any limit.
    """
    descriptor = os.open(file, os.O_WRONLY)
    try:
        os.write(descriptor, f"{text}\n".encode())
    finally:
        os.close(descriptor)
