"""Accepts a database that has gone back in time. The operator runs the recovery on every node.

The first node gives the database a new cluster ID, which locks out every node that remembers the
lost commits. The first half of the ID never changes, and each recovery raises the second half. The
other nodes can therefore tell a recovered database from an older or an unrelated database.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.database.binding import ID_SIZE_BYTES, write_binding
from rucket.database.completeness import require_complete
from rucket.database.rollback_detection import contains
from rucket.model.errors import ConfigurationError
from rucket.ports.database import Mark, Status, stored_key
from rucket.ports.index import Table
from rucket.ports.jobs import DELETING_JOBS
from rucket.recovery.database.stopped_node import DatabaseChangedError
from rucket.state.job_controls import PAUSED

if TYPE_CHECKING:
    from rucket.ports.database import Head
    from rucket.recovery.database.stopped_node import StoppedNode

_LINEAGE_SIZE_BYTES: Final = ID_SIZE_BYTES // 2


def recover(node: StoppedNode, *, is_confirmed: bool) -> str:
    """Performs this node's part of the recovery, and returns the result and the next step.

    Raises:
        ConfigurationError: The database is not an earlier state of this node's cluster.
        OperatingError: The recovery was interrupted, and can be repeated.
    """
    bound, head = node.read_state()
    if bound is None or head is None:
        raise ConfigurationError(
            f"{node.directory.root} has not used a database. Run this command on the other nodes"
        )
    _check_recoverable(bound, head)
    require_complete(node.database)
    missing_count = node.database.count_missing_rows()
    if not missing_count and head.status is Status.ACTIVE and contains(node.database, head, bound):
        return f"The database contains everything that node {node.name} has recorded."
    if not is_confirmed:
        return (
            f"The database is at log record {head.mark.position:,} in term {head.mark.term}. Node "
            f"{node.name} has recorded {bound.position:,} in term {bound.term}. All changes that "
            "the database lacks would be LOST."
            + (f" The restore has also omitted {missing_count:,} rows." if missing_count else "")
        )
    is_lossy = head.status is Status.ROLLED_BACK or (missing_count and head.status is Status.ACTIVE)
    if is_lossy or head.mark.cluster_id <= bound.cluster_id:
        head = _begin_history(node, bound, head)
    if head.status is Status.LOADING:
        node.database.forget_row_count()
        # These jobs could destroy the blobs of lost writes, or the backups that contain them.
        pauses = {
            stored_key(Table.STREAMS, PAUSED[job].row_key()): (b"", b"") for job in DELETING_JOBS
        }
        if not (
            node.database.load(head.mark.cluster_id, pauses)
            and node.database.replace_head(head, head.mark, Status.ACTIVE)
        ):
            raise DatabaseChangedError
    node.set_metadata_aside("rolled-back-")
    write_binding(node.directory.disk, node.directory.database_binding, head.mark)
    return (
        f"Node {node.name} accepts the database's state. Run this command on every node, and "
        f"start the nodes. The recovery has paused these jobs: {', '.join(DELETING_JOBS)}."
    )


def _check_recoverable(bound: Mark, head: Head) -> None:
    if not head.mark.cluster_id.startswith(bound.cluster_id[:_LINEAGE_SIZE_BYTES]):
        raise ConfigurationError(
            "the tables at database.url belong to another cluster than this node. Correct the "
            "URL, or restore a backup of this cluster's database"
        )
    if head.status is Status.RETIRED or (head.status is Status.LOADING and not head.mark.term):
        raise ConfigurationError(
            f"the database at database.url is {head.status}, because of a move of the metadata. "
            "Finish the move, or restore another backup of the database"
        )


def _begin_history(node: StoppedNode, bound: Mark, head: Head) -> Head:
    # A random step distinguishes two recoveries from the same state.
    step = 1 + int.from_bytes(node.random.token_bytes(3))
    number = int.from_bytes(max(bound.cluster_id, head.mark.cluster_id)) + step
    term, term_id = max(bound.term, head.mark.term) + 1, node.random.token_bytes(ID_SIZE_BYTES)
    mark = Mark(number.to_bytes(ID_SIZE_BYTES), term, term_id, head.mark.position)
    if not node.database.replace_head(head, mark, Status.LOADING):
        raise DatabaseChangedError
    return head._replace(mark=mark, status=Status.LOADING)
