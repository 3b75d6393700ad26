"""Rebuilds the index from the WAL, starting from a checkpoint if a usable one exists.

The rebuilt index has exactly the same rows as the original, because the index is a deterministic
function of the WAL and a checkpoint is the result of that function at a given position.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError
from rucket.ports.index import Table
from rucket.state.apply import apply_entries
from rucket.state.outcomes import RecentOutcomes
from rucket.state.rows import applied_position
from rucket.store.checkpoints.files import (
    list_checkpoints,
    read_checkpoint,
    verify_checkpoint,
)
from rucket.store.checkpoints.retention import remove_checkpoints_after

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rucket.ports.disk import Disk
    from rucket.ports.index import Index, Row, Snapshot, Transaction
    from rucket.ports.log import LogEntry
    from rucket.store.checkpoints.checkpoint_format import TableRow
    from rucket.store.checkpoints.files import CheckpointFile
    from rucket.store.wal.reader import LogExtent

    Progress = Callable[[str, int, int | None], None]

_ROWS_PER_SCAN: Final = 1_000
_ROWS_PER_TRANSACTION: Final = 20_000
_ENTRIES_PER_TRANSACTION: Final = 2_000
_LOADED_LAST: Final = frozenset(
    {Table.META, Table.BUCKETS, Table.BUCKETS_BY_OWNER, Table.REGION_NODES, Table.OUTCOMES}
)
"""The tables that are loaded last, because readers find all other rows through them. Their size
does not depend on the number of objects.
"""


def is_replayable_from(checkpoint: CheckpointFile, log: LogExtent) -> bool:
    """Returns whether the WAL continues from a checkpoint's position without a gap."""
    return log.first_sequence_number - 1 <= checkpoint.position <= log.last_sequence_number


def load_checkpoint(
    index: Index, disk: Disk, checkpoint: CheckpointFile, progress: Progress
) -> None:
    """Loads the rows of a checkpoint into an empty index, in transactions of bounded size.

    Until the last transaction, the index is at position 0 and contains no buckets or nodes.

    Raises:
        CorruptionError: The checkpoint is corrupt. The index is left partially loaded.
    """
    frames = read_checkpoint(disk, checkpoint.path)
    last_rows: list[TableRow] = []
    row_count = 0
    has_more = True
    while has_more:
        has_more = False
        with index.transaction() as transaction:
            written = 0
            for rows in frames:
                last_rows += (row for row in rows if row[0] in _LOADED_LAST)
                put_rows(transaction, (row for row in rows if row[0] not in _LOADED_LAST))
                written += len(rows)
                if written >= _ROWS_PER_TRANSACTION:
                    has_more = True
                    break
            else:
                put_rows(transaction, last_rows)
        index.sync()  # Otherwise SQLite's WAL would grow to the size of the index.
        row_count += written
        progress("checkpoint rows", row_count, checkpoint.row_count)
    with index.snapshot() as snapshot:
        applied = applied_position(snapshot)
    if applied != (checkpoint.position, checkpoint.hlc):
        raise CorruptionError(
            checkpoint.path,
            f"the checkpoint's contents end at log record {applied[0]}, but its header specifies a "
            "different position",
        )


def put_rows(transaction: Transaction, rows: Iterable[TableRow]) -> None:
    """Writes each row to the table that it belongs to."""
    for table, key, value, attachment in rows:
        transaction.put(table, key, value, attachment)


def clear_rows(transaction: Transaction) -> None:
    """Removes all rows of all tables."""
    for table in Table:
        while rows := transaction.scan(table, b"", None, _ROWS_PER_SCAN):
            for key, _ in rows:
                transaction.delete(table, key)


def clear_partial_load(index: Index) -> None:
    """Removes any rows left by an interrupted checkpoint load. The index must be at position 0."""
    for table in Table:
        while rows := index.read(partial(_first_rows, table)):
            with index.transaction() as transaction:
                for key, _ in rows:
                    transaction.delete(table, key)
            index.sync()


def _first_rows(table: Table, snapshot: Snapshot) -> list[Row]:
    return snapshot.scan(table, b"", None, _ROWS_PER_TRANSACTION)


class CheckpointSource:
    """Supplies checkpoint rows for rebuilding an index in place."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory

    def remove_after(self, position: int) -> None:
        """Durably removes the checkpoints after `position`, because they include lost records."""
        remove_checkpoints_after(self._disk, self._directory, position)

    def load_into(self, transaction: Transaction, log: LogExtent) -> None:
        """Replaces all rows with the newest checkpoint from which the WAL can be replayed.

        If there is no such checkpoint but the WAL is complete, the index is just cleared.

        Raises:
            CorruptionError: The WAL is incomplete, and no checkpoint covers the missing part.
        """
        for checkpoint in reversed(list_checkpoints(self._disk, self._directory)):
            if is_replayable_from(checkpoint, log):
                verify_checkpoint(self._disk, checkpoint.path)
                clear_rows(transaction)
                for rows in read_checkpoint(self._disk, checkpoint.path):
                    put_rows(transaction, rows)
                return
        if log.first_sequence_number > 1:
            raise CorruptionError(
                "the write-ahead log",
                f"the records before number {log.first_sequence_number} are missing, and no "
                "checkpoint covers them. Restore a backup. If the index is intact, you can "
                "instead run `rucket repair accept-index`",
            )
        clear_rows(transaction)


def replay_entries(
    index: Index, batches: Iterable[Sequence[LogEntry]], last: int, progress: Progress
) -> int:
    """Applies the records that follow the index's position, and returns the new position."""
    with index.snapshot() as snapshot:
        position, _ = applied_position(snapshot)
        recent = RecentOutcomes(snapshot)
    pending: list[LogEntry] = []

    def apply() -> int:
        with index.transaction() as transaction:
            apply_entries(pending, transaction, recent)
        progress("log records", pending[-1].sequence_number, last)
        return pending[-1].sequence_number

    for entries in batches:
        pending.extend(entries)
        if len(pending) >= _ENTRIES_PER_TRANSACTION:
            position = apply()
            pending.clear()
    return apply() if pending else position
