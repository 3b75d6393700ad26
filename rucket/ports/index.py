"""The port for the metadata index: ordered tables with snapshot reads and a single writer.

A row has a key, a value and an optional attachment. Scans skip attachments, so rarely needed data,
such as an object's inline bytes or blob list, adds no cost to listings. Keys are ordered bytewise.

Large tables grow with the objects and may be stored on another machine. Code on an event loop reads
them only through the asynchronous methods of `IndexReader`.
"""

from __future__ import annotations

import enum
from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence
    from contextlib import AbstractContextManager


@enum.unique
class Table(enum.IntEnum):
    """The index tables.

    The numbers are stored on disk and must never be reused. `rucket.state.rows` describes the keys.
    """

    META = 1
    BUCKETS = 2
    BUCKETS_BY_OWNER = 3
    BUCKET_STATISTICS = 4
    OBJECTS = 5
    UPLOADS = 6
    PARTS = 7
    COMPLETED_UPLOADS = 8
    BLOB_REFERENCES = 9
    GARBAGE = 10
    USERS = 11
    USER_ATTRIBUTES = 12
    ACCESS_KEYS = 13
    OUTCOMES = 14
    OBJECT_VERSIONS = 15
    NULL_VERSIONS = 16
    LEFTOVERS = 17
    REGION_NODES = 18
    STREAMS = 19
    TOMBSTONES = 20
    CONFLICTS = 21
    REGISTERS = 22
    ENTITIES = 23
    IAM_LINKS = 24
    VERSION_ALIASES = 25
    SET_ASIDE_EVENTS = 27


Row = tuple[bytes, bytes]
"""A key and its value."""

FullRow = tuple[bytes, bytes, bytes]
"""A key, its value and its attachment (empty if it has none)."""

SMALL_TABLES: Final = frozenset(
    {
        Table.META,
        Table.BUCKETS,
        Table.BUCKETS_BY_OWNER,
        Table.BUCKET_STATISTICS,
        Table.USERS,
        Table.USER_ATTRIBUTES,
        Table.ACCESS_KEYS,
        Table.REGION_NODES,
        Table.STREAMS,
        Table.REGISTERS,
        Table.ENTITIES,
        Table.IAM_LINKS,
    }
)
"""The tables that every node stores, and that may be read on the event loop."""

LARGE_TABLES: Final = frozenset(Table) - SMALL_TABLES
"""The tables that grow with the number of objects or writes."""


@dataclass(frozen=True, slots=True)
class KeyGrouping:
    """Defines how keys are grouped by a common prefix.

    The prefix ends with the first occurrence of the delimiter at or after byte `offset`. A
    key without the delimiter forms its own group.

    Attributes:
        terminator: If not empty, only a delimiter before its first occurrence at or after `offset`
            counts. The bytes that follow an object key are then never mistaken for a delimiter.
    """

    delimiter: bytes
    offset: int
    terminator: bytes = b""

    def group(self, key: bytes) -> bytes | None:
        """Returns the prefix of the group that `key` belongs to, or None if the key has no
        delimiter.
        """
        found = key.find(self.delimiter, self.offset)
        end = found + len(self.delimiter)
        if found < 0 or (self.terminator and 0 <= key.find(self.terminator, self.offset) < end):
            return None
        return key[:end]


@dataclass(frozen=True, slots=True)
class IndexDiskUsage:
    """How an index uses its disk.

    Attributes:
        rows_bytes: The size of the pages that contain rows.
        wal_path: The file that grows with every write while a snapshot is open.
    """

    rows_bytes: int
    wal_path: str


class Snapshot(Protocol):
    """A point-in-time view of the index.

    Every read raises CorruptionError if a row fails its checksum.
    """

    def get(self, table: Table, key: bytes) -> bytes | None:
        """Returns the value at `key`, or None."""
        row = self.get_with_attachment(table, key)
        return None if row is None else row[0]

    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        """Returns the value at `key` and its attachment, which may be empty."""
        ...

    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        """Returns the first `limit` rows with start <= key < stop.

        A `stop` of None is unbounded.
        """
        ...

    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        """Returns the first `limit` rows with start <= key, including their attachments."""
        ...


