"""Divides the disks of one machine among nodes, and chooses their redundancy. No I/O.

A node's first disk also holds its metadata, so the loss of that disk takes the whole node down. The
layout therefore tolerates the loss of as many nodes as it promises disks. With up to 16 disks, each
disk gets one fragment of a large blob, which gives the parity that MinIO uses by default.

Existing stores depend on the result of `layout_for` for each disk count, so it must never change. A
store that has grown records its layout instead.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.cluster.blobs.replicated_blobs import DurabilityLevel
from rucket.cluster.erasure import Profile

if TYPE_CHECKING:
    from collections.abc import Iterator

DISK_COUNT_MIN: Final = 3
DISK_COUNT_MAX: Final = 64
NODE_COUNT_MAX: Final = 8

_TWO_FAILURES_DISK_COUNT_MIN: Final = 6
_DATA_COUNT_MAX: Final = 16
_SHARE_MAX: Final = 4
"""The most fragments of a blob on one node. The erasure code supports 32 fragments."""

_NODE_COUNTS: Final = {3: 3, 4: 3, 5: 3, 6: 5, 7: 6, 8: 5}
"""The fewest nodes with which parity needs at most half of the disks. A larger machine has one node
for every two disks, up to `NODE_COUNT_MAX`.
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

    def node_of(self, number: int) -> str:
        """Returns the name of the node that a disk belongs to."""
        return next(name for name, numbers in self.nodes.items() if number in numbers)

    @property
    def stored_shares(self) -> dict[int, float]:
        """The bytes that each disk stores for each byte of large objects."""
        sizes = [len(each) for each in self.nodes.values()]
        share_max = next(
            each
            for each in range(1, max(sizes) + 1)
            if sum(min(size, each) for size in sizes) >= self.profile.fragment_count
        )
        return {
            number: min(len(numbers), share_max) / len(numbers) / self.profile.data_count
            for numbers in self.nodes.values()
            for number in numbers
        }

    @property
    def usable_disk_count(self) -> float:
        """The size of the large objects that fit on disks of equal size, in disks."""
        return round(1 / max(self.stored_shares.values()), 6)


@cache
def layout_for(disk_count: int) -> MachineLayout:
    """Returns the layout for a new store with `DISK_COUNT_MIN` to `DISK_COUNT_MAX` disks."""
    assert DISK_COUNT_MIN <= disk_count <= DISK_COUNT_MAX, "the settings limit the number of disks"
    node_count = _NODE_COUNTS.get(disk_count, min((disk_count + 1) // 2, NODE_COUNT_MAX))
    groups = [tuple(range(first, disk_count, node_count)) for first in range(node_count)]
    tolerated_count = 1 if disk_count < _TWO_FAILURES_DISK_COUNT_MIN else 2
    layouts = list(_layouts(groups, tolerated_count, 1))
    if disk_count <= 2 * NODE_COUNT_MAX:
        return layouts[-1]
    return max(layouts, key=lambda each: each.usable_disk_count)


def grown_layout(layout: MachineLayout, disk_count: int) -> MachineLayout:
    """Returns the layout with the most usable space after disks have been added.

    Every node keeps its disks, and neither the parity nor the tolerated failures decrease. If
    several layouts have the same usable space, the layout with the fewest nodes is chosen.
    """
    added = range(sum(map(len, layout.nodes.values())), disk_count)
    parity_count_min = layout.profile.parity_count
    if disk_count >= _TWO_FAILURES_DISK_COUNT_MIN:
        parity_count_min = max(parity_count_min, 2)
    layouts: list[MachineLayout] = []
    for new_count in range(min(len(added), NODE_COUNT_MAX - len(layout.nodes)) + 1):
        groups = [*layout.nodes.values(), *[()] * new_count]
        for number in added:
            smallest = min(range(len(groups)), key=lambda each: len(groups[each]))
            groups[smallest] += (number,)
        layouts += _layouts(groups, layout.tolerated_count, parity_count_min)
    wide = (each for each in layouts if each.profile.data_count >= layout.profile.data_count)
    return max(wide, key=lambda each: each.usable_disk_count)


def layout_of(
    groups: list[tuple[int, ...]], profile: Profile, tolerated_count: int
) -> MachineLayout:
    """Returns the layout in which each group of disks forms a node."""
    # A majority of three replicas would not survive two failures right after the write.
    level = DurabilityLevel.REPLICATED if tolerated_count == 1 else DurabilityLevel.DURABLE
    nodes = {f"node-{position}": group for position, group in enumerate(groups, 1)}
    return MachineLayout(nodes, profile, level, tolerated_count)


def _layouts(
    groups: list[tuple[int, ...]], tolerated_count: int, parity_count_min: int
) -> Iterator[MachineLayout]:
    """Yields a layout for each possible number of fragments on the largest node."""
    for share_max in range(1, min(max(map(len, groups)), _SHARE_MAX) + 1):
        shares = sorted(min(len(each), share_max) for each in groups)
        parity_count = max(sum(shares[-tolerated_count:]), parity_count_min)
        data_count = min(sum(shares) - parity_count, _DATA_COUNT_MAX)
        if data_count > 1:
            yield layout_of(groups, Profile(data_count, sum(shares) - data_count), tolerated_count)
