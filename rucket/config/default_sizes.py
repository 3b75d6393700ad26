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

_BYTES_PER_REQUEST: Final = 2 * _MIB
"""A download to a slow client holds about 1 MiB, and requests may use half of a worker's memory."""

_REQUESTS_MIN: Final = 64


def default_workers() -> int:
    """Returns one worker for each usable core, if there is enough memory for that many."""
    cores, memory_bytes = read_limits()
    count = min(math.ceil(cores), (memory_bytes - _SHARED_BYTES) / _WORKER_BYTES, WORKERS_MAX)
    return max(1, int(count))


def requests_in_flight(usual_count: int, workers: int) -> int:
    """Returns how many requests a worker may serve at once, which is fewer if memory is low."""
    return max(_REQUESTS_MIN, int(min(usual_count, _worker_bytes(workers) / _BYTES_PER_REQUEST)))


def _worker_bytes(workers: int) -> float:
    return (read_limits().memory_bytes - _SHARED_BYTES) / workers


def buffer_bytes(usual_bytes: int, workers: int) -> int:
    """Returns the size for one of a worker's buffers, which is less than usual if memory is low."""
    share_bytes = _worker_bytes(workers) / _BUFFER_DIVISOR
    return max(_BUFFER_BYTES_MIN, int(min(usual_bytes, share_bytes)) // _MIB * _MIB)
