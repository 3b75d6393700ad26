"""Reads all tables from one database transaction. Every call blocks."""

from __future__ import annotations

from bisect import bisect_left
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING, Final, override

from rucket.database.scanned_ranges import ScannedRanges, merge_ranges
from rucket.model.errors import CorruptionError, S3Error
from rucket.ports.database import KeyRange, stored_key
from rucket.ports.index import (
    IndexReader,
    KeyGrouping,
    PreloadingSnapshot,
    ReadSnapshot,
    Snapshot,
    Table,
)
from rucket.state.rows import APPLIED

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from rucket.ports.database import DatabaseReader, Head, Mark, RowSource, StoredRow
    from rucket.ports.index import FullRow, Row


READ_AHEAD_COUNT: Final = 128
"""A lookup of a row that a scan has listed fetches up to this many rows of that scan."""

_CACHED_ROWS_MAX: Final = 4096
_POSITION_KEY: Final = stored_key(Table.META, APPLIED)
_REHEARSALS_MAX: Final = 8
_ROWS_PER_REHEARSAL: Final = 8192
_ROWS_PER_RANGE_MIN: Final = 4


class RemoteIndexReader(IndexReader):
    """A thread-safe `IndexReader` and `OffloadingReader` for worker threads.

    Args:
        confirm: Called before a snapshot reveals its log position. See `PositionConfirmer`.
    """

    def __init__(
        self, database: DatabaseReader, confirm: Callable[[Head], None] = lambda _: None
    ) -> None:
        self._database, self._confirm = database, confirm

    @override
    @contextmanager
    def snapshot(self) -> Iterator[RemoteSnapshot]:
        with ExitStack() as transaction:
            try:
                source = transaction.enter_context(self._database.snapshot())
                yield RemoteSnapshot(source, self._confirm)
            except S3Error:
                transaction.close()  # A rejected request must not cost the pool a connection.
                raise

    @override
    def read[T](self, find: Callable[[ReadSnapshot], T]) -> T:
        with self.snapshot() as snapshot:
            return find(snapshot)

    @override
    def get_all(self, table: Table, keys: Sequence[bytes]) -> list[bytes | None]:
        stored = [stored_key(table, key) for key in keys]
        found = self._database.fetch(stored)[1] if stored else {}
        return [found[key][0] if key in found else None for key in stored]

    @override
    def is_remote(self) -> bool:
        return True

    def is_needed(self) -> bool:
        """Returns False, because `SplitIndexReader` already keeps reads off the event loop."""
        return False

    def structure_problems(self, _size_bytes_max: int, /) -> list[str]:
        """Returns no problems, because only the database server can check its pages."""
        return []

    def close(self) -> None:
        """Does nothing, because the connections belong to the process."""


