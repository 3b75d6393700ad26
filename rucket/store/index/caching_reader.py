"""Reading rows that are read again and again without asking the index.

To take a snapshot and to find two rows in it was a third of what a small GET cost: its locks are
shared with other processes, and SQLite's code and pages are never at hand. So a process keeps some
of the rows that it has read, and looks at `RowStamps` whether they are still true.

All rows that a `read` takes from memory were read before it began and haven't changed when they are
taken, so they are the rows of one moment: that when it began. Where one is missing, all is read
again, from a snapshot.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn, TypeVar

from rucket.store.index.row_stamps import group_of
from rucket.store.index.stamping_index import REMEMBERED_TABLES

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.index import IndexReader, Row, Snapshot, Table, WholeRow
    from rucket.store.index.row_stamps import RowStamps

T = TypeVar("T")

SIZE_BYTES_MAX: Final = 16 * 1024 * 1024
_ROW_SIZE_BYTES_MAX: Final = 32 * 1024
_OVERHEAD_BYTES: Final = 400
"""Python's memory for a row beside its bytes."""


class _NotRememberedError(Exception):
    """A row has to be looked for in the index."""


class RememberingReader:
    """The `IndexReader` port, for one thread.

    Args:
        stamps: say which of them have changed; `StampingIndex` writes them.
        size_bytes_max: of the rows that are kept.
    """

    def __init__(
        self, index: IndexReader, stamps: RowStamps, size_bytes_max: int = SIZE_BYTES_MAX
    ) -> None:
        self.snapshot = index.snapshot
        self._stamps = stamps
        self._rows = _RememberedRows(stamps, size_bytes_max)

    def read(self, find: Callable[[Snapshot], T]) -> T:
        """See `IndexReader.read`."""
        try:
            return find(self._rows)
        except _NotRememberedError:
            pass
        newest = self._stamps.newest
        with self.snapshot() as snapshot:
            return find(_RememberedSnapshot(snapshot, self._rows, newest))


class _RememberedRows:
    """The `Snapshot` port over remembered rows: two generations, of which the older one goes as a
    whole when the younger one is full.
    """

    def __init__(self, stamps: RowStamps, size_bytes_max: int) -> None:
        self._words = stamps.words
        self._generation_size_bytes_max = size_bytes_max // 2
        self._size_bytes = 0
        # Of each row: the word of its group, `RowStamps.newest` at that time, value, attachment.
        self._young: dict[tuple[Table, bytes], tuple[int, int, bytes, bytes | None]] = {}
        self._old: dict[tuple[Table, bytes], tuple[int, int, bytes, bytes | None]] = {}

    def get(self, table: Table, key: bytes) -> bytes:
        """See `Snapshot.get`."""
        return self._find(table, key)[2]

    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes]:
        """See `Snapshot.get_with_attachment`."""
        _, _, value, attachment = self._find(table, key)
        if attachment is None:
            raise _NotRememberedError
        return value, attachment

    def _find(self, table: Table, key: bytes) -> tuple[int, int, bytes, bytes | None]:
        name = (table, key)
        row = self._young.get(name)
        if row is None:
            row = self._old.get(name)
            if row is None:
                raise _NotRememberedError
            self.remember(table, key, row)
        if self._words[row[0]] > row[1]:
            raise _NotRememberedError
        return row

    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        """See `Snapshot.scan`."""
        self._refuse(table, start, stop, limit)

    def scan_whole(self, table: Table, start: bytes, limit: int) -> list[WholeRow]:
        """See `Snapshot.scan_whole`."""
        self._refuse(table, start, limit)

    def _refuse(self, *_: object) -> NoReturn:
        raise _NotRememberedError

    def remember(self, table: Table, key: bytes, row: tuple[int, int, bytes, bytes | None]) -> None:
        """Keeps a row for a while, if it isn't a large one."""
        size_bytes = _OVERHEAD_BYTES + len(key) + len(row[2]) + len(row[3] or b"")
        if size_bytes > _ROW_SIZE_BYTES_MAX:
            return
        if self._size_bytes + size_bytes > self._generation_size_bytes_max:
            self._old, self._young = self._young, {}
            self._size_bytes = 0
        self._young[table, key] = row
        self._size_bytes += size_bytes


class _RememberedSnapshot:
    """The `Snapshot` port over one of the index, whose rows are remembered."""

    def __init__(self, snapshot: Snapshot, rows: _RememberedRows, newest: int) -> None:
        self._snapshot = snapshot
        self._rows = rows
        self._newest = newest
        self.scan = snapshot.scan
        self.scan_whole = snapshot.scan_whole

    def get(self, table: Table, key: bytes) -> bytes | None:
        """See `Snapshot.get`."""
        value = self._snapshot.get(table, key)
        if value is not None and table in REMEMBERED_TABLES:
            self._rows.remember(table, key, (group_of(table, key), self._newest, value, None))
        return value

    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        """See `Snapshot.get_with_attachment`."""
        found = self._snapshot.get_with_attachment(table, key)
        if found is not None and table in REMEMBERED_TABLES:
            self._rows.remember(table, key, (group_of(table, key), self._newest, *found))
        return found
