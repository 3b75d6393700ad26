"""Calculates what a cluster with default settings stores and transfers for a workload.

The test kits never import the server, so this module repeats its defaults. A test compares them.
"""

from __future__ import annotations

import math
from dataclasses import astuple, dataclass
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from loadtests.sizing import REPLICA_COUNT
from loadtests.workload import GIB, KIB, MIB

if TYPE_CHECKING:
    from collections.abc import Iterator

    from loadtests.workload import Workload

CODED_BYTES_MIN = MIB
INLINE_BYTES_MAX, LARGE_CLUSTER_INLINE_BYTES_MAX, SMALL_CLUSTER_NODES_MAX = 8 * KIB, KIB, 5
_DATA_COUNT_MAX, _PARITY_COUNT_MAX, _COUNT_MIN = 8, 4, 2
_BLOCK_BYTES = 4 * KIB
_FILL_MAX = 0.85
"""Some recovery work stops on a fuller disk."""
_ROW_BYTES, _INLINE_ROW_BYTES, _INDEX_COPIES = 415, 750, 6
"""The index's size per object, and the data directory's size as a multiple of the index's."""
_HEADER_BYTES = 600
"""The approximate size of a request's headers, of a response's headers and of a command."""
_LISTING_BYTES = 25_000
_RANGE_SHARE = 0.25
"""The mean share of an object that the operation `range` reads."""


@dataclass(frozen=True, slots=True)
class Layout:
    """The nodes of a store, and the number of data disks in each."""

    node_count: int
    disk_count: int

    @property
    def coding(self) -> tuple[int, int] | None:
        """The data and parity fragments of a large object, or None if it has replicas."""
        if self.node_count < REPLICA_COUNT:
            return None
        for data in range(_DATA_COUNT_MAX, _COUNT_MIN - 1, -1):
            for parity in range(_PARITY_COUNT_MAX, _COUNT_MIN - 1, -1):
                slots = self.node_count * min(self.disk_count, parity)
                if data + parity <= slots and data + parity < REPLICA_COUNT * data:
                    return data, parity
        return None

    @property
    def replica_count(self) -> int:
        """The number of replicas of an object that is neither inline nor erasure-coded."""
        return min(self.node_count, REPLICA_COUNT)

    @property
    def inline_bytes_max(self) -> int:
        """The size up to which every node stores an object with its metadata."""
        is_small = self.node_count <= SMALL_CLUSTER_NODES_MAX
        return INLINE_BYTES_MAX if is_small else LARGE_CLUSTER_INLINE_BYTES_MAX

    def coding_of(self, size_bytes: float) -> tuple[int, int] | None:
        """Return the data and parity fragments of an object, or None if it is not erasure-coded."""
        return self.coding if size_bytes >= CODED_BYTES_MIN else None

    def __str__(self) -> str:
        if self.coding:
            return "{}+{}".format(*self.coding)
        return "3 replicas" if self.node_count > 1 else "1 copy"


class Space(NamedTuple):
    """The objects of a data volume, and the disk space that each node needs for them."""

    object_count: float
    data_bytes: float
    directory_bytes: float


@dataclass(frozen=True, slots=True)
class Work:
    """The work of all nodes together for a request.

    Attributes:
        received_bytes, sent_bytes: The traffic from and to the client.
        command_bytes: The metadata that the leader sends to each follower.
        transfers, peer_bytes: The replicas and fragments that travel between nodes.
        writes, written_bytes: The replicas and fragments that are stored.
        coded_bytes: The bytes from which parity is computed.
        reads, read_bytes: The replicas and fragments that are read.
        lookups: The objects that are looked up in the index.
    """

    requests: float = 0.0
    received_bytes: float = 0.0
    sent_bytes: float = 0.0
    command_bytes: float = 0.0
    transfers: float = 0.0
    peer_bytes: float = 0.0
    writes: float = 0.0
    written_bytes: float = 0.0
    coded_bytes: float = 0.0
    reads: float = 0.0
    read_bytes: float = 0.0
    lookups: float = 0.0

    def __add__(self, other: Work) -> Work:
        return Work(*map(sum, zip(astuple(self), astuple(other), strict=True)))

    def __mul__(self, factor: float) -> Work:
        return Work(*(value * factor for value in astuple(self)))


