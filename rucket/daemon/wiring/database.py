"""Connects the processes of a node to the metadata database, if one is configured."""

from __future__ import annotations

import hashlib
import os
import threading
from contextlib import closing
from functools import cache
from typing import TYPE_CHECKING

from rucket.database.binding import check_database, read_binding
from rucket.database.history import CheckedReader
from rucket.database.local_copy import local_mark
from rucket.database.log_reader import DatabaseLogReader
from rucket.datadir.metadata_mode import require_database_mode, require_embedded_mode
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError
from rucket.net.cluster.member_identity import derive_key
from rucket.ports.database import DatabaseUnavailableError
from rucket.runtime.system import SystemClock
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.wal.tail import LogTail

if TYPE_CHECKING:
    from rucket.config.database import DatabaseSettings
    from rucket.config.settings import Settings
    from rucket.ports.database import Database, DatabaseReader, Mark
    from rucket.ports.log import LogReader


def connect(settings: Settings) -> Database:
    """Returns the configured database. Connections are opened on first use.

    Raises:
        ConfigurationError: the URL is invalid, or the driver is not installed.
    """
    return _connect(settings.database)


def _connect(database: DatabaseSettings) -> Database:
    try:
        from rucket.database.postgres.adapter import PostgresDatabase  # noqa: PLC0415 -- an extra
        from rucket.database.postgres.pool import Pool  # noqa: PLC0415
    except ImportError as error:
        raise ConfigurationError(
            "database.url needs the PostgreSQL driver. Run `pip install 'rucket[postgres]'`"
        ) from error
    limits = database.timeout_s, database.connections_max
    return PostgresDatabase(Pool(database.url, database.read_password, SystemClock(), *limits))


def owner_of(settings: Settings) -> bytes:
    """Returns the fingerprint by which a new node recognizes the tables of its cluster."""
    assert settings.cluster.secret is not None, "a cluster node has a secret"
    key = derive_key(settings.cluster.secret.get_secret_value(), "database")
    return hashlib.sha256(key).digest()


def shared_reader(settings: Settings) -> DatabaseReader:
    """Returns this process's reader, which refuses a database that is behind the local copy."""
    return _shared_reader(os.getpid(), settings.database, settings.storage.directory.index)


@cache
def _shared_reader(_pid: int, database: DatabaseSettings, index_path: str) -> DatabaseReader:
    index, lock = SqliteIndexReader(index_path), threading.Lock()

    def read_mark() -> Mark | None:
        with lock:
            return index.read(local_mark)

    return CheckedReader(_connect(database), read_mark)


def open_log(settings: Settings) -> LogReader:
    """Opens a reader for the log, wherever the log is stored."""
    if settings.database.is_enabled:
        return DatabaseLogReader(shared_reader(settings))
    return LogTail(OsDisk(), settings.storage.directory.log)


def check_metadata_mode(settings: Settings) -> None:
    """Checks that the settings match the data directory, and that the database is usable.

    Raises:
        OperatingError: the server cannot start.
    """
    directory = settings.storage.directory
    if not settings.database.is_enabled:
        require_embedded_mode(directory, "Restore database.url in the settings")
        return
    require_database_mode(directory)
    bound = read_binding(directory.disk, directory.database_binding)
    with closing(connect(settings)) as database:
        try:
            check_database(database, owner_of(settings), bound)
        except DatabaseUnavailableError as error:
            raise DatabaseUnavailableError(f"cannot use database.url: {error}") from error
