"""Connections and threads of background jobs, closed together when their process ends."""

from __future__ import annotations

from contextlib import ExitStack
from typing import TYPE_CHECKING, Protocol, TypeVar

from rucket.disk.os_disk import OsDisk
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.wal.tail import LogTail

if TYPE_CHECKING:
    from rucket.datadir.data_directory import DataDirectory


class Closable(Protocol):
    """Has to be closed in the end."""

    def close(self) -> None: ...  # noqa: D102 -- see the class


C = TypeVar("C", bound=Closable)


class JobResources(ExitStack):
    """The last one is closed first: so a job opens what its threads use before the threads."""

    def __init__(self, directory: DataDirectory) -> None:
        super().__init__()
        self.directory = directory

    def keep(self, resource: C) -> C:
        """Has it closed in the end."""
        self.callback(resource.close)
        return resource

    def open_index(self) -> SqliteIndexReader:
        """An index connection of its own, for a job that reads in threads."""
        return self.keep(SqliteIndexReader(self.directory.index))

    def open_log(self) -> LogTail:
        """The log, to be read by one job."""
        return self.keep(LogTail(OsDisk(), self.directory.log))
