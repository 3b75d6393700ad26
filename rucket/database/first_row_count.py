"""Stores the first count of the rows in a metadata database, which later commits maintain."""

from __future__ import annotations

import logging
from contextlib import closing
from typing import TYPE_CHECKING, Final

from rucket.ports.database import DatabaseUnavailableError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.database import Database
    from rucket.ports.tasks import Tasks

_POLL_INTERVAL_S: Final = 1.0
_PAUSE_S_MAX: Final = 60.0

_logger = logging.getLogger(__name__)


async def start_row_count(database: Database, tasks: Tasks, is_leader: Callable[[], bool]) -> None:
    """Runs until this node has been the leader, and has found or stored a count of the rows.

    Args:
        database: A dedicated connection, which a count of many rows occupies for minutes.
    """
    pause_s, is_cancelled = _POLL_INTERVAL_S, False

    def count() -> bool:
        with closing(database):
            return database.start_row_count(lambda: is_cancelled)

    try:
        while True:
            if not is_leader():
                await tasks.sleep(_POLL_INTERVAL_S)
                continue
            try:
                if await tasks.run_blocking(count):
                    return
            except DatabaseUnavailableError as error:
                _logger.warning("cannot count the metadata rows yet (will retry): %s", error)
            await tasks.sleep(pause_s)
            pause_s = min(2 * pause_s, _PAUSE_S_MAX)
    finally:
        is_cancelled = True
