"""Keeps a node out of Raft until it is certain that its metadata is still the cluster's metadata.

If a move into a database is cancelled without the database's tables, a node cannot know whether
other nodes have already written there. A database writer needs a majority of all nodes, and Raft
needs a majority of the voters. These majorities may be disjoint, for example among twelve nodes.

A node that has run with the database refuses the cancellation, and so never sends a Raft handshake.
The metadata is therefore current once every node has sent a handshake that shows its own data.
"""

from __future__ import annotations

import posixpath
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.store.small_documents import DocumentFormat

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from rucket.cluster.consensus.messages import Handshake
    from rucket.ports.disk import Disk

AWAITED_NODES_FILE: Final = "awaited-nodes.json"
AWAITED_NODES_FORMAT_VERSION: Final = 1

_FORMAT: Final = DocumentFormat[frozenset[str]](
    AWAITED_NODES_FORMAT_VERSION, "nodes", sorted, lambda names: frozenset(map(str, names))
)


class AwaitedNodes:
    """The file that lists the awaited nodes. It is stored next to the Raft log's directory."""

    def __init__(self, disk: Disk, raft_log_directory: str) -> None:
        self._disk, self._directory = disk, posixpath.dirname(raft_log_directory)
        self._path = posixpath.join(self._directory, AWAITED_NODES_FILE)

    def load(self) -> frozenset[str] | None:
        """Returns the awaited nodes, or None if this node does not have to wait. This call blocks.

        Raises:
            CorruptionError, UnknownFormatError: The file is corrupt or has an unknown format.
        """
        try:
            return _FORMAT.read(self._disk, self._path)
        except FileNotFoundError:
            return None

    def save(self, nodes: Collection[str]) -> None:
        """Durably records that this node must wait. This call blocks."""
        _FORMAT.write(self._disk, self._path, frozenset(nodes))

    def remove(self) -> None:
        """Durably ends the wait. This call blocks."""
        with suppress(FileNotFoundError):
            self._disk.remove(self._path)
        self._disk.sync_directory(self._directory)

    def problem(self, peers: Collection[str], handshakes: Mapping[str, Handshake]) -> str:
        """Returns the reason why this node must still wait, or an empty string."""
        # An empty node may have replaced the only node that ran with the database.
        present = {
            name for name, each in handshakes.items() if each.sequence_number > each.had_data
        }
        if not (missing := sorted(set(peers) - present)):
            return ""
        return (
            "a move into the database was cancelled without its tables, so this node waits until "
            f"these nodes have started with their own metadata: {', '.join(missing)}. Run `rucket "
            "database move-out` on those nodes, and start them. If a node refuses or is lost, see "
            "“Cancelling a move without its tables” in database.md"
        )
