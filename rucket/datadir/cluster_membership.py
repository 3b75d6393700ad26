"""Determines from the stored files whether a data directory belongs to a cluster.

The settings cannot decide this. A cluster node that ran alone would serve outdated objects,
acknowledge writes that the cluster never receives, and delete the blobs that its index lacks.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.raft_log import RaftLog
from rucket.cluster.log.consensus_state import has_consensus_state
from rucket.model import layout
from rucket.model.errors import CorruptionError, DataDirectoryError, UnknownFormatError
from rucket.store.small_documents import list_directory_or_empty
from rucket.store.wal.reader import log_extent, read_entries

if TYPE_CHECKING:
    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.disk import Disk

ARCHIVE_PREFIX: Final = "forgotten-"
"""The prefix of the directory to which `rucket cluster keep-blobs` moves a node's metadata."""


def is_cluster_node(directory: DataDirectory, disk: Disk) -> bool:
    """Returns whether a node has joined a cluster and has not been recovered since.

    A server that has only waited for its peers is not a cluster node. Nothing is written.
    """
    if has_consensus_state(disk, directory.raft_log):
        return True
    raft_log = RaftLog()
    try:
        batches = read_entries(disk, directory.raft_log, 0)
        raft_log.load(record for batch in batches for record in batch)
    except CorruptionError, UnknownFormatError, FileNotFoundError:
        return True  # The Raft log is damaged, or has been in use long enough to be compacted.
    return raft_log.is_behind_wal or bool(raft_log.members_at(raft_log.last_index))


def stored_node_name(directory: DataDirectory, disk: Disk) -> str:
    """Returns the name under which a node votes, or an empty string if that cannot be told."""
    raft_log = RaftLog()
    try:
        extent = log_extent(disk, directory.raft_log)
        first = 1 if extent is None else extent.first_sequence_number
        batches = read_entries(disk, directory.raft_log, first - 1)
        raft_log.load(record for batch in batches for record in batch)
    except CorruptionError, UnknownFormatError, FileNotFoundError:
        return ""
    voters = (each.partition("/") for each in raft_log.members_at(raft_log.last_index))
    return next(
        (name for name, _, incarnation in voters if incarnation == raft_log.incarnation), ""
    )


def check_standalone(directory: DataDirectory, disk: Disk) -> None:
    """Checks that a server without cluster settings may use a data directory.

    Raises:
        DataDirectoryError: the directory belongs to a cluster.
    """
    if is_cluster_node(directory, disk):
        raise DataDirectoryError(
            f"{directory.root} belongs to a cluster node, but the settings have neither "
            "cluster.peers nor cluster.discover. Restore the [cluster] section. To turn this node "
            "into a single server permanently, first run `rucket cluster recover -d "
            f"{directory.root}`"
        )
    if _has_only_blobs(directory, disk):
        raise DataDirectoryError(
            f"{directory.root} holds only blobs, because `rucket cluster keep-blobs` has archived "
            "its metadata. A single server would delete those blobs. Start this node with the "
            "[cluster] section of the recovered cluster"
        )


def _has_only_blobs(directory: DataDirectory, disk: Disk) -> bool:
    names = list_directory_or_empty(disk, directory.root, layout.DATA_DIRECTORY)
    if not any(name.startswith(ARCHIVE_PREFIX) for name in names):
        return False
    extent = log_extent(disk, directory.log)
    return extent is None or not extent.last_sequence_number
