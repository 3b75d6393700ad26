"""Retries log writes while the disk is full.

In the meantime, this node does not acknowledge anything, and the other nodes continue without it.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.model.errors import StorageFullError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.ports.tasks import Tasks


_RETRY_S: Final = 0.5

_logger = logging.getLogger(__name__)


async def retry_while_disk_full[T](tasks: Tasks, write: Callable[[], Awaitable[T]]) -> T:
    """Runs `write`, and retries for as long as the disk is full."""
    has_logged = False
    while True:
        try:
            return await write()
        except StorageFullError as error:
            if not has_logged:
                _logger.error("waiting for free space on this node's disk: %s", error)  # noqa: TRY400
            has_logged = True
            await tasks.sleep(_RETRY_S)
