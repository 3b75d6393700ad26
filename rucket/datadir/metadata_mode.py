"""Determines from the stored files whether a node's metadata is embedded or in a database.

A node that started in the wrong mode would find no objects, and would delete its blobs as orphans.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final

from rucket.datadir.cluster_membership import is_cluster_node
from rucket.model import layout
from rucket.model.errors import DataDirectoryError
from rucket.store.small_documents import list_directory_or_empty
from rucket.store.wal.segment_files import segment_names

if TYPE_CHECKING:
    from rucket.datadir.data_directory import DataDirectory

_COMMAND_ADVICE: Final = (
    "This command needs embedded metadata. For `rucket verify`, set database.url. To replace lost "
    "nodes, start empty nodes with the same names and settings. To replace a node's copy of the "
    "metadata, stop the node and delete its index directory"
)


def uses_database(directory: DataDirectory) -> bool:
    """Returns whether a data directory is bound to a database."""
    return _exists(directory, directory.database_binding)


def require_embedded_mode(directory: DataDirectory, advice: str = _COMMAND_ADVICE) -> None:
    """Checks that a data directory is new or has embedded metadata.

    Raises:
        DataDirectoryError: the directory is bound to a database.
    """
    if uses_database(directory):
        raise DataDirectoryError(
            f"{directory.root} belongs to a cluster whose metadata is in a database. {advice}"
        )


def require_database_mode(directory: DataDirectory) -> None:
    """Checks that a data directory is new or is bound to a database.

    Raises:
        DataDirectoryError: the directory has embedded metadata.
    """
    if (
        segment_names(directory.disk, directory.log)
        or is_cluster_node(directory, directory.disk)
        or (_exists(directory, directory.index) and not uses_database(directory))
    ):
        raise DataDirectoryError(
            f"database.url is set, but {directory.root} has embedded metadata. Remove the setting, "
            "move the metadata into the database first, or use an empty data_dir"
        )


def _exists(directory: DataDirectory, path: str) -> bool:
    parent, name = posixpath.split(path)
    entries = layout.INDEX if path == directory.index else layout.DATA_DIRECTORY
    return name in list_directory_or_empty(directory.disk, parent, entries)
