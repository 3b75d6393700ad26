"""Derives the default number of workers and the sizes of their buffers from the container."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from rucket.runtime.container_limits import read_limits

WORKERS_MAX: Final = 256

_MIB: Final = 1024 * 1024
_SHARED_BYTES: Final = 192 * _MIB
"""The memory that is set aside for the supervisor, the node and the maintenance process."""

_WORKER_BYTES: Final = 256 * _MIB
"""The least memory with which a worker is started by default."""

_CODE_BYTES: Final = 96 * _MIB
"""The modules and libraries that all processes share."""

_NODE_BYTES_MIN: Final = 128 * _MIB
_WORKER_BYTES_MIN: Final = 96 * _MIB
"""What a node and a worker use under load, with their smallest buffers and caches."""

_CLUSTER_WORKER_BYTES: Final = 64 * _MIB
"""What a worker of a cluster also holds: fragments for other nodes, and their encrypted copies."""

_PEER_REGION_BYTES: Final = 192 * _MIB
"""The largest window of data in transit to another region, with its encoded copies."""

_BUFFER_DIVISOR: Final = 4
"""A worker has separate buffers for clients, for nodes and for regions. Each may take a quarter of
the worker's memory, which leaves a quarter for the process itself.
"""

_BUFFER_BYTES_MIN: Final = 16 * _MIB

_BYTES_PER_REQUEST: Final = 2 * _MIB
"""A download to a slow client holds about 1 MiB, and requests may use half of a worker's memory."""

_REQUESTS_MIN: Final = 64

_BYTES_PER_TRANSFER: Final = 19 * _MIB
"""A rebuild holds the stripes that it has read ahead and the fragments that it has computed."""

_CACHE_BYTES: Final = 64 * _MIB
"""The approximate size of the full caches of a worker, and also of a node's other processes."""

_CACHE_PERCENT_MIN: Final = 5


def default_workers(node_count: int = 1) -> int:
    """Returns one worker for each usable core, if there is enough memory for that many."""
    cores, memory_bytes = read_limits()
    spare_bytes = memory_bytes - node_count * _SHARED_BYTES
    return max(1, int(min(math.ceil(cores), spare_bytes / _WORKER_BYTES, WORKERS_MAX)))


class MemoryShare(NamedTuple):
    """The processes that share one memory limit. The nodes of a machine all count."""

    worker_count: int
    node_count: int = 1
    peer_region_count: int = 0
    is_cluster: bool = False

    def _transit_bytes(self) -> int:
        cluster_bytes = self.worker_count * _CLUSTER_WORKER_BYTES if self.is_cluster else 0
        return cluster_bytes + self.peer_region_count * _PEER_REGION_BYTES

    def _worker_bytes(self) -> float:
        shared_bytes = self.node_count * _SHARED_BYTES + self._transit_bytes()
        return (read_limits().memory_bytes - shared_bytes) / self.worker_count

    def requests_in_flight(self, usual_count: int) -> int:
        """Returns how many requests a worker may serve at once, which is fewer if memory is low."""
        return max(_REQUESTS_MIN, int(min(usual_count, self._worker_bytes() / _BYTES_PER_REQUEST)))

    def buffer_bytes(self, usual_bytes: int) -> int:
        """Returns the size for one of a worker's buffers, which is smaller if memory is low."""
        share_bytes = self._worker_bytes() / _BUFFER_DIVISOR
        return max(_BUFFER_BYTES_MIN, int(min(usual_bytes, share_bytes)) // _MIB * _MIB)

    def _needed_bytes(self) -> int:
        process_bytes = self.node_count * _NODE_BYTES_MIN + self.worker_count * _WORKER_BYTES_MIN
        return _CODE_BYTES + process_bytes + self._transit_bytes()

    def background_transfers(self, usual_count: int) -> int:
        """Returns how many blobs a node may repair or re-encode at once.

        The transfers may use a quarter of the memory above the minimum. A single repair does not
        read ahead, so it needs much less memory.
        """
        spare_bytes = (read_limits().memory_bytes - self._needed_bytes()) / self.node_count
        return max(1, int(min(usual_count, spare_bytes / _BUFFER_DIVISOR / _BYTES_PER_TRANSFER)))

    def cache_percent(self, usual_percent: int) -> int:
        """Returns the scale of the caches, which may use half of the memory above the minimum."""
        spare_bytes = read_limits().memory_bytes - self._needed_bytes()
        full_bytes = (self.worker_count + self.node_count) * _CACHE_BYTES
        return int(min(usual_percent, max(_CACHE_PERCENT_MIN, 100 * spare_bytes / 2 / full_bytes)))

    def describe_shortage(self) -> str:
        """Returns a sentence if the limit cannot hold the processes with their smallest buffers."""
        needed_bytes = self._needed_bytes()
        if (limit_bytes := read_limits().memory_bytes) >= needed_bytes:
            return ""
        return (
            f"the memory limit is {int(limit_bytes) // _MIB:,} MiB, but this server needs at least "
            f"{needed_bytes // _MIB:,} MiB. Raise the limit, or the kernel may kill its processes"
        )