class ReadSnapshot(Snapshot, Protocol):
    """A read-only snapshot."""

    def scan_groups(
        self, table: Table, start: bytes, stop: bytes, grouping: KeyGrouping, limit: int
    ) -> list[Row]:
        """Like `scan`, but returns only the first row of each group.

        The cost depends on the number of groups, not on the number of rows.
        """
        ...


class PreloadingSnapshot(ABC):
    """A snapshot that reads many rows faster together than one at a time."""

    @abstractmethod
    def preload(self, tables: Sequence[Table], keys: Iterable[bytes]) -> None:
        """Fetches the rows that have the given keys in any of the tables."""

    @abstractmethod
    def rehearse[T](self, items: Sequence[T], read: Callable[[Snapshot, T], object]) -> None:
        """Fetches the rows that `read` needs for all items. See `read_ahead`."""

    def log_position(self) -> int | None:
        """Returns the sequence number of the last applied entry, if it needs no row."""
        return None


def preload(snapshot: Snapshot, tables: Sequence[Table], keys: Iterable[bytes]) -> None:
    """Announces lookups, so that a remote index can fetch their rows in one round trip."""
    if isinstance(snapshot, PreloadingSnapshot):
        snapshot.preload(tables, keys)


def read_ahead[T](
    snapshot: Snapshot,
    items: Sequence[T],
    read: Callable[[Snapshot, T], object],
    count: int = 500,
) -> Iterable[T]:
    """Iterates over items, after a remote index has fetched the rows of `count` items together.

    `read` must repeat the lookups of the loop's body, and must have no side effects. Only a remote
    index calls it, several times and with incomplete rows. Its results and errors are ignored, so
    it affects the number of round trips but never the outcome of the loop.
    """
    if not isinstance(snapshot, PreloadingSnapshot):
        return items

    def rehearsed() -> Iterable[T]:
        for start in range(0, len(items), count):
            snapshot.rehearse(items[start : start + count], read)
            yield from items[start : start + count]

    return rehearsed()


def scan_table(
    snapshot: Snapshot, table: Table, start: bytes, stop: bytes | None, limit: int
) -> list[Row]:
    """Calls `Snapshot.scan`. Pass this function to `IndexReader.query`."""
    return snapshot.scan(table, start, stop, limit)


class Transaction(Snapshot, Protocol):
    """A writable snapshot that sees its own uncommitted changes."""

    def put(self, table: Table, key: bytes, value: bytes, attachment: bytes = b"") -> None:
        """Inserts or replaces the row at `key`."""
        ...

    def put_all(self, table: Table, rows: Sequence[FullRow]) -> None:
        """Inserts or replaces several rows, which must have distinct keys."""
        for row in rows:
            self.put(table, *row)

    def delete(self, table: Table, key: bytes) -> None:
        """Deletes the row at `key` if it exists."""
        ...

    def delete_range(self, table: Table, start: bytes, stop: bytes) -> None:
        """Removes the rows with start <= key < stop."""
        ...


class ColdPageError(Exception):
    """A lookup needs a page that is not in memory. Repeat the lookup in a worker thread.

    Attributes:
        lookup: Reads the row again. Only a `RecordingReader` sets it.
    """

    lookup: Callable[[Snapshot], object] | None = None


