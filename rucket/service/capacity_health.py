"""Whether clients of a node in a cluster should go to another one, which has room.

A readiness check doesn't wait for a look, as devices and other nodes may be slow. Nor does each
start one: a check reaches one gateway of many, and the others would answer from old looks.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.tasks import Tasks

LOOK_INTERVAL_S: Final = 2.0


class RoomHealth:
    """Takes the looks, from the first check on.

    Args:
        is_full_alone: whether this node is full and most others aren't. Blocks.
    """

    def __init__(self, is_full_alone: Callable[[], bool], tasks: Tasks) -> None:
        self._is_full_alone = is_full_alone
        self._tasks = tasks
        self._is_looking = False
        self._was_full_alone = False

    def is_good(self) -> bool:
        """Whether the last look has found no reason to go elsewhere."""
        if not self._is_looking:
            self._is_looking = True
            self._tasks.spawn(self._look_often(), "room-health")
        return not self._was_full_alone

    async def _look_often(self) -> NoReturn:
        try:
            while True:
                try:
                    self._was_full_alone = await self._tasks.run_blocking(self._is_full_alone)
                except OperatingError:
                    self._was_full_alone = False  # the next write meets the error, and reports it
                await self._tasks.sleep(LOOK_INTERVAL_S)
        finally:
            self._is_looking = False
