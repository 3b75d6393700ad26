"""Moves a stopped cluster's metadata into a database. The operator runs the move on every node.

1. Each node binds its directory to the database and archives its metadata, so that it can no longer
   take part in Raft. It then stores a report of its logs in the database.
2. When all nodes have reported, a node with the newest Raft log copies its rows and the undelivered
   log entries, reads them back, and activates the database.

Every step can be repeated. Until a writer has used the database, `move_out` undoes the move.
"""

from __future__ import annotations

import posixpath
from contextlib import closing
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.cluster.log.awaited_nodes import AWAITED_NODES_FILE
from rucket.database.batches import encode_batch
from rucket.database.binding import CANCEL_ADVICE, ID_SIZE_BYTES, require_owner, write_binding
from rucket.database.rollback_detection import require_active
from rucket.datadir.cluster_membership import is_cluster_node
from rucket.model import layout
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import ConfigurationError
from rucket.ports.database import KeyRange, Status
from rucket.recovery.database import contents
from rucket.recovery.database.embedded_metadata import EmbeddedMetadata, NodeReport
from rucket.recovery.database.stopped_node import DatabaseChangedError, move_metadata
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.store.small_documents import list_directory_or_empty

if TYPE_CHECKING:
    from rucket.ports.database import Database, Head, Mark
    from rucket.recovery.database.stopped_node import StoppedNode

_REPORTS: Final = KeyRange(b"\0", b"\1", 10_000)
"""The stored keys of the nodes' reports. No table has the number 0."""


def move_in(node: StoppedNode, *, is_confirmed: bool) -> str:
    """Performs this node's part of the move, and returns the result and the next step.

    Raises:
        ConfigurationError: The node or the database is not ready for a move.
        OperatingError: The move was interrupted, and can be repeated.
    """
    bound, head = node.read_state()
    if head is not None and _has_cancelled_in_error(node, head):
        return _return_to_database(node, head, is_confirmed=is_confirmed)
    if bound and head and not (_is_loading(head) and _start_of(head) == bound):
        if not (bound.term or head.mark.term) and bound.cluster_id != head.mark.cluster_id:
            raise ConfigurationError(
                f"node {node.name} was prepared for other tables than those at database.url. "
                f"{CANCEL_ADVICE}"
            )
        require_active(head, bound.cluster_id)
        return "The metadata is already in the database. Start the nodes."
    if bound is None:
        _check_unmoved(node, head)
    if not is_confirmed:
        return f"Node {node.name} would stop using Raft, and use the database at database.url."
    cluster_id = node.random.token_bytes(ID_SIZE_BYTES)
    head = node.database.create(cluster_id, node.owner, Status.LOADING)
    require_owner(head, node.owner)
    if not _is_loading(head):
        raise DatabaseChangedError
    node.directory.upgrade_format(NEWEST_CLUSTER_VERSION)
    write_binding(node.directory.disk, node.directory.database_binding, _start_of(head))
    archive = node.embedded_archive(head.mark)
    move_metadata(node.directory, archive)
    with closing(node.open_index(archive.index)) as index:
        metadata = EmbeddedMetadata(archive, index)
        reports = _exchange_reports(node, head.mark, metadata.report())
        if pending := next_nodes(node.name, reports):
            return (
                f"Node {node.name} is prepared, but the move is NOT finished. Run this command "
                f"next on: {', '.join(pending)}"
            )
        count = _copy(node, metadata, head)
    return f"Copied and verified {count:,} rows. The move is finished. Start the nodes."


def _has_cancelled_in_error(node: StoppedNode, head: Head) -> bool:
    """Returns whether the node cancelled the move into a database that other nodes have used.

    While the node awaits the other nodes, it has not changed its metadata.
    """
    directory = node.directory
    archive_name = posixpath.basename(node.embedded_archive(head.mark).root)
    names = list_directory_or_empty(directory.disk, directory.root, layout.DATA_DIRECTORY)
    return bool(head.mark.term) and archive_name in names and AWAITED_NODES_FILE in names


