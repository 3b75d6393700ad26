"""Computes whether a rewrite of stored data fits on the disks. No I/O.

A conversion, a re-encoding and the growth of a machine all ask `plan_rewrite` before they start.
They rewrite the blobs in no particular order and collect the old blobs as they go, so the use of
each disk moves steadily from its current value to its final value.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rucket.store.space_budget import Purpose

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.store.space_budget import SpaceBudget


class DiskPlan(NamedTuple):
    """The use of one disk before, during and after a rewrite.

    Attributes:
        missing_bytes: How much free space the disk lacks, or 0 if the rewrite fits.
    """

    capacity_bytes: int
    used_bytes: int
    peak_bytes: int
    final_bytes: int
    missing_bytes: int


def plan_rewrite(
    disks: Mapping[str, SpaceBudget],
    released_bytes: Mapping[str, float],
    added_bytes: Mapping[str, float],
    step_bytes: int = 0,
    purpose: Purpose = Purpose.LAYOUT,
) -> dict[str, DiskPlan]:
    """Returns the plan for each disk. A disk that ends up emptier needs space only for one step.

    Args:
        released_bytes, added_bytes: The size of the old files and of the new files on each disk.
        step_bytes: The size of a new file that exists before the old file can be deleted.
        purpose: Determines how much space must be free when the rewrite is complete.
    """
    plans = {}
    for name, budget in disks.items():
        used_bytes = budget.capacity_bytes - budget.free_bytes
        freed_bytes = min(released_bytes.get(name, 0), used_bytes)
        growth_bytes = round(added_bytes.get(name, 0) - freed_bytes)
        extra_bytes = max(0, growth_bytes) + step_bytes
        missing_bytes = max(
            0,
            growth_bytes - budget.available_bytes(purpose) if growth_bytes > 0 else 0,
            extra_bytes - budget.available_bytes(Purpose.METADATA) if extra_bytes else 0,
        )
        plans[name] = DiskPlan(
            budget.capacity_bytes,
            used_bytes,
            used_bytes + extra_bytes,
            used_bytes + growth_bytes,
            missing_bytes,
        )
    return plans


def spread_by_use(size_bytes: float, disks: Mapping[str, SpaceBudget]) -> dict[str, float]:
    """Estimates how much of some stored data is on each disk."""
    used = {name: each.capacity_bytes - each.free_bytes for name, each in disks.items()}
    total_bytes = max(1, sum(used.values()))
    return {name: size_bytes * each / total_bytes for name, each in used.items()}


def describe_shortage(plans: Mapping[str, DiskPlan]) -> str:
    """Returns a phrase such as ``/data1 needs 12 MiB more``, or nothing if the rewrite fits."""
    return ", ".join(
        f"{name} needs {-(-each.missing_bytes >> 20):,} MiB more"
        for name, each in plans.items()
        if each.missing_bytes
    )