def space_for(workload: Workload, layout: Layout, volume_bytes: float) -> Space:
    """Return the space for a volume of objects that have the workload's sizes."""
    mean_bytes = stored_bytes = index_bytes = 0.0
    for size_bytes, share in _size_classes(workload):
        mean_bytes += share * size_bytes
        if size_bytes <= layout.inline_bytes_max:
            index_bytes += share * (_INLINE_ROW_BYTES + size_bytes)
            continue
        index_bytes += share * _ROW_BYTES
        data, parity = layout.coding_of(size_bytes) or (1, layout.replica_count - 1)
        blocks = math.ceil(size_bytes / data / _BLOCK_BYTES)
        stored_bytes += share * blocks * _BLOCK_BYTES * (data + parity)
    count = volume_bytes / max(1.0, mean_bytes)
    return Space(
        count,
        count * stored_bytes / layout.node_count / _FILL_MAX,
        count * index_bytes * _INDEX_COPIES + GIB,
    )


def work_of(workload: Workload, layout: Layout) -> Work:
    """Return the mean work of a request. Each part of a multipart upload is a request."""
    total = Work()
    for operation, weight in workload.mix:
        for size_bytes, share in _size_classes(workload):
            work = _operation_work(operation, size_bytes, workload.part_size, layout)
            total += work * (weight * share)
    headers = Work(received_bytes=_HEADER_BYTES, sent_bytes=_HEADER_BYTES)
    return total * (1 / total.requests) + headers


def _operation_work(operation: str, size_bytes: float, part_bytes: int, layout: Layout) -> Work:
    command = Work(requests=1, command_bytes=_HEADER_BYTES)
    match operation:
        case "put" | "create" if size_bytes > part_bytes:
            count = math.ceil(size_bytes / part_bytes)
            return command * 2 + (command + _write(size_bytes / count, layout)) * count
        case "put" | "create":
            return command + _write(size_bytes, layout)
        case "get":
            return _read(size_bytes, size_bytes, layout)
        case "range":
            return _read(size_bytes, size_bytes * _RANGE_SHARE, layout)
        case "delete":
            return command
        case "head":
            return Work(requests=1, lookups=1)
        case _:
            return Work(requests=1, lookups=1, sent_bytes=_LISTING_BYTES)


def _write(size_bytes: float, layout: Layout) -> Work:
    if size_bytes <= layout.inline_bytes_max:
        return Work(received_bytes=size_bytes, command_bytes=size_bytes)
    data, parity = layout.coding_of(size_bytes) or (1, layout.replica_count - 1)
    count, piece_bytes = data + parity, size_bytes / data
    # The receiving node always keeps a piece.
    transfers = count - max(1, count / layout.node_count)
    return Work(
        received_bytes=size_bytes,
        transfers=transfers,
        peer_bytes=transfers * piece_bytes,
        writes=count,
        written_bytes=count * piece_bytes,
        coded_bytes=size_bytes if data > 1 else 0,
    )


def _read(size_bytes: float, wanted_bytes: float, layout: Layout) -> Work:
    request = Work(requests=1, lookups=1, sent_bytes=wanted_bytes)
    if size_bytes <= layout.inline_bytes_max:
        return request
    data, parity = layout.coding_of(size_bytes) or (1, layout.replica_count - 1)
    transfers = max(0.0, data - (data + parity) / layout.node_count)
    return request + Work(
        transfers=transfers,
        peer_bytes=transfers * wanted_bytes / data,
        reads=data,
        read_bytes=wanted_bytes,
    )


def _size_classes(workload: Workload) -> Iterator[tuple[float, float]]:
    """Yield mean sizes and their shares. Rucket stores all sizes of a class in the same way."""
    total = sum(weight for _, weight in workload.sizes)
    starts = (
        LARGE_CLUSTER_INLINE_BYTES_MAX + 1,
        INLINE_BYTES_MAX + 1,
        CODED_BYTES_MIN,
        workload.part_size + 1,
    )
    for (low, high), weight in workload.sizes:
        bounds = [low, *(start for start in sorted(starts) if low < start <= high), high + 1]
        for start, end in pairwise(bounds):
            yield (start + end - 1) / 2, weight / total * (end - start) / (high + 1 - low)
