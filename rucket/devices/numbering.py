"""Chooses the numbers that a cluster node's new devices may get (`rucket.model.device_numbers`)."""

from __future__ import annotations

import logging
import os
from contextlib import closing
from functools import cached_property
from typing import TYPE_CHECKING

from rucket.model.device_numbers import classes_by_number
from rucket.model.errors import OperatingError
from rucket.model.records import NodeState
from rucket.state.rows import cluster_nodes
from rucket.store.index.sqlite_index import SqliteIndexReader

if TYPE_CHECKING:
    from rucket.config.tables.storage import StorageSettings

_logger = logging.getLogger(__name__)


class DeviceNumbering:
    """Reads the index of a stopped node, but only if the node has a new device."""

    def __init__(self, storage: StorageSettings) -> None:
        self._index_path = storage.directory.index
        self._classes = {str(each.path): set(each.storage_classes) for each in storage.devices}

    def allows(self, path: str, number: int) -> bool:
        """Returns False if the number stands for other storage classes in the cluster. Blocks."""
        reported = self._reported.get(number)
        return reported is None or set(reported) == self._classes.get(path, set())

    @cached_property
    def _reported(self) -> dict[int, tuple[str, ...]]:
        if not os.path.lexists(self._index_path):
            return {}
        try:
            with closing(SqliteIndexReader(self._index_path, is_read_only=True)) as index:
                nodes = index.read(cluster_nodes)
        except OperatingError as error:  # The node must start, so that it can repair the index.
            _logger.warning(
                "cannot read the device numbers of the other nodes: %s. Check `rucket admin "
                "status` for conflicting numbers once this node has started",
                error,
            )
            return {}
        return classes_by_number(each for each in nodes if each.state is not NodeState.GONE)
