"""A per-process cache of frequently read index rows.

Without this cache, taking a snapshot and looking up two rows accounted for a third of the cost of a
small GET. SQLite is slow here because its locks are shared between processes, and because its code
and pages are rarely in the CPU cache. Each process therefore caches rows and validates them against
`RowVersions`.

Every cached row that a `read` uses was loaded before the `read` began and is still unchanged. The
rows therefore form a consistent snapshot as of the start of the `read`. After any cache miss, the
whole `read` is repeated on a real snapshot.

The absence of a row is cached only for `_TABLES_WITH_CACHED_ABSENCE`, whose keys clients cannot
invent. In other tables, requests for unknown keys could evict the useful rows.
"""

from __future__ import annotations

from contextlib import suppress
from operator import methodcaller
from typing import TYPE_CHECKING, Final, NoReturn, override

from rucket.model.algorithms.cache_scale import CACHE_SCALE
from rucket.ports.index import (
    ColdPageError,
    IndexReader,
    RecordingReader,
    Table,
    UntrackedReadError,
)
from rucket.store.index.change_tracking import CACHED_TABLES
from rucket.store.index.row_versions import group_of

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from contextlib import AbstractContextManager

    from rucket.ports.index import FullRow, IndexDiskUsage, ReadSet, ReadSnapshot, Row, Snapshot
    from rucket.store.index.row_versions import RowVersions


SIZE_BYTES_MAX: Final = 16 * 1024 * 1024
_ROW_SIZE_BYTES_MAX: Final = 2 * 1024 * 1024
"""Enough for an object of 10,000 parts, whose ranges are often read one after another."""

_OVERHEAD_BYTES: Final = 400
"""Python's memory overhead per cached row."""

_TABLES_WITH_CACHED_ABSENCE: Final = frozenset({Table.META, Table.STREAMS})

type _Entry = tuple[int, int, bytes | None, bytes | None]
"""A cached row, as a tuple of four fields. The first is the position of the shared counter that
tracks changes to the row. The second is the newest transaction number at load time. The third is
the value, or None if the row does not exist. The fourth is the attachment, or None if it was not
loaded.
"""


class _CacheMissError(Exception):
    """A cache miss. The row must be read from the index."""


class CachingIndexReader(IndexReader):
    """A caching `IndexReader` for a single thread.

    Args:
        row_versions: Indicates which rows have changed. Written by `ChangeTrackingIndex`.
        size_bytes_max: Maximum total size of the cached rows.
    """

    def __init__(
        self, index: IndexReader, row_versions: RowVersions, size_bytes_max: int = SIZE_BYTES_MAX
    ) -> None:
        self._index = index
        self._row_versions = row_versions
        self._rows = _CachedRows(row_versions, size_bytes_max)
        self._resident: CachingIndexReader | None = None

    @override
    def without_waiting(self) -> IndexReader | None:
        """The returned reader shares this cache."""
        if self._resident is None and (index := self._index.without_waiting()) is not None:
            self._resident = CachingIndexReader(index, self._row_versions)
            self._resident._rows = self._rows  # noqa: SLF001
        return self._resident

    @override
    def snapshot(self) -> AbstractContextManager[ReadSnapshot]:
        return self._index.snapshot()

    @override
    def disk_usage(self) -> IndexDiskUsage | None:
        return self._index.disk_usage()

    @override
    def read[T](self, find: Callable[[Snapshot], T]) -> T:
        """See `IndexReader.read`."""
        try:
            return find(self._rows)
        except _CacheMissError:
            pass
        newest = self._row_versions.newest
        with self._index.snapshot() as snapshot:
            return find(_CachingSnapshot(snapshot, self._rows, newest))

    def recording_reader(self) -> RecordingReader:
        """Returns a reader that shares this cache and records the rows that it reads."""
        index = self._index.without_waiting() or self._index
        return _RecordingReader(index, self._rows, self._row_versions)


class _CachedRows:
    """A `Snapshot` over the cached rows.

    The cache has two generations. The old generation is dropped when the young generation is full.
    """

    def __init__(self, row_versions: RowVersions, size_bytes_max: int) -> None:
        self._words = row_versions.words
        self._generation_size_bytes_max = CACHE_SCALE.of(size_bytes_max) // 2
        self._size_bytes = 0
        self._young: dict[tuple[Table, bytes], _Entry] = {}
        self._old: dict[tuple[Table, bytes], _Entry] = {}

    def get(self, table: Table, key: bytes) -> bytes | None:
        """See `Snapshot.get`."""
        row = self._young.get((table, key))  # Every request gets here several times.
        if row is None or self._words[row[0]] > row[1]:
            row = self.find(table, key)
            if row is None:
                raise _CacheMissError
        return row[2]

    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes]:
        """See `Snapshot.get_with_attachment`."""
        row = self.find(table, key)
        if row is None or row[2] is None or row[3] is None:
            raise _CacheMissError
        return row[2], row[3]

    def find(self, table: Table, key: bytes) -> _Entry | None:
        """Returns a cached row if it is unchanged."""
        name = (table, key)
        row = self._young.get(name)
        if row is None:
            row = self._old.get(name)
            if row is None:
                return None
            self.add(table, key, row)
        return None if self._words[row[0]] > row[1] else row

    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        """See `Snapshot.scan`."""
        self._raise_miss(table, start, stop, limit)

    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        """See `Snapshot.scan_with_attachments`."""
        self._raise_miss(table, start, limit)

    def _raise_miss(self, *_: object) -> NoReturn:
        raise _CacheMissError

    def add(self, table: Table, key: bytes, row: _Entry) -> None:
        """Caches a row unless it is too large."""
        size_bytes = _OVERHEAD_BYTES + len(key) + len(row[2] or b"") + len(row[3] or b"")
        if size_bytes > _ROW_SIZE_BYTES_MAX or size_bytes > self._generation_size_bytes_max:
            return
        if self._size_bytes + size_bytes > self._generation_size_bytes_max:
            self._old, self._young = self._young, {}
            self._size_bytes = 0
        self._young[table, key] = row
        self._size_bytes += size_bytes