class IndexReader(Protocol):
    """Read access to the index from any process of the node."""

    def read[T](self, find: Callable[[Snapshot], T]) -> T:
        """Runs `find` on a snapshot that is no older than this call, and returns the result.

        Use this for a few lookups by key, which may be served from a cache. `find` may be called
        twice and must have no side effects.
        """
        with self.snapshot() as snapshot:
            return find(snapshot)

    def read_row(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        """Returns the current value and attachment of one row, which needs no transaction."""
        with self.snapshot() as snapshot:
            return snapshot.get_with_attachment(table, key)

    def get_all(self, table: Table, keys: Sequence[bytes]) -> list[bytes | None]:
        """Returns values from one snapshot. A remote index needs no transaction for this."""
        with self.snapshot() as snapshot:
            return [snapshot.get(table, key) for key in keys]

    async def look_up[*Ts, T](self, find: Callable[[Snapshot, *Ts], T], *arguments: *Ts) -> T:
        """Like `read`, for a few lookups or short scans that include large tables.

        `find` may be interrupted at any read and called again, possibly in a worker thread, so it
        must have no side effects. The call does not yield unless `find` reads a large table.
        """
        return self.read(lambda snapshot: find(snapshot, *arguments))

    async def resolve[**P, T](
        self, work: Callable[P, T], *arguments: P.args, **keywords: P.kwargs
    ) -> T:
        """Like `look_up`, for a function that opens its own snapshots of this reader."""
        return work(*arguments, **keywords)

    async def query[*Ts, T](self, find: Callable[[ReadSnapshot, *Ts], T], *arguments: *Ts) -> T:
        """Runs `find` exactly once on a new snapshot of all tables, possibly in a worker thread."""
        with self.snapshot() as snapshot:
            return find(snapshot, *arguments)

    async def offload[**P, T](
        self, work: Callable[P, T], *arguments: P.args, **keywords: P.kwargs
    ) -> T:
        """Like `query`, for a function that opens its own snapshots of this reader.

        The function may run in a worker thread, so it must not use the event loop or modify objects
        that other tasks use.
        """
        return work(*arguments, **keywords)

    def without_waiting(self) -> IndexReader | None:
        """Returns a reader that raises `ColdPageError` instead of waiting for the disk.

        It is meant for a few lookups on the same thread. Returns None if there is no such reader.
        """
        return None

    def has_current_lookups(self) -> bool:
        """Whether a lookup in a large table sees every committed write without a read barrier.

        After such a lookup succeeds, the small tables have reached its authorization epoch.
        """
        return False

    def is_remote(self) -> bool:
        """Whether each read of a large table costs a round trip, which favors large batches."""
        return False

    def disk_usage(self) -> IndexDiskUsage | None:
        """Returns the disk usage, or None if this reader has no access to the index files."""
        return None

    def snapshot(self) -> AbstractContextManager[ReadSnapshot]:
        """Opens a snapshot for the duration of the context.

        Never hold a snapshot across an await, because it prevents old pages from being reclaimed.
        """
        ...


type ReadSet = tuple[tuple[int, int], ...]
"""Identifies the versions of the rows that a `RecordingReader` has read."""


class UntrackedReadError(Exception):
    """A `RecordingReader` cannot detect changes to the requested rows, as in a scan."""


class RecordingReader(IndexReader, Protocol):
    """Reads single rows on the event loop, and can later report whether any of them has changed.

    Each row is read on its own. The rows form a consistent snapshot only if `is_unchanged` holds
    after the last read. Every read raises `UntrackedReadError` if it cannot be recorded. If the
    index has `without_waiting`, a read can also raise `ColdPageError`.

    Attributes:
        has_loaded_rows: Whether a row since `begin` was not in this process's memory.
    """

    has_loaded_rows: bool

    def begin(self) -> None:
        """Starts a new recording. Do not yield to the event loop before calling `read_set`."""
        ...

    def preload(self, table: Table, keys: Sequence[bytes]) -> None:
        """Loads rows that are about to be read, in one transaction. No result depends on this call.

        Cached rows and rows on cold pages are skipped. The next call discards the unread rows.
        """
        ...

    def read_set(self) -> ReadSet:
        """Returns the rows that were read since `begin`, including rows that do not exist."""
        ...

    def is_unchanged(self, read_set: ReadSet) -> bool:
        """Whether no transaction has changed the rows, or is about to. False may be spurious."""
        ...


class OffloadingReader(Protocol):
    """Read access from a worker thread, so that disk waits do not block the event loop."""

    def is_needed(self) -> bool:
        """Whether an index read may have to wait for the disk. Called on the event loop."""
        ...

    def read[T](self, find: Callable[[ReadSnapshot], T]) -> T:
        """Runs `find` on a new snapshot and returns the result. Blocks, and is thread-safe."""
        ...


class Index(IndexReader, Protocol):
    """Read and write access to the index, available only in the writer process."""

    def transaction(self) -> AbstractContextManager[Transaction]:
        """Opens a transaction that commits when the context exits and rolls back on an exception.

        Committed rows are visible to every later snapshot in every process. They always survive a
        process crash, but are safe from a power failure only after `sync`.
        """
        ...

    def sync(self) -> None:
        """Makes all previously committed transactions durable."""
        ...

    def close(self) -> None:
        """Closes the index files."""
        ...
