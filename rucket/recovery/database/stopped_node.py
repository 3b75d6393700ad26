"""The data directory of a stopped node, together with the cluster's database."""

from __future__ import annotations

import posixpath
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.log.awaited_nodes import AWAITED_NODES_FILE
from rucket.database.binding import CANCEL_ADVICE, read_binding, require_owner
from rucket.datadir.data_directory import DataDirectory
from rucket.model import layout
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.store.small_documents import list_directory_or_empty

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.clock import Clock
    from rucket.ports.database import Database, Head, Mark
    from rucket.ports.index import Index
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks
    from rucket.recovery.report import Progress

_METADATA: Final = (
    "index",
    "checkpoints",
    "seed",
    "wal",
    "consensus",
    "consensus.json",
    AWAITED_NODES_FILE,
)


class DatabaseChangedError(OperatingError):
    """Another process wrote to the database during an offline command."""

    def __init__(self) -> None:
        super().__init__(
            "the metadata database changed while this command was running. Stop all nodes, and "
            "repeat the command on one node at a time"
        )


@dataclass(frozen=True, slots=True)
class StoppedNode:
    """A node whose data directory the caller has locked. All methods block.

    Attributes:
        owner: See `Head.owner`.
        open_index: Opens or creates the index at a path.
    """

    name: str
    directory: DataDirectory
    database: Database
    owner: bytes
    open_index: Callable[[str], Index]
    tasks: Tasks
    clock: Clock
    random: Random
    progress: Progress

    def read_state(self) -> tuple[Mark | None, Head | None]:
        """Returns the node's binding and the database's head, if they exist.

        Raises:
            ConfigurationError: The database is unusable, or has a different owner.
        """
        bound = read_binding(self.directory.disk, self.directory.database_binding)
        head = self.database.check()
        if head is not None:
            require_owner(head, self.owner)
        elif bound is not None:
            raise ConfigurationError(
                "the database at database.url has no Rucket tables, but this node has used a "
                "database before. Correct the URL, or restore the database"
                + ("" if bound.term else f". {CANCEL_ADVICE}")
            )
        return bound, head

    def subdirectory(self, name: str) -> DataDirectory:
        """Returns the paths of metadata that is kept inside the data directory."""
        return DataDirectory(posixpath.join(self.directory.root, name), self.directory.disk)

    def embedded_archive(self, mark: Mark) -> DataDirectory:
        """Returns the place where a move into the database keeps the node's own metadata."""
        return self.subdirectory(f"embedded-{mark.cluster_id[:4].hex()}")

    def set_metadata_aside(self, prefix: str) -> None:
        """Moves the node's metadata into a new subdirectory."""
        move_metadata(self.directory, self.subdirectory(prefix + self.random.token_bytes(4).hex()))

    def unbind(self) -> None:
        """Durably returns the directory to the embedded mode."""
        self.directory.disk.remove(self.directory.database_binding)
        self.directory.disk.sync_directory(self.directory.root)


def metadata_in(directory: DataDirectory) -> list[str]:
    """Returns the names of the directory's logs, index and checkpoints."""
    names = list_directory_or_empty(directory.disk, directory.root, layout.METADATA)
    return [name for name in _METADATA if name in names]


def move_metadata(
    source: DataDirectory, target: DataDirectory, names: list[str] | None = None
) -> None:
    """Durably moves the named parts of the metadata, or all parts that the target lacks."""
    disk = source.disk
    disk.make_directory(target.root)
    present = metadata_in(target)
    for name in metadata_in(source) if names is None else names:
        if name not in present:
            disk.rename(posixpath.join(source.root, name), posixpath.join(target.root, name))
    disk.sync_directory(target.root)
    disk.sync_directory(source.root)
