"""Brings the tables that an earlier release has created up to date."""

from __future__ import annotations

import logging
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.feature_versions import DATABASE_FORMAT_2_VERSION, GUARANTEES_VERSION
from rucket.ports.database import NEWEST_DATABASE_FORMAT, DatabaseUnavailableError
from rucket.state.cluster_version import cluster_version

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.database import Database
    from rucket.ports.index import IndexReader
    from rucket.ports.tasks import Tasks

_POLL_INTERVAL_S: Final = 1.0
_PAUSE_S_MAX: Final = 60.0

_logger = logging.getLogger(__name__)


async def migrate_tables(database: Database, index: IndexReader, tasks: Tasks) -> None:
    """Runs until the tables are current. Every node does this, and serves requests meanwhile.

    The format is raised only after the upgrade has been finalized.
    """
    await _repeat_until_done(database.migrate, tasks)
    while index.read(cluster_version) < DATABASE_FORMAT_2_VERSION:
        await tasks.sleep(_POLL_INTERVAL_S)
    await _repeat_until_done(partial(database.raise_format, NEWEST_DATABASE_FORMAT), tasks)


async def start_row_count(
    database: Database, index: IndexReader, tasks: Tasks, is_leader: Callable[[], bool]
) -> None:
    """Runs until this node has been the leader, and has found or stored a count of the rows.

    The count waits for the end of an upgrade, because any earlier release would invalidate it.

    Args:
        database: A dedicated connection, which a count of many rows occupies for minutes.
    """
    pause_s, is_cancelled = _POLL_INTERVAL_S, False

    def count() -> bool:
        with closing(database):
            return database.start_row_count(lambda: is_cancelled)

    try:
        while True:
            if not is_leader() or index.read(cluster_version) < GUARANTEES_VERSION:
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


async def _repeat_until_done(step: Callable[[], None], tasks: Tasks) -> None:
    pause_s, logged = _POLL_INTERVAL_S, ""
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