def _return_to_database(node: StoppedNode, head: Head, *, is_confirmed: bool) -> str:
    require_active(head, head.mark.cluster_id)
    if not is_confirmed:
        return f"Node {node.name} would undo its cancellation, and use the database again."
    unused = head.mark._replace(term=0, term_id=b"", position=0)
    write_binding(node.directory.disk, node.directory.database_binding, unused)
    # The list of awaited nodes is moved last, so an interrupted command can be repeated.
    move_metadata(node.directory, node.embedded_archive(head.mark))
    return f"Node {node.name} uses the database again. Start the node."


def _is_loading(head: Head) -> bool:
    return head.status is Status.LOADING and not head.mark.term


def _start_of(head: Head) -> Mark:
    return head.mark._replace(position=0)


def _check_unmoved(node: StoppedNode, head: Head | None) -> None:
    if head is not None and not _is_loading(head):
        raise ConfigurationError(
            "the database at database.url already contains Rucket's tables, and no move is in "
            "progress. Use an empty database or schema"
        )
    if not is_cluster_node(node.directory, node.directory.disk):
        raise ConfigurationError(
            f"{node.directory.root} is not the data directory of a cluster node. Convert a single "
            "server to a cluster first"
        )
    with closing(node.open_index(node.directory.index)) as index:
        members = EmbeddedMetadata(node.directory, index).report().members
    if node.name not in members:
        raise ConfigurationError(
            f"{node.name!r} is not one of the cluster's nodes ({', '.join(members)}). Set "
            "cluster.node_id to the name of this node"
        )


def _exchange_reports(node: StoppedNode, mark: Mark, report: NodeReport) -> dict[str, NodeReport]:
    key = _REPORTS.start + node.name.encode()
    if not node.database.load(mark.cluster_id, {key: (msgspec.msgpack.encode(report), b"")}):
        raise DatabaseChangedError
    _, (rows,) = node.database.scan([_REPORTS])
    return {row[0][1:].decode(): msgpack_decoder(NodeReport).decode(row[1]) for row in rows}


def next_nodes(name: str, reports: dict[str, NodeReport]) -> list[str]:
    """Returns the nodes that must act next, or nothing if the named node may copy its metadata.

    Raises:
        ConfigurationError: The newest Raft log lacks a committed command.
    """
    newest = max(reports, key=lambda each: (reports[each].rank, each == name))
    if missing := sorted(set(reports[newest].members) - reports.keys()):
        return missing
    if any(each.committed > reports[newest].last for each in reports.values()):
        raise ConfigurationError(
            "the nodes disagree about the newest metadata. Run `rucket database move-out` on "
            "each node to cancel the move, and start the cluster so that all nodes catch up"
        )
    return [] if newest == name else [newest]


def _copy(node: StoppedNode, metadata: EmbeddedMetadata, head: Head) -> int:
    """Copies whatever the database still lacks, verifies everything, and activates it."""
    database, progress = node.database, node.progress
    with metadata.snapshot() as snapshot:
        start = max(metadata.first - 1, contents.delivered_position(snapshot))
        mark = _copy_log(database, metadata, head, start)
        wanted = contents.counted(contents.index_rows(snapshot), "copied rows", progress)
        changes = contents.differences(wanted, contents.database_rows(database, mark))
        for page in contents.pages_of(changes):
            if not database.load(mark.cluster_id, dict(page)):
                raise DatabaseChangedError
        copied = contents.database_rows(database, mark)
        count = contents.verify(contents.index_rows(snapshot), copied, "rows", progress)
    logged = contents.database_entries(database, start)
    contents.verify(metadata.entries(start), logged, "log records", progress)
    if not database.replace_head(head._replace(mark=mark), mark, Status.ACTIVE):
        raise DatabaseChangedError
    return count


def _copy_log(database: Database, metadata: EmbeddedMetadata, head: Head, start: int) -> Mark:
    mark = head.mark._replace(position=head.mark.position or start)
    if not database.replace_head(head, mark, Status.LOADING):
        raise DatabaseChangedError
    for entries in contents.pages_of(metadata.entries(mark.position)):
        if not database.append(mark, encode_batch(entries, {}), {}, Status.LOADING):
            raise DatabaseChangedError
        mark = mark._replace(position=entries[-1].sequence_number)
    return mark
