"""Owns the connections and threads of background jobs, and closes them when the process stops."""

from __future__ import annotations

from contextlib import ExitStack
from typing import TYPE_CHECKING, Protocol, TypeVar

from rucket.disk.os_disk import OsDisk
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.wal.tail import LogTail

if TYPE_CHECKING:
    from rucket.datadir.data_directory import DataDirectory


class Closable(Protocol):
    """A resource that must be closed."""

    def close(self) -> None: ...  # noqa: D102 -- see the class


C = TypeVar("C", bound=Closable)


class JobResources(ExitStack):
    """Holds the resources of jobs and closes them in reverse order of registration.

    A job must register its threads after the resources that those threads use.
    """

    def __init__(self, directory: DataDirectory) -> None:
        super().__init__()
        self.directory = directory

    def register(self, resource: C) -> C:
        """Registers `resource` to be closed, and returns it."""
        self.callback(resource.close)
        return resource

    def open_index(self) -> SqliteIndexReader:
        """Opens a dedicated index connection for a job that reads from worker threads."""
        return self.register(SqliteIndexReader(self.directory.index))

    def open_log(self) -> LogTail:
        """Opens a dedicated log reader for a job."""
        return self.register(LogTail(OsDisk(), self.directory.log))
