"""Garbage of a store that is at rest."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.jobs.reclaiming.garbage import GarbageCollector

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext


async def collect_garbage(gateway: ServiceContext) -> int:
    """Removes all garbage of a store without readers; returns how many blobs that were."""
    collector = GarbageCollector(gateway, lambda: None)
    removed = 0
    while some := await collector.step():
        removed += some
    return removed
