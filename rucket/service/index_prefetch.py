"""Reads the index without blocking other requests (`rucket.ports.index.OffloadingReader`)."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import OperatingError
from rucket.ports.index import ColdPageError
from rucket.ports.tasks import for_each_concurrently

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Sequence

    from rucket.ports.index import ReadSnapshot, Snapshot
    from rucket.service.context import ServiceContext


_LOOKUPS_IN_FLIGHT_MAX: Final = 256


async def read_index[T](context: ServiceContext, find: Callable[[ReadSnapshot], T]) -> T:
    """Runs a lookup on a new snapshot, in a worker thread if the lookup might block.

    Other threads must not use any objects that the lookup modifies.
    """
    offloading = context.offloading_index
    if offloading is not None and offloading.is_needed():
        return await context.tasks.run_blocking(offloading.read, find)
    return await context.index.query(find)


async def look_up_rows[T](context: ServiceContext, find: Callable[[Snapshot], T]) -> T:
    """Like `read_index`, for a few rows. Concurrent lookups in a remote index share statements.

    `find` may be interrupted and called again, so it must have no side effects.
    """
    if context.index.is_remote():
        return await context.index.look_up(find)
    return await read_index(context, find)


async def for_each_lookup[T](
    context: ServiceContext, items: Sequence[T], work: Callable[[T], Coroutine[Any, Any, None]]
) -> None:
    """Runs `work` for each item in order, or concurrently if that lets lookups share statements."""
    if context.index.is_remote() and len(items) > 1:
        await for_each_concurrently(context.tasks, items, work, _LOOKUPS_IN_FLIGHT_MAX)
    else:
        for item in items:
            await work(item)


async def prefetch(context: ServiceContext, find: Callable[[Snapshot], object]) -> None:
    """Prefetches the rows that `find` reads, before they are read on the event loop.

    `find` may be interrupted and called again, so it must have no side effects.
    """
    offloading = context.offloading_index
    if offloading is None or not offloading.is_needed():
        return
    with suppress(OperatingError):  # The read on the loop will report the error.
        if (resident := context.index.without_waiting()) is not None:
            with suppress(ColdPageError):
                resident.read(find)
                return
        await context.tasks.run_blocking(offloading.read, find)
