"""Derives the default number of workers and the sizes of their buffers from the container."""

from __future__ import annotations

import math
from typing import Final

from rucket.runtime.container_limits import read_limits

WORKERS_MAX: Final = 256

_MIB: Final = 1024 * 1024
_SHARED_BYTES: Final = 192 * _MIB
"""The memory that is set aside for the supervisor, the node and the maintenance process."""

_WORKER_BYTES: Final = 256 * _MIB
"""The least memory with which a worker is started by default."""

_BUFFER_DIVISOR: Final = 4
"""A worker has separate buffers for clients, for nodes and for regions. Each may take a quarter of
the worker's memory, which leaves a quarter for the process itself.
"""

_BUFFER_BYTES_MIN: Final = 16 * _MIB


def default_workers() -> int:
    """Returns one worker for each usable core, if there is enough memory for that many."""
    cores, memory_bytes = read_limits()
    count = min(math.ceil(cores), (memory_bytes - _SHARED_BYTES) / _WORKER_BYTES, WORKERS_MAX)
    return max(1, int(count))


def buffer_bytes(usual_bytes: int, workers: int) -> int:
    """Returns the size for one of a worker's buffers, which is less than usual if memory is low."""
    share_bytes = (read_limits().memory_bytes - _SHARED_BYTES) / workers / _BUFFER_DIVISOR
    return max(_BUFFER_BYTES_MIN, int(min(usual_bytes, share_bytes)) // _MIB * _MIB)
