"""Stores the metrics of this process in the server's metric directory.

prometheus-client reads its multiprocess environment variable at import time, which would make the
import order significant. Instead, `join_metric_files` sets the library's value class explicitly.
Metrics must therefore be constructed after that call, and never at import time. Source:
prometheus-client, "Multiprocess Mode".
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
    """A memory-mapped metric file whose blocks are preallocated.

    Without preallocation, writing to the mapping on a full device would kill the process with
    SIGBUS. If the file cannot be created or extended, the metrics move to memory and the process
    continues.
    """

    def __init__(self, filename: str, read_mode: bool = False) -> None:  # noqa: FBT001, FBT002 -- the library's
        try:
            if not read_mode:
                _allocate(filename, _ALLOCATED_BYTES)
            super().__init__(filename, read_mode)  # type: ignore[no-untyped-call]
        except OSError as error:
            if read_mode:
                raise
            super().__init__(_create_fallback_file(error))  # type: ignore[no-untyped-call]

    def _init_value(self, key: str) -> None:
        # The margin exceeds any entry's overhead. The library would extend the file without
        # allocating blocks.
        if self._used + len(key.encode()) + 64 > self._capacity:
            try:
                _allocate(self._fname, 2 * self._capacity)
            except OSError as error:
                self._fall_back_to_memory(error)
        super()._init_value(key)  # type: ignore[no-untyped-call]

    def _fall_back_to_memory(self, error: OSError) -> None:
        contents = self._m[:]
        self.close()  # type: ignore[no-untyped-call]
        path = _create_fallback_file(error)
        Path(path).write_bytes(contents)
        super().__init__(path)  # type: ignore[no-untyped-call]


def _allocate(filename: str, size_bytes: int) -> None:
    descriptor = os.open(filename, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        os.posix_fallocate(descriptor, 0, size_bytes)
    finally:
        os.close(descriptor)


def _create_fallback_file(error: OSError) -> str:
    """Returns the path of a new in-memory file that exists until this process exits."""
    _logger.warning(
        "cannot write the metric files, so this process's metrics will not be exported: %s", error
    )
    return f"/proc/self/fd/{create_memory_file('metrics')}"


def join_metric_files(directory: str, name: str, role: str) -> None:
    """Sets up this process's metric files, which store all metrics constructed from then on.

    If a file cannot be written, its metrics stay in memory and are not exported.

    Args:
        directory: the metric directory. If empty, metrics stay in memory and are not exported.
        name: the slot name, such as ``gateway-0``, that is used in the file names. It must be
            unique among running processes.
        role: the label under which ``rucket_process_up`` counts this process.
    """
    assert "_" not in name, "prometheus-client splits file names at underscores"
    if not directory:
        return
    os.environ[_ENVIRONMENT_VARIABLE] = directory
    values.MmapedDict = _AllocatedDict  # type: ignore[attr-defined]
    values.ValueClass = values.MultiProcessValue(lambda: name)  # type: ignore[no-untyped-call]
    running = gauge(
        "rucket_process_up", "Number of running server processes, by role.", "role", mode="livesum"
    )
    running.labels(role).set(1)
