"""Whether clients of a node in a cluster should go to another one, which has room.

Each readiness check starts a look, but doesn't wait for it: devices and other nodes may be slow.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.tasks import Tasks


class RoomHealth:
    """Takes the looks, one at a time.

    Args:
        is_full_alone: whether this node is full and most others aren't. Blocks.
    """

    def __init__(self, is_full_alone: Callable[[], bool], tasks: Tasks) -> None:
        self._is_full_alone = is_full_alone
        self._tasks = tasks
        self._is_looking = False
        self._was_full_alone = False

    def is_good(self) -> bool:
        """Whether the last look has found no reason to go elsewhere. Looks again."""
        if not self._is_looking:
            self._is_looking = True
            self._tasks.spawn(self._look(), "room-health")
        return not self._was_full_alone

    async def _look(self) -> None:
        try:
            self._was_full_alone = await self._tasks.run_blocking(self._is_full_alone)
        except OperatingError:
            self._was_full_alone = False  # the next write meets the error, and reports it
        finally:
            self._is_looking = False
