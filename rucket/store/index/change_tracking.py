"""An index wrapper that marks changed rows, so that other processes can validate their caches."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.ports.index import FullRow, Index, Transaction
    from rucket.store.index.row_versions import RowVersions

CACHED_TABLES: Final = frozenset(
    {
        Table.META,
        Table.BUCKETS,
        Table.OBJECTS,
        Table.OBJECT_VERSIONS,
        Table.USERS,
        Table.ACCESS_KEYS,
        Table.USER_ATTRIBUTES,
        Table.STREAMS,
    }
)


class ChangeTrackingIndex:
    """Implements the `Index` port for the writing process.

    Args:
        index: The underlying index. All existing rows are marked as changed on construction.
    """

    def __init__(self, index: Index, row_versions: RowVersions) -> None:
        self._index = index
        self._row_versions = row_versions
        self.snapshot = index.snapshot
        self.read, self.read_row = index.read, index.read_row
        self.look_up, self.resolve = index.look_up, index.resolve
        self.query, self.offload = index.query, index.offload
        self.has_current_lookups = index.has_current_lookups
        self.get_all, self.is_remote = index.get_all, index.is_remote
        self.disk_usage = index.disk_usage
        self.without_waiting = index.without_waiting
        self.sync = index.sync
        self.close = index.close
        row_versions.begin()
        row_versions.mark_all_changed()
        row_versions.end()

    @contextmanager
    def transaction(self) -> Iterator[_ChangeTrackingTransaction]:
        """See `Index.transaction`."""
        self._row_versions.begin()
        with self._index.transaction() as transaction:
            yield _ChangeTrackingTransaction(transaction, self._row_versions)
        self._row_versions.end()


class _ChangeTrackingTransaction:
    """A `Transaction` that marks the rows that it changes."""

    def __init__(self, transaction: Transaction, row_versions: RowVersions) -> None:
        self._transaction = transaction
        self._row_versions = row_versions
        self.get = transaction.get
        self.get_with_attachment = transaction.get_with_attachment
        self.scan = transaction.scan
        self.scan_with_attachments = transaction.scan_with_attachments

    def put(self, table: Table, key: bytes, value: bytes, attachment: bytes = b"") -> None:
        """See `Transaction.put`."""
        if table in CACHED_TABLES:
            self._row_versions.mark_changed(table, key)
        self._transaction.put(table, key, value, attachment)

    def put_all(self, table: Table, rows: Sequence[FullRow]) -> None:
        """See `Transaction.put_all`."""
        if table in CACHED_TABLES:
            for key, _, _ in rows:
                self._row_versions.mark_changed(table, key)
        self._transaction.put_all(table, rows)

    def delete(self, table: Table, key: bytes) -> None:
        """See `Transaction.delete`."""
        if table in CACHED_TABLES:
            self._row_versions.mark_changed(table, key)
        self._transaction.delete(table, key)

    def delete_range(self, table: Table, start: bytes, stop: bytes) -> None:
        """See `Transaction.delete_range`."""
        if table in CACHED_TABLES:
            self._row_versions.mark_all_changed()
        self._transaction.delete_range(table, start, stop)
