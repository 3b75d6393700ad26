"""Atomically replaces the index, so that a crash leaves either the old or the new index.

The new index is a single complete, closed file with no SQLite WAL. ::

    rebuilding.db ──complete, synced──> rebuilt.db        commit point
    index.db-wal  ──> replaced.db-wal                     the new index must not see the old WAL
    index.db      ──> replaced.db
    rebuilt.db    ──> index.db
    replaced.*    removed

`finish_replacement` runs before the index is opened. It rolls back a replacement that was
interrupted before the commit point, and completes a replacement that was interrupted later.
"""

from __future__ import annotations

import posixpath
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.model.errors import CorruptionError

if TYPE_CHECKING:
    from rucket.ports.disk import Disk

_UNFINISHED: Final = "rebuilding.db"
_FINISHED: Final = "rebuilt.db"
_REPLACED: Final = "replaced.db"
_SQLITE_SUFFIXES: Final = ("-wal", "-shm", "-journal")


def staging_path(index_path: str) -> str:
    """The path at which the new index is built."""
    return posixpath.join(posixpath.dirname(index_path), _UNFINISHED)


def discard_staged_index(disk: Disk, index_path: str) -> None:
    """Removes an incomplete new index, if any."""
    _remove(disk, staging_path(index_path))


def replace_index(disk: Disk, index_path: str) -> None:
    """Installs the complete, closed index at `staging_path`. Durable on return.

    Raises:
        CorruptionError: The new index was not closed and still has a SQLite WAL.
        StorageFullError, DeviceError: A disk operation failed. Another call or `finish_replacement`
            resumes the replacement.
    """
    directory = posixpath.dirname(index_path)
    unfinished = staging_path(index_path)
    if posixpath.basename(unfinished) + "-wal" in disk.list_directory(directory, layout.INDEX):
        raise CorruptionError(unfinished, "SQLite's WAL file still exists next to the database")
    with closing(disk.open(unfinished)) as file:
        file.sync_data()
    disk.rename(unfinished, posixpath.join(directory, _FINISHED))
    finish_replacement(disk, index_path)


def finish_replacement(disk: Disk, index_path: str) -> None:
    """Completes an interrupted `replace_index`, if any. The server must not be running."""
    directory = posixpath.dirname(index_path)
    try:
        names = disk.list_directory(directory, layout.INDEX)
    except FileNotFoundError:
        return
    finished = posixpath.join(directory, _FINISHED)
    replaced = posixpath.join(directory, _REPLACED)
    if _FINISHED in names:
        # The old index must not be touched until the rename of the new index is durable.
        disk.sync_directory(directory)
        for suffix in _SQLITE_SUFFIXES:
            with suppress(FileNotFoundError):
                disk.rename(index_path + suffix, replaced + suffix)
        disk.sync_directory(directory)
        with suppress(FileNotFoundError):
            disk.rename(index_path, replaced)
        disk.rename(finished, index_path)
        disk.sync_directory(directory)
    discard_staged_index(disk, index_path)
    _remove(disk, replaced)


def _remove(disk: Disk, path: str) -> None:
    for suffix in ("", *_SQLITE_SUFFIXES):
        with suppress(FileNotFoundError):
            disk.remove(path + suffix)
