"""Makes this process leave its metrics in the server's metric directory.

Source: prometheus-client, "Multiprocess Mode". That library looks for its environment variable when
it is imported, which would make the order of imports matter; so the kind of value is set here, and
metrics are constructed afterwards, never at import.
"""

from __future__ import annotations

import logging
import os
from pathlib import Path
from typing import Final

from prometheus_client import values
from prometheus_client.mmap_dict import MmapedDict

from rucket.observe.memory_file import create_memory_file
from rucket.observe.metric_factory import gauge

_ENVIRONMENT_VARIABLE: Final = "PROMETHEUS_MULTIPROC_DIR"
_ALLOCATED_BYTES: Final = 256 * 1024

_logger = logging.getLogger(__name__)


class _AllocatedDict(MmapedDict):
    """A file whose blocks are there before they are written to through memory: where the device has
    no room for one, that would kill the process (SIGBUS). Where the disk refuses, at the start or
    when there is more to keep, the metrics go on in memory: a process does its work without them.
    """

    def __init__(self, filename: str, read_mode: bool = False) -> None:  # noqa: FBT001, FBT002 -- the library's
        try:
            if not read_mode:
                _allocate(filename, _ALLOCATED_BYTES)
            super().__init__(filename, read_mode)  # type: ignore[no-untyped-call]
        except OSError as error:
            if read_mode:
                raise
            super().__init__(_unkept(error))  # type: ignore[no-untyped-call]

    def _init_value(self, key: str) -> None:
        # Longer than any entry: the library would only make the file longer.
        if self._used + len(key.encode()) + 64 > self._capacity:
            try:
                _allocate(self._fname, 2 * self._capacity)
            except OSError as error:
                self._go_on_in_memory(error)
        super()._init_value(key)  # type: ignore[no-untyped-call]

    def _go_on_in_memory(self, error: OSError) -> None:
        kept = self._m[:]
        self.close()  # type: ignore[no-untyped-call]
        path = _unkept(error)
        Path(path).write_bytes(kept)
        super().__init__(path)  # type: ignore[no-untyped-call]


def _allocate(filename: str, size_bytes: int) -> None:
    descriptor = os.open(filename, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        os.posix_fallocate(descriptor, 0, size_bytes)
    finally:
        os.close(descriptor)


def _unkept(error: OSError) -> str:
    """The path of a new file in memory, which lives as long as this process."""
    _logger.warning("metrics of this process can't be kept: %s", error)
    return f"/proc/self/fd/{create_memory_file('metrics')}"


def join_metric_files(directory: str, name: str, role: str) -> None:
    """Keeps the metrics constructed from now on in files of the place `name`; where the disk
    refuses one, in memory, where nobody asks.

    Args:
        directory: of the metrics; empty to keep them in memory, where nobody asks.
        name: the place of this process. Never two at a time have the same.
        role: counted in ``rucket_process_up``.
    """
    assert "_" not in name, "prometheus-client splits file names at underscores"
    if not directory:
        return
    os.environ[_ENVIRONMENT_VARIABLE] = directory
    values.MmapedDict = _AllocatedDict  # type: ignore[attr-defined]
    values.ValueClass = values.MultiProcessValue(lambda: name)  # type: ignore[no-untyped-call]
    running = gauge(
        "rucket_process_up", "Processes of the server that run, by role.", "role", mode="livesum"
    )
    running.labels(role).set(1)
