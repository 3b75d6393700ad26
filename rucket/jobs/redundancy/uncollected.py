"""Keeps a rewrite from getting too far ahead of garbage collection."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.records import Extent
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

WAIT_S_MAX: Final = 30.0

_POLL_INTERVAL_S: Final = 0.25
_SETTLING_S: Final = 5.0
"""The time that the nodes may need to delete a collected blob and to measure their disks."""

_EXTENTS_MAX: Final = 10_000


class UncollectedBlobs:
    """The replaced extents whose blobs may still occupy the disks.

    Args:
        window_bytes: Returns how large those extents and the next extents may be together.
    """

    def __init__(self, context: ServiceContext, window_bytes: Callable[[], float]) -> None:
        self._context = context
        self._window_bytes = window_bytes
        self._extents: deque[Extent] = deque()
        self._size_bytes = 0
        self._collected_s = float("-inf")

    def add(self, extent: Extent) -> None:
        """Records an extent that a copy has replaced."""
        self._extents.append(extent)
        self._size_bytes += extent.size_bytes
        if len(self._extents) > _EXTENTS_MAX:
            self._drop_oldest()

    def _drop_oldest(self) -> None:
        self._size_bytes -= self._extents.popleft().size_bytes
        self._collected_s = self._context.clock.monotonic_s()

    async def await_space(self, fits: Callable[[], bool]) -> bool:
        """Returns whether a copy fits, once the space of the collected blobs has become free."""
        context = self._context
        while not fits():
            if context.clock.monotonic_s() >= self._collected_s + _SETTLING_S:
                return False
            await context.tasks.sleep(_POLL_INTERVAL_S)
        return True

    async def await_window(self, size_bytes: int) -> bool:
        """Waits until further copies fit into the window, or until nothing is left to collect.

        Returns False if that takes more than `WAIT_S_MAX`.
        """
        context = self._context
        deadline_s = context.clock.monotonic_s() + WAIT_S_MAX
        while self._extents and self._size_bytes + size_bytes > self._window_bytes():
            if not await context.index.look_up(_is_garbage, self._extents[0].blob_id):
                self._drop_oldest()
            elif context.clock.monotonic_s() >= deadline_s:
                return False
            else:
                await context.tasks.sleep(_POLL_INTERVAL_S)
        return True


def _is_garbage(snapshot: Snapshot, blob_id: bytes) -> bool:
    return snapshot.get(Table.GARBAGE, blob_id) is not None
