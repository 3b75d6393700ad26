"""Buffers row writes while a batch of commands is applied, so that each row is written once.

Commands in a batch often change the same rows, especially bucket counters. They read earlier writes
from the buffer, and the transaction receives a single write per row. The resulting rows are the
same as without buffering.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, override

from rucket.ports.index import Table, Transaction

if TYPE_CHECKING:
    from rucket.ports.index import FullRow, Row

_TABLES = tuple(Table)  # Iterating over an enum would be the slowest operation here.


class BatchedRows(Transaction):
    """A `Transaction` that buffers writes to another transaction until `flush` is called.

    Attributes:
        watched_writes: The table and key of every write to a table in `watched`, until the caller
            clears the list. The key is empty for the deletion of a range.
        replaced_buckets: The previous value of each bucket row that was written or deleted, until
            the caller clears the mapping. It is filled only if the table is in `watched`.
        replaced_watched: The same for the rows of all tables in `watched`.
        counted: The tables for which `replaced_rows` is filled.
        replaced_rows: The previous value of each row that was written or deleted, until the caller
            clears the mapping.
    """

    def __init__(self, transaction: Transaction, watched: frozenset[Table] = frozenset()) -> None:
        self._transaction = transaction
        self._watched = watched
        self.watched_writes: list[tuple[Table, bytes]] = []
        self.replaced_buckets: dict[bytes, bytes | None] = {}
        self.replaced_watched: dict[tuple[Table, bytes], bytes | None] = {}
        self.counted: frozenset[Table] = frozenset()
        self.replaced_rows: dict[tuple[Table, bytes], bytes | None] = {}
        # None marks a deleted row.
        self._changes: dict[Table, dict[bytes, FullRow | None]] = {table: {} for table in _TABLES}

    @override
    def get(self, table: Table, key: bytes) -> bytes | None:
        changes = self._changes[table]
        if key in changes:
            changed = changes[key]
            return None if changed is None else changed[1]
        return self._transaction.get(table, key)

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        changes = self._changes[table]
        if key in changes:
            changed = changes[key]
            return None if changed is None else changed[1:]
        return self._transaction.get_with_attachment(table, key)

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        """Flushes the table's pending writes, then scans."""
        self._flush(table)
        return self._transaction.scan(table, start, stop, limit)

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        """Flushes the table's pending writes, then scans."""
        self._flush(table)
        return self._transaction.scan_with_attachments(table, start, limit)

    @override
    def put(self, table: Table, key: bytes, value: bytes, attachment: bytes = b"") -> None:
        if table in self._watched:
            self._watch(table, key)
        if table in self.counted:
            self._keep_replaced(table, key)
        self._changes[table][key] = key, value, attachment

    @override
    def delete(self, table: Table, key: bytes) -> None:
        if table in self._watched:
            self._watch(table, key)
        if table in self.counted:
            self._keep_replaced(table, key)
        self._changes[table][key] = None

    @override
    def delete_range(self, table: Table, start: bytes, stop: bytes) -> None:
        """Flushes the table's pending writes, then deletes the range."""
        assert table not in self.counted, "counted rows must be deleted individually"
        self._flush(table)
        self._transaction.delete_range(table, start, stop)
        if table in self._watched:
            self.watched_writes.append((table, b""))

    def flush(self) -> None:
        """Writes all pending changes to the underlying transaction."""
        for table, changes in self._changes.items():
            if changes:
                self._flush(table)

    def _watch(self, table: Table, key: bytes) -> None:
        self.watched_writes.append((table, key))
        if (table, key) not in self.replaced_watched:
            self.replaced_watched[table, key] = self.get(table, key)
        if table == Table.BUCKETS and key not in self.replaced_buckets:
            self.replaced_buckets[key] = self.replaced_watched[table, key]

    def _keep_replaced(self, table: Table, key: bytes) -> None:
        if (table, key) not in self.replaced_rows:
            self.replaced_rows[table, key] = self.get(table, key)

    def _flush(self, table: Table) -> None:
        changes, self._changes[table] = self._changes[table], {}
        keys = sorted(changes)  # Sorted keys tend to share a page.
        for key in keys:
            if changes[key] is None:
                self._transaction.delete(table, key)
        self._transaction.put_all(table, [row for key in keys if (row := changes[key]) is not None])
