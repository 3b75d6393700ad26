"""Moves a stopped cluster's metadata from the database back to the nodes.

The operator runs the move on every node. The first node copies and verifies the metadata, and then
retires the database unless the database has changed. The ID of the last term identifies that node.
The other nodes keep only their blobs, and receive the metadata when the Raft cluster forms.

A node removes its binding last, so every step can be repeated.
"""

from __future__ import annotations

import hashlib
import posixpath
from contextlib import closing
from itertools import chain
from typing import TYPE_CHECKING, Final

from rucket.cluster.log.awaited_nodes import AwaitedNodes
from rucket.cluster.log.consensus_state import record_lost_data
from rucket.database.binding import ID_SIZE_BYTES, read_binding
from rucket.database.completeness import require_all_rows
from rucket.database.local_copy import local_mark
from rucket.database.rollback_detection import RolledBackError, contains, require_active
from rucket.datadir.cluster_membership import ARCHIVE_PREFIX
from rucket.model import layout
from rucket.model.errors import ConfigurationError
from rucket.model.records import NodeState
from rucket.ports.database import DatabaseUnavailableError, Status
from rucket.ports.index import Table
from rucket.ports.log import LogEntry
from rucket.recovery.database import contents
from rucket.recovery.database.stopped_node import DatabaseChangedError, metadata_in, move_metadata
from rucket.state.commands import ForgetCluster, encode_command
from rucket.state.rows import applied_position, cluster_nodes
from rucket.store.checkpoints.files import verify_checkpoint, write_checkpoint
from rucket.store.small_documents import list_directory_or_empty
from rucket.store.wal.reader import read_entries
from rucket.store.wal.repair import create_empty_log
from rucket.store.wal.segment_files import segment_names
from rucket.store.wal.wal import Wal

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.database import Head, Mark
    from rucket.recovery.database.stopped_node import StoppedNode

_STAGING: Final = "moving-out"
_PAGES_PER_SYNC: Final = 40
_NEXT_STEP: Final = (
    "When you have run this command on every node, remove [database] and start all nodes."
)


def move_out(node: StoppedNode, *, is_confirmed: bool) -> str:
    """Performs this node's part of the move, and returns the result and the next step.

    Raises:
        ConfigurationError, RolledBackError: The database is not this node's current database.
        OperatingError: The move was interrupted, and can be repeated.
    """
    if (abandoned := _abandoned_move(node)) is not None:
        if not is_confirmed:
            return (
                "The database at database.url lacks the tables of this node's move. Node "
                f"{node.name} would return to the metadata that it had before the move. If the "
                "cluster has ever run with a database, correct the URL instead."
            )
        _restore_archive(node, abandoned)
        AwaitedNodes(node.directory.disk, node.directory.raft_log).save(_known_nodes(node))
        node.unbind()
        return (
            f"The move into the database is cancelled on node {node.name}. {_NEXT_STEP} This node "
            "will serve no requests until every node has started, because only then is it certain "
            "that no node has written to the database."
        )
    bound, head = node.read_state()
    if bound is None or head is None:
        return f"Node {node.name} does not use a database. {_NEXT_STEP}"
    is_unused = not head.mark.term and head.status is not Status.ROLLED_BACK
    may_be_inactive = is_unused or head.status is Status.RETIRED
    require_active(
        head._replace(status=Status.ACTIVE) if may_be_inactive else head, bound.cluster_id
    )
    if not contains(node.database, head, bound):
        raise RolledBackError(f"log record {bound.position} is missing")
    if not is_confirmed:
        return f"Node {node.name} would use Raft again, and no node could use the database."
    if is_unused:
        _cancel_move_in(node, head)
        result = f"The move into the database is cancelled on node {node.name}."
    elif head.status is Status.RETIRED and not head.mark.term_id.startswith(_signature(node)):
        _keep_only_blobs(node)
        result = f"Node {node.name} will receive the metadata from the other nodes."
    else:
        result = f"Copied and verified {_take_metadata(node, head):,} rows."
    node.unbind()
    return f"{result} {_NEXT_STEP}"


