"""Divides the disks of one machine among nodes, and chooses their redundancy. No I/O.

A node has one or two disks. Its first disk also holds its metadata, so the loss of that disk takes
the whole node down. The layout therefore tolerates the loss of as many nodes as it promises disks.
Each disk gets one fragment of a large blob, which gives the parity that MinIO uses by default.

Existing stores depend on the result for each disk count, so it must never change.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from rucket.cluster.blobs.replicated_blobs import DurabilityLevel
from rucket.cluster.erasure import Profile

DISK_COUNT_MIN: Final = 3
DISK_COUNT_MAX: Final = 16

_TWO_FAILURES_DISK_COUNT_MIN: Final = 6
_NODE_COUNTS: Final = {3: 3, 4: 3, 5: 3, 6: 5, 7: 6, 8: 5}
"""The fewest nodes with which parity needs at most half of the disks. A larger machine has one node
for every two disks.
"""


class MachineLayout(NamedTuple):
    """How a machine uses its disks, which are numbered from 0.

    Attributes:
        nodes: The disks of each node, by the node's name. The first disk holds the metadata.
        profile: The erasure coding of large blobs.
        level: When a write is acknowledged.
        tolerated_count: How many disks may fail at the same time.
    """

    nodes: dict[str, tuple[int, ...]]
    profile: Profile
    level: DurabilityLevel
    tolerated_count: int


def layout_for(disk_count: int) -> MachineLayout:
    """Returns the layout for a machine with `DISK_COUNT_MIN` to `DISK_COUNT_MAX` disks."""
    assert DISK_COUNT_MIN <= disk_count <= DISK_COUNT_MAX, "the settings limit the number of disks"
    node_count = _NODE_COUNTS.get(disk_count, (disk_count + 1) // 2)
    nodes = {
        f"node-{first + 1}": tuple(range(first, disk_count, node_count))
        for first in range(node_count)
    }
    if disk_count < _TWO_FAILURES_DISK_COUNT_MIN:
        tolerated_count, level = 1, DurabilityLevel.REPLICATED
    else:
        # A majority of three replicas would not survive two failures right after the write.
        tolerated_count, level = 2, DurabilityLevel.DURABLE
    parity_count = sum(sorted(map(len, nodes.values()))[-tolerated_count:])
    profile = Profile(disk_count - parity_count, parity_count)
    return MachineLayout(nodes, profile, level, tolerated_count)
