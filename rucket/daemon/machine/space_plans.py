"""Plans the space for the two changes of a machine that cannot be undone: conversion and growth.

Both ask `rucket.cluster.rewrite_plan`, and write nothing.
"""

from __future__ import annotations

import os
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.cluster.rewrite_plan import describe_shortage, plan_rewrite, spread_by_use
from rucket.state.inspection.stored_extents import EXTENT_TABLES, read_extents
from rucket.state.rows import reference_count
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES, is_packed
from rucket.store.index.sqlite_index import SqliteIndexReader

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.cluster.machine_layout import MachineLayout
    from rucket.cluster.rewrite_plan import DiskPlan
    from rucket.datadir.data_directory import DataDirectory
    from rucket.store.space_budget import SpaceBudget

_REPLICA_COUNT: Final = 3
_METADATA_COPIES: Final = 2
"""A node keeps a checkpoint beside its index."""


@dataclass(frozen=True, slots=True)
class SpacePlan:
    """The layout after a change, and the use of each disk by its path."""

    layout: MachineLayout
    disks: dict[str, DiskPlan]

    @property
    def shortage(self) -> str:
        """See `describe_shortage`."""
        return describe_shortage(self.disks)

    def describe(self) -> str:
        """Returns the plan as a table."""
        width = max(map(len, self.disks))
        lines = [f"{'DISK':{width}}  {'SIZE MiB':>11}  {'NOW':>4}  {'PEAK':>4}  FINAL"]
        for path, each in self.disks.items():
            used = each.used_bytes, each.peak_bytes, each.final_bytes
            shares = "  ".join(f"{size / max(1, each.capacity_bytes):4.0%}" for size in used)
            lines.append(f"{path:{width}}  {each.capacity_bytes >> 20:11,}  {shares}")
        return "\n".join(lines)


@dataclass(slots=True)
class _Content:
    """The blobs of a store, by how a machine stores them."""

    large_bytes: float = 0.0
    small_bytes: float = 0.0
    largest_bytes: int = 0
    index_bytes: int = 0


def plan_conversion(
    server: DataDirectory,
    device_paths: Sequence[str],
    layout: MachineLayout,
    disks: Mapping[str, SpaceBudget],
    fragments_from_bytes: int,
) -> SpacePlan:
    """Returns the plan for giving parity to a single server. This call reads the whole index.

    Args:
        device_paths: the directories with the server's blobs.
        disks: the budget of each disk, by its path and in the order of the layout.

    Raises:
        OperatingError: the index cannot be read.
    """
    content = _measure(server, fragments_from_bytes)
    in_use = {
        path: budget
        for path, budget in disks.items()
        if any(Path(each).is_relative_to(path) for each in device_paths)
    }
    share = len(in_use) / max(1, len(device_paths))
    released = spread_by_use((content.large_bytes + content.small_bytes) * min(1, share), in_use)
    added = _final_bytes(layout, content, list(disks))
    for numbers in list(layout.nodes.values())[1:]:
        added[list(disks)[numbers[0]]] += _METADATA_COPIES * content.index_bytes
    step_bytes = content.largest_bytes // layout.profile.data_count
    return SpacePlan(layout, plan_rewrite(disks, released, added, step_bytes))


def plan_growth(
    node: DataDirectory,
    layouts: tuple[MachineLayout, MachineLayout],
    disks: Mapping[str, SpaceBudget],
    fragments_from_bytes: int,
) -> SpacePlan:
    """Returns the plan for changing from one layout to the next. This call reads the whole index.

    Small objects stay on their disks, unless the store gains nodes.

    Raises:
        OperatingError: the index cannot be read.
    """
    (before, after), paths = layouts, list(disks)
    content = _measure(node, fragments_from_bytes)
    if len(before.nodes) == len(after.nodes):
        content.small_bytes = 0
    added = _final_bytes(after, content, paths)
    for numbers in list(after.nodes.values())[len(before.nodes) :]:
        added[paths[numbers[0]]] += _METADATA_COPIES * content.index_bytes
    step_bytes = content.largest_bytes // after.profile.data_count
    released = _final_bytes(before, content, paths)
    return SpacePlan(after, plan_rewrite(disks, released, added, step_bytes))


def _final_bytes(layout: MachineLayout, content: _Content, paths: list[str]) -> dict[str, float]:
    shares, sizes = layout.stored_shares, {}
    for numbers in layout.nodes.values():
        replica_share = min(1, _REPLICA_COUNT * len(numbers) / len(shares))
        if len(layout.nodes) == _REPLICA_COUNT:
            replica_share = 1
        for number in numbers:
            small_bytes = content.small_bytes * replica_share / len(numbers)
            sizes[paths[number]] = content.large_bytes * shares[number] + small_bytes
    return sizes


def _measure(directory: DataDirectory, fragments_from_bytes: int) -> _Content:
    content = _Content()
    if not os.path.lexists(directory.index):
        return content
    content.index_bytes = Path(directory.index).stat().st_size
    with closing(SqliteIndexReader(directory.index, is_read_only=True)) as index:
        for table in EXTENT_TABLES:
            position: bytes | None = b""
            while position is not None:
                with index.snapshot() as snapshot:
                    extents, position = read_extents(snapshot, table, position)
                    counts = [reference_count(snapshot, each.blob_id) for each in extents]
                for extent, count in zip(extents, counts, strict=True):
                    size_bytes = (extent.size_bytes + RECORD_ALIGNMENT_BYTES) / max(1, count)
                    if extent.size_bytes < fragments_from_bytes or is_packed(extent.blob_id):
                        content.small_bytes += size_bytes
                    else:
                        content.large_bytes += size_bytes
                        content.largest_bytes = max(content.largest_bytes, extent.size_bytes)
    return content
