"""Reads the index without blocking other requests (`rucket.ports.index.OffloadingReader`)."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, TypeVar

from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.index import ReadSnapshot
    from rucket.service.context import ServiceContext

T = TypeVar("T")


async def read_index(context: ServiceContext, find: Callable[[ReadSnapshot], T]) -> T:
    """Runs a lookup on a new snapshot, in a worker thread if the lookup might block.

    Other threads must not use any objects that the lookup modifies.
    """
    offloading = context.offloading_index
    if offloading is not None and offloading.is_needed():
        return await context.tasks.run_blocking(offloading.read, find)
    return await context.index.query(find)


async def prefetch(context: ServiceContext, find: Callable[[ReadSnapshot], object]) -> None:
    """Prefetches the rows that `find` reads, before they are read on the event loop."""
    offloading = context.offloading_index
    if offloading is not None and offloading.is_needed():
        with suppress(OperatingError):  # The read on the loop will report the error.
            await context.tasks.run_blocking(offloading.read, find)
