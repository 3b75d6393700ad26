"""A node's copy of the small tables, which always reflects one position of the log."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.database.batches import decode_changes
from rucket.model.errors import StorageFullError
from rucket.ports.database import STORED_KEY_SIZE_BYTES_MAX, KeyRange, Mark
from rucket.ports.index import SMALL_TABLES, Table
from rucket.state.rows import Codec, put_applied_position

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.database.batches import Changes
    from rucket.ports.database import Batch, RowSource
    from rucket.ports.index import Index, Snapshot
    from rucket.store.reserve import Reserve

ROWS_PER_SCAN: Final = 2000

_MARK_ROW: Final = (Table.OUTCOMES, b"database")
"""Readers get this table from the database, so they never see the row."""

_MARK: Final = Codec(Mark)
_AFTER_ALL_KEYS: Final = b"\xff" * STORED_KEY_SIZE_BYTES_MAX


def local_mark(snapshot: Snapshot) -> Mark | None:
    """Returns the point in the database's history that a local index reflects, if any."""
    value = snapshot.get(*_MARK_ROW)
    return None if value is None else _MARK.decode(value)


def read_small_tables(snapshot: RowSource) -> Changes:
    """Returns all rows of the small tables. This call blocks."""
    rows: Changes = {}
    ranges = [KeyRange.of(table, b"", None, ROWS_PER_SCAN) for table in sorted(SMALL_TABLES)]
    while ranges:
        _, pages = snapshot.scan(ranges, with_attachments=True)
        rows.update((row[0], row[1:]) for page in pages for row in page)
        ranges = [
            keys._replace(start=page[-1][0] + b"\0")
            for keys, page in zip(ranges, pages, strict=True)
            if len(page) == keys.limit
        ]
    return rows


class LocalCopy:
    """Writes the local index.

    Args:
        bound: The mark in the directory's binding. A copy of other tables counts as empty.
        before_commit: Checks the rows of each transaction.

    Attributes:
        mark: The point that the copy reflects, or `bound` while the copy is empty.
    """

    def __init__(
        self,
        index: Index,
        bound: Mark,
        before_commit: Callable[[Snapshot], None],
        reserve: Reserve | None,
    ) -> None:
        self._index, self._before_commit, self._reserve = index, before_commit, reserve
        stored = index.read(local_mark)
        self.mark = stored if stored and stored.cluster_id == bound.cluster_id else bound
        self.is_empty = self.mark is not stored

    def advance(self, term: Mark, batches: Sequence[Batch]) -> None:
        """Applies the batches that continue the copy, and adopts the term of `term`.

        The history of `term` must include both the batches and the current mark.

        Raises:
            StorageFullError: The copy is unchanged.
        """
        position = self.mark.position
        changes: Changes = {}
        for batch in batches:
            if batch.first == position + 1:
                changes |= decode_changes(batch)
                position = batch.last
        if (mark := term._replace(position=position)) != self.mark:
            self._write(mark, changes, is_complete=False)

    def replace(self, mark: Mark, rows: Changes) -> None:
        """Replaces the whole copy. Raises like `advance`."""
        self._write(mark, rows, is_complete=True)
        self.is_empty = False

    def _write(self, mark: Mark, changes: Changes, *, is_complete: bool) -> None:
        try:
            self._commit(mark, changes, is_complete=is_complete)
        except StorageFullError:
            if self._reserve is None or not self._reserve.release():
                raise
            self._commit(mark, changes, is_complete=is_complete)
        self.mark = mark

    def _commit(self, mark: Mark, changes: Changes, *, is_complete: bool) -> None:
        with self._index.transaction() as transaction:
            if is_complete:
                for table in sorted(SMALL_TABLES):
                    transaction.delete_range(table, b"", _AFTER_ALL_KEYS)
                put_applied_position(transaction, 0, 0)  # A new database lacks this row.
            for key, row in changes.items():
                if row is None:
                    transaction.delete(Table(key[0]), key[1:])
                else:
                    transaction.put(Table(key[0]), key[1:], *row)
            transaction.put(*_MARK_ROW, _MARK.encode(mark))
            self._before_commit(transaction)