def _signature(node: StoppedNode) -> bytes:
    """Returns the start of the ID of a term in which this node retires the database."""
    return hashlib.sha256(node.name.encode()).digest()[: ID_SIZE_BYTES // 2]


def _abandoned_move(node: StoppedNode) -> Mark | None:
    """Returns the binding if it belongs to a move whose tables are gone and unused by this node.

    A node that has run with the database has recorded a term, and refuses the cancellation. The
    other nodes cannot know that, so they wait for every node at their next start (`AwaitedNodes`).
    """
    bound = read_binding(node.directory.disk, node.directory.database_binding)
    if bound is None or bound.term or not _has_embedded_log(node, bound):
        return None
    if "index" in metadata_in(node.directory):
        with closing(node.open_index(node.directory.index)) as index:
            copied = index.read(local_mark)
        if copied is not None and copied.term:
            return None
    try:
        head = node.database.check()
    except DatabaseUnavailableError as error:
        raise DatabaseUnavailableError(
            f"{error}. If that database is permanently lost, set database.url to an empty "
            "database, and repeat this command to cancel the move"
        ) from error
    is_gone = head is None or not (head.mark.term or head.mark.cluster_id == bound.cluster_id)
    return bound if is_gone else None


def _known_nodes(node: StoppedNode) -> list[str]:
    """Returns the nodes in the restored index, because the settings may list only some nodes."""
    if "index" not in metadata_in(node.directory):
        return []
    with closing(node.open_index(node.directory.index)) as index:
        return [each.name for each in index.read(cluster_nodes) if each.state != NodeState.GONE]


def _has_embedded_log(node: StoppedNode, mark: Mark) -> bool:
    places = node.embedded_archive(mark), node.directory
    return any(segment_names(each.disk, each.log) for each in places)


def _cancel_move_in(node: StoppedNode, head: Head) -> None:
    mark = head.mark
    if head.status is Status.ACTIVE and mark.position and not _has_embedded_log(node, mark):
        raise ConfigurationError(
            f"the move cannot be cancelled, because {node.embedded_archive(mark).root} no longer "
            "contains this node's metadata. Start the nodes with database.url, stop them, and "
            "repeat this command"
        )
    if not node.database.replace_head(head, mark, Status.RETIRED):
        raise DatabaseChangedError
    _restore_archive(node, mark)


def _restore_archive(node: StoppedNode, mark: Mark) -> None:
    archive = node.embedded_archive(mark)
    # An attempt to start the node may have created a new index.
    if newer := [name for name in metadata_in(archive) if name in metadata_in(node.directory)]:
        aside = node.subdirectory(ARCHIVE_PREFIX + node.random.token_bytes(4).hex())
        move_metadata(node.directory, aside, newer)
    node.directory.disk.make_directory(archive.root)
    move_metadata(archive, node.directory)


def _keep_only_blobs(node: StoppedNode) -> None:
    node.set_metadata_aside(ARCHIVE_PREFIX)
    create_empty_log(node.directory.disk, node.directory.log, 1, 1, node.random)
    # Nodes with this record never form an empty cluster, which would delete their blobs.
    record_lost_data(node.directory.disk, node.directory.raft_log)


def _take_metadata(node: StoppedNode, head: Head) -> int:
    require_all_rows(node.database)
    staging, disk = node.subdirectory(_STAGING), node.directory.disk
    for path, entries in (
        (posixpath.dirname(staging.index), layout.INDEX),
        (staging.checkpoints, layout.CHECKPOINT_DIRECTORY),
        (staging.log, layout.LOG),
    ):
        disk.make_directory(path)
        for name in list_directory_or_empty(disk, path, entries):
            disk.remove(posixpath.join(path, name))
    count = _export(node, head.mark, staging)
    if head.status is Status.ACTIVE:
        term_id = _signature(node) + node.random.token_bytes(ID_SIZE_BYTES // 2)
        mark = head.mark._replace(term=head.mark.term + 1, term_id=term_id)
        if not (
            node.database.begin_term(head.mark, term_id, "")
            and node.database.replace_head(head._replace(mark=mark), mark, Status.RETIRED)
        ):
            raise DatabaseChangedError
    node.set_metadata_aside(ARCHIVE_PREFIX)
    move_metadata(staging, node.directory)
    return count


def _export(node: StoppedNode, mark: Mark, target: DataDirectory) -> int:
    """Writes and verifies an index, a checkpoint and a log. Returns the number of rows."""
    with closing(node.open_index(target.index)) as index:
        rows = contents.database_rows(node.database, mark)
        pages = contents.pages_of(contents.counted(rows, "copied rows", node.progress))
        for number, page in enumerate(pages, start=1):
            with index.transaction() as transaction:
                for key, value, attachment in page:
                    transaction.put(Table(key[0]), key[1:], value, attachment)
            if not number % _PAGES_PER_SYNC:
                index.sync()  # Otherwise SQLite's WAL would grow to the size of the index.
        index.sync()
        with index.snapshot() as snapshot:
            rows = contents.database_rows(node.database, mark)
            count = contents.verify(rows, contents.index_rows(snapshot), "rows", node.progress)
            checkpoint = write_checkpoint(target.disk, target.checkpoints, snapshot)
            position, hlc = applied_position(snapshot)
            delivered = contents.delivered_position(snapshot)
    verify_checkpoint(target.disk, checkpoint.path)
    target.disk.sync_directory(posixpath.dirname(target.index))
    forget = encode_command(ForgetCluster(node.random.token_bytes(ID_SIZE_BYTES)))
    _export_log(node, target, delivered, LogEntry(position + 1, hlc + 1, forget))
    return count


def _export_log(node: StoppedNode, target: DataDirectory, after: int, last: LogEntry) -> None:
    def entries() -> Iterator[LogEntry]:
        for entry in contents.database_entries(node.database, after):
            if entry.sequence_number >= last.sequence_number:
                raise DatabaseChangedError
            yield entry
        yield last

    first = next(entries()).sequence_number
    create_empty_log(target.disk, target.log, first, 1, node.random)
    with closing(Wal(target.disk, target.log, node.tasks, node.clock, node.random)) as log:
        log.open()
        for page in contents.pages_of(entries()):
            log.append_entries_blocking(page)
    written = chain.from_iterable(read_entries(target.disk, target.log, first - 1))
    contents.verify(entries(), written, "log records", node.progress)