class _CachingSnapshot:
    """A `Snapshot` that reads from the index and fills the cache."""

    def __init__(self, snapshot: Snapshot, rows: _CachedRows, newest: int) -> None:
        self._snapshot = snapshot
        self._rows = rows
        self._newest = newest
        self.scan = snapshot.scan
        self.scan_with_attachments = snapshot.scan_with_attachments

    def get(self, table: Table, key: bytes) -> bytes | None:
        """See `Snapshot.get`."""
        value = self._snapshot.get(table, key)
        if table in CACHED_TABLES and (value is not None or table in _TABLES_WITH_CACHED_ABSENCE):
            self._rows.add(table, key, (group_of(table, key), self._newest, value, None))
        return value

    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        """See `Snapshot.get_with_attachment`."""
        found = self._snapshot.get_with_attachment(table, key)
        if found is not None and table in CACHED_TABLES:
            self._rows.add(table, key, (group_of(table, key), self._newest, *found))
        return found


class _RecordingReader(RecordingReader):
    """Implements the `RecordingReader` port. This object is also the snapshot of every read."""

    def __init__(self, index: IndexReader, rows: _CachedRows, row_versions: RowVersions) -> None:
        self._index = index
        self._rows = rows
        self._row_versions = row_versions
        self._words = row_versions.words
        self._read: list[tuple[int, int]] = []
        self._preloaded: dict[tuple[Table, bytes], _Entry] = {}
        self.has_loaded_rows = False

    @override
    def begin(self) -> None:
        self._read = []
        self.has_loaded_rows = False

    @override
    def preload(self, table: Table, keys: Sequence[bytes]) -> None:
        """The rows stay outside the cache until they are read, so `has_loaded_rows` is correct."""
        self._preloaded = {}
        keys = [key for key in keys if self._rows.find(table, key) is None]
        if len(keys) <= 1:
            return
        newest = self._row_versions.newest
        with self._index.snapshot() as snapshot:
            for key in keys:
                with suppress(ColdPageError):
                    if (found := snapshot.get_with_attachment(table, key)) is not None:
                        self._preloaded[table, key] = group_of(table, key), newest, *found

    @override
    def read_set(self) -> ReadSet:
        return tuple(self._read)

    @override
    def is_unchanged(self, read_set: ReadSet) -> bool:
        words = self._words
        for group, newest in read_set:  # noqa: SIM110 - `all` is slower, and every read gets here
            if words[group] > newest:
                return False
        return True

    @override
    def read[T](self, find: Callable[[Snapshot], T]) -> T:
        return find(self)

    @override
    def snapshot(self) -> NoReturn:
        raise UntrackedReadError

    def get(self, table: Table, key: bytes) -> bytes | None:
        """See `Snapshot.get`."""
        row = self._rows.find(table, key) or self._load(table, key, with_attachment=False)
        self._read.append(row[:2])
        return row[2]

    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        """See `Snapshot.get_with_attachment`."""
        row = self._rows.find(table, key)
        if row is None or row[3] is None:
            row = self._load(table, key, with_attachment=True)
        self._read.append(row[:2])
        return None if row[2] is None or row[3] is None else (row[2], row[3])

    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> NoReturn:
        """Always fails, because a later insertion into the range would not be detected."""
        raise UntrackedReadError(table, start, stop, limit)

    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> NoReturn:
        """Always fails, like `scan`."""
        raise UntrackedReadError(table, start, limit)

    def _load(self, table: Table, key: bytes, *, with_attachment: bool) -> _Entry:
        if table not in CACHED_TABLES:
            raise UntrackedReadError(table)
        row = self._preloaded.pop((table, key), None) if self._preloaded else None
        if row is not None and self._words[row[0]] <= row[1]:
            self._rows.add(table, key, row)
            self.has_loaded_rows = True
            return row
        newest = self._row_versions.newest
        value: bytes | None
        try:
            if with_attachment:
                value, attachment = self._index.read_row(table, key) or (None, None)
            else:
                value, attachment = self._index.get_all(table, (key,))[0], None
        except ColdPageError as error:
            method = "get_with_attachment" if with_attachment else "get"
            error.lookup = methodcaller(method, table, key)
            raise
        row = group_of(table, key), newest, value, attachment
        if value is not None or table in _TABLES_WITH_CACHED_ABSENCE:
            self._rows.add(table, key, row)
            self.has_loaded_rows = True
        return row
