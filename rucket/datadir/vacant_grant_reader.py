"""Reads the grants that name nobody, for metrics."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.service.identity.stored_grants import find_vacant_grants
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.store.index.sqlite_index import SqliteIndexReader

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.service.context import ConfiguredUser
    from rucket.service.identity.stored_grants import VacantGrant

_GRANTS_MAX: Final = 1000
"""Bounds the number of series. Further grants appear as the listed ones are corrected."""


class VacantGrantReader:
    """Uses its own index connection, because it runs on the metrics thread."""

    def __init__(self, data_dir: str, users: Sequence[ConfiguredUser]) -> None:
        self._path = DataDirectory(data_dir, OsDisk()).index
        self._users = users
        self._index: SqliteIndexReader | None = None
        self._epoch: int | None = None
        self._grants: list[VacantGrant] = []

    def __call__(self) -> list[VacantGrant]:
        """Returns the grants. The policies are scanned again only if permissions have changed."""
        if self._index is None:
            self._index = SqliteIndexReader(self._path)
        with self._index.snapshot() as snapshot:
            if (epoch := authorization_epoch(snapshot)) != self._epoch:
                self._grants = list(islice(find_vacant_grants(self._users, snapshot), _GRANTS_MAX))
                self._epoch = epoch
        return self._grants
