"""Reads the roles that trust any repository, for metrics."""

from __future__ import annotations

from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.service.identity.open_roles import find_open_roles
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.store.index.sqlite_index import SqliteIndexReader


class OpenRoleReader:
    """Uses its own index connection, because it runs on the metrics thread."""

    def __init__(self, data_dir: str) -> None:
        self._path = DataDirectory(data_dir, OsDisk()).index
        self._index: SqliteIndexReader | None = None
        self._epoch: int | None = None
        self._arns: list[str] = []

    def __call__(self) -> list[str]:
        """Returns the roles' ARNs. The roles are scanned again only if permissions have changed."""
        if self._index is None:
            self._index = SqliteIndexReader(self._path)
        with self._index.snapshot() as snapshot:
            if (epoch := authorization_epoch(snapshot)) != self._epoch:
                self._epoch, self._arns = epoch, list(find_open_roles(snapshot))
        return self._arns
