"""Connects the processes of a node to the metadata database, if one is configured."""

from __future__ import annotations

import hashlib
import os
import threading
import time
from contextlib import closing
from functools import cache
from typing import TYPE_CHECKING, NamedTuple

from rucket.datadir.metadata_mode import require_database_mode, require_embedded_mode
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError
from rucket.model.records import NodeState
from rucket.model.rotating_key import accepted_keys, rotating_key
from rucket.observe.metrics.database_metrics import ConnectionMetrics
from rucket.ports.database import DatabaseUnavailableError
from rucket.runtime.system import SystemClock
from rucket.state.rows import cluster_nodes
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.wal.tail import LogTail

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.config.settings import Settings
    from rucket.config.tables.database import DatabaseSettings
    from rucket.database.confirmation import PositionConfirmer
    from rucket.ports.database import Database, DatabaseReader, Mark
    from rucket.ports.log import LogReader


class _ProcessReaders(NamedTuple):
    reader: DatabaseReader
    positions: PositionConfirmer


def connect(settings: Settings) -> Database:
    """Returns the configured database for a command. Connections are opened on first use.

    Raises:
        ConfigurationError: the URL is invalid, or the driver is not installed.
    """
    return _connect(settings.database)


def connect_node(settings: Settings) -> Database:
    """Returns the configured database for the node process. Raises like `connect`."""
    node_count = len(settings.cluster.members)
    return _connect(settings.database, settings.server.workers, lambda: node_count)


def _connect(
    database: DatabaseSettings,
    workers: int = 0,
    count_nodes: Callable[[], int] | None = None,
    *,
    is_reader: bool = False,
) -> Database:
    try:
        from rucket.database.postgres import adapter, budget, pool
    except ImportError as error:
        raise ConfigurationError(
            "database.url needs the PostgreSQL driver. Install Rucket again with the `postgres` "
            'extra, for example with `pip install ".[postgres]"` in a clone of the repository'
        ) from error
    role = None
    if count_nodes is not None:
        role = pool.PoolRole(
            lambda: budget.Budget(max(1, count_nodes()), workers, database.connections_max),
            ConnectionMetrics(pool.CAUSES),
            is_reader,
        )
    limits = database.timeout_s, database.connections_max
    return adapter.PostgresDatabase(
        pool.Pool(database.url, database.read_password, SystemClock(), *limits, role)
    )


def owner_of(settings: Settings) -> bytes:
    """Returns the fingerprint by which a new node recognizes the tables of its cluster."""
    keys = settings.cluster.derive_keys("database")
    return rotating_key([hashlib.sha256(key).digest() for key in keys])


def register_secret(settings: Settings) -> None:
    """Replaces the fingerprint of an earlier secret in the database. This call blocks."""
    used, *others = accepted_keys(owner_of(settings))
    with closing(connect(settings)) as database:
        for other in others:
            database.replace_owner(other, used)


def shared_reader(settings: Settings) -> DatabaseReader:
    """Returns this process's reader, which refuses a database that is behind the local copy."""
    return _readers_of(settings).reader


def position_confirmer(settings: Settings) -> PositionConfirmer:
    """Returns the confirmer that shares the connections of `shared_reader`."""
    return _readers_of(settings).positions


def _readers_of(settings: Settings) -> _ProcessReaders:
    index_path, workers = settings.storage.directory.index, settings.server.workers
    return _process_readers(os.getpid(), settings.database, index_path, workers)


@cache
def _process_readers(
    _pid: int, settings: DatabaseSettings, index_path: str, workers: int
) -> _ProcessReaders:
    from rucket.database.confirmation import PositionConfirmer
    from rucket.database.rollback_detection import CheckedReader

    index, lock = SqliteIndexReader(index_path), threading.Lock()

    def read_mark() -> Mark | None:
        with lock:
            from rucket.database.local_copy import local_mark

            return index.read(local_mark)

    def count_nodes() -> int:
        with lock:
            return sum(node.state is not NodeState.GONE for node in index.read(cluster_nodes))

    database = _connect(settings, workers, count_nodes, is_reader=True)
    positions = PositionConfirmer(database, read_mark, time.sleep)
    return _ProcessReaders(CheckedReader(database, read_mark), positions)


def open_log(settings: Settings, *, outlines: bool = False) -> LogReader:
    """Opens a reader for the log, wherever it is stored. See `DatabaseLogReader` for `outlines`."""
    if settings.database.is_enabled:
        from rucket.database.log_reader import DatabaseLogReader

        return DatabaseLogReader(shared_reader(settings), outlines=outlines)
    return LogTail(OsDisk(), settings.storage.directory.log)


def check_metadata_mode(settings: Settings) -> None:
    """Checks that the settings match the data directory, and that the database is usable.

    Raises:
        OperatingError: the server cannot start.
    """
    directory = settings.storage.directory
    if not settings.database.is_enabled:
        require_embedded_mode(
            directory,
            "Restore database.url in the settings. To return to embedded metadata, or to cancel an "
            "unfinished move, then run `rucket database move-out`",
        )
        return
    from rucket.database.binding import read_binding

    require_database_mode(directory)
    bound = read_binding(directory.disk, directory.database_binding)
    with closing(connect(settings)) as database:
        try:
            from rucket.database.binding import check_database

            check_database(database, owner_of(settings), bound)
        except DatabaseUnavailableError as error:
            raise DatabaseUnavailableError(f"cannot use database.url: {error}") from error
