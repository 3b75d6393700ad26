"""Brings the tables that an earlier release has created in a metadata database up to date."""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.ports.database import NEWEST_DATABASE_FORMAT, DatabaseUnavailableError
from rucket.upgrade.completion import await_upgrade

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.database import Database
    from rucket.ports.index import IndexReader
    from rucket.ports.tasks import Tasks

_PAUSE_S_MIN: Final = 1.0
_PAUSE_S_MAX: Final = 60.0

_logger = logging.getLogger(__name__)


async def migrate_tables(database: Database, index: IndexReader, tasks: Tasks) -> None:
    """Runs until the tables are current. Every node does this, and no request depends on it.

    The format is raised only after the rows. Until then, an earlier release can use the database.
    """
    await _repeat_until_done(database.migrate, tasks)
    await await_upgrade(tasks, index)
    await _repeat_until_done(partial(database.raise_format, NEWEST_DATABASE_FORMAT), tasks)


async def _repeat_until_done(step: Callable[[], None], tasks: Tasks) -> None:
    pause_s, logged = _PAUSE_S_MIN, ""
    while True:
        try:
            await tasks.run_blocking(step)
        except DatabaseUnavailableError as error:
            if str(error) != logged:
                logged = str(error)
                _logger.warning("cannot update the metadata tables yet (will retry): %s", error)
        else:
            return
        await tasks.sleep(pause_s)
        pause_s = min(2 * pause_s, _PAUSE_S_MAX)