class RemoteSnapshot(PreloadingSnapshot, ReadSnapshot):
    """A snapshot that caches the rows that it has fetched."""

    def __init__(self, source: RowSource, confirm: Callable[[Head], None]) -> None:
        self._source, self._confirm = source, confirm
        self._head: Head | None = None
        self._rows: dict[bytes, StoredRow | None] = {}
        self._scans = ScannedRanges()
        self._rehearsed_count = 0
        self._last_scans: dict[Table, list[Row]] = {}

    @property
    def mark(self) -> Mark | None:
        """The point in the database's history that the snapshot shows, after its first read."""
        return None if self._head is None else self._head.mark

    @property
    def position(self) -> int:
        """The log position of the snapshot, or 0 before its first read."""
        return 0 if self._head is None else self._head.mark.position

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> StoredRow | None:
        stored = stored_key(table, key)
        if stored not in self._rows:
            self._read_ahead(table, key)
        if stored not in self._rows:
            self._limit_cache()
            self._fetch([stored])
        return self._rows[stored]

    @override
    def preload(self, tables: Sequence[Table], keys: Iterable[bytes]) -> None:
        self._limit_cache()
        stored = (stored_key(table, key) for key in keys for table in tables)
        if missing := [key for key in stored if key not in self._rows]:
            with suppress(CorruptionError):  # Only the lookup of the damaged row may fail.
                self._fetch(missing)

    @override
    def rehearse[T](self, items: Sequence[T], read: Callable[[Snapshot, T], object]) -> None:
        self._rehearsed_count = 0
        self._limit_cache()
        with suppress(CorruptionError):  # Only the lookup of the damaged row may fail.
            for _ in range(_REHEARSALS_MAX):
                if not self._rehearse_once(items, read):
                    break
        self._rehearsed_count = self._cached_count()

    def _rehearse_once[T](self, items: Sequence[T], read: Callable[[Snapshot, T], object]) -> bool:
        """Fetches the next rows that the items need. Returns whether more rows may be needed."""
        rehearsal = _Rehearsal(self._rows, self._scans)
        for item in items:
            with suppress(Exception):  # A row that appears absent can cause any error.
                read(rehearsal, item)
            if rehearsal.missing_count >= _ROWS_PER_REHEARSAL:
                break
        if rehearsal.missing_keys:
            self._fetch(list(rehearsal.missing_keys))
        if ranges := merge_ranges(rehearsal.missing_ranges):
            limit = max(_ROWS_PER_RANGE_MIN, _ROWS_PER_REHEARSAL // len(ranges))
            ranges = [each._replace(limit=min(each.limit, limit)) for each in ranges]
            for keys, page in zip(ranges, self._run(self._source.scan, ranges), strict=True):
                self._scans.add(keys, page)
        return 0 < rehearsal.missing_count < _ROWS_PER_REHEARSAL

    @override
    def log_position(self) -> int:
        self._confirm_position()
        return self.position

    def _confirm_position(self) -> None:
        if self._head is None:
            self._head, _ = self._source.fetch(())
        self._confirm(self._head)

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        keys = KeyRange.of(table, start, stop, limit)
        rows, is_known = self._scans.find(keys)
        if not is_known:
            (page,) = self._run(self._source.scan, [keys])
            rows = [(key[1:], value) for key, value, _ in page]
            if len(rows) <= 1:  # A search for the next row is often repeated from a later key.
                self._limit_cache()
                self._scans.add(keys, page)
        self._last_scans[table] = rows
        return list(rows)

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        keys = KeyRange.of(table, start, None, limit)
        (rows,) = self._run(self._source.scan, [keys], with_attachments=True)
        return [(key[1:], value, attachment) for key, value, attachment in rows]

    @override
    def scan_groups(
        self, table: Table, start: bytes, stop: bytes, grouping: KeyGrouping, limit: int
    ) -> list[Row]:
        shifted = KeyGrouping(grouping.delimiter, grouping.offset + 1, grouping.terminator)
        rows = self._run(self._source.scan_groups, KeyRange.of(table, start, stop, limit), shifted)
        return [(key[1:], value) for key, value in rows]

    def _run[**P, T](
        self, read: Callable[P, tuple[Head, T]], *arguments: P.args, **named: P.kwargs
    ) -> T:
        head, found = read(*arguments, **named)
        self._head = head
        return found

    def _read_ahead(self, table: Table, key: bytes) -> None:
        listed = self._last_scans.get(table, [])
        first = bisect_left(listed, (key, b""))
        if first < len(listed) and listed[first][0] == key:
            self.preload([table], (each for each, _ in listed[first : first + READ_AHEAD_COUNT]))

    def _fetch(self, keys: Sequence[bytes]) -> None:
        found = self._run(self._source.fetch, keys)
        if _POSITION_KEY in keys:
            self._confirm_position()
        self._rows.update((key, found.get(key)) for key in keys)

    def _cached_count(self) -> int:
        return len(self._rows) + self._scans.row_count

    def _limit_cache(self) -> None:
        """Empties a full cache. The rows of the last rehearsal do not count toward the limit."""
        if self._cached_count() >= self._rehearsed_count + _CACHED_ROWS_MAX:
            self._rows, self._scans, self._rehearsed_count = {}, ScannedRanges(), 0


class _Rehearsal(Snapshot):
    """Finds out which rows a function reads, without waiting for the database.

    Shows the cached rows, treats all other rows as absent, and records which rows those were.
    The results are therefore wrong, and must be discarded.
    """

    def __init__(self, rows: Mapping[bytes, StoredRow | None], scans: ScannedRanges) -> None:
        self._rows, self._scans = rows, scans
        self.missing_keys: dict[bytes, None] = {}
        self.missing_ranges: list[KeyRange] = []

    @property
    def missing_count(self) -> int:
        """The number of keys and ranges that have been recorded."""
        return len(self.missing_keys) + len(self.missing_ranges)

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> StoredRow | None:
        stored = stored_key(table, key)
        if stored not in self._rows:
            self.missing_keys[stored] = None
        return self._rows.get(stored)

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        keys = KeyRange.of(table, start, stop, limit)
        rows, is_known = self._scans.find(keys)
        if not (is_known or rows):  # A range that was too long to fetch ahead is not tried again.
            self.missing_ranges.append(keys)
        return rows if is_known else []

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        return []
