"""Offloads index reads to threads while the index is not in the page cache.

A gateway normally reads the index on its event loop, because a lookup takes only microseconds
unless a page must come from disk. After startup, and whenever a lookup needs the disk, the index
counts as cold for a few seconds. Scans then run in worker threads. The rows of a single object are
first tried with `IndexReader.without_waiting`, so only a request that lacks a page uses a thread.
If the system has no such reader, all rows are prefetched in threads while the index is cold.

At most one lookup therefore stalls the loop each time the index is evicted from memory. Other disk
reads on the loop, such as blob reads, do not trigger offloading.
"""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, override

from rucket.ports.index import ColdPageError, IndexReader

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from contextlib import AbstractContextManager
    from types import TracebackType

    from rucket.ports.clock import Clock
    from rucket.ports.index import ReadSnapshot, Snapshot, Table
    from rucket.store.index.sqlite_index import SqliteIndexReader


COLD_PERIOD_S = 5.0
"""The index counts as cached after this many seconds without a disk read."""


class OffloadingIndexReader:
    """Implements the `OffloadingReader` port.

    Args:
        open_reader: Opens a connection for an additional thread.
        disk_read_count: Returns the disk read counter of the calling thread.
    """

    def __init__(
        self,
        open_reader: Callable[[], SqliteIndexReader],
        clock: Clock,
        disk_read_count: Callable[[], int],
    ) -> None:
        self._open_reader = open_reader
        self._clock = clock
        self.disk_read_count = disk_read_count
        self._thread_local = threading.local()
        self._cold_until_s = clock.monotonic_s() + COLD_PERIOD_S

    def is_needed(self) -> bool:
        """See `OffloadingReader.is_needed`."""
        return self._clock.monotonic_s() < self._cold_until_s

    def watch(self, index: IndexReader) -> IndexReader:
        """Wraps an index reader for the event loop, so that its disk reads are detected."""
        return _WatchedReader(index, self)

    def read[T](self, find: Callable[[ReadSnapshot], T]) -> T:
        """See `OffloadingReader.read`."""
        reader: SqliteIndexReader | None = getattr(self._thread_local, "reader", None)
        if reader is None:
            reader = self._thread_local.reader = self._open_reader()
        count = self.disk_read_count()
        with reader.snapshot() as snapshot:
            found = find(snapshot)
        self.check_for_disk_reads(count)
        return found

    def check_for_disk_reads(self, count: int) -> None:
        """Enables offloading if the thread's disk read counter has advanced past `count`."""
        if self.disk_read_count() != count:
            self.note_cold_page()

    def note_cold_page(self) -> None:
        """Enables offloading."""
        self._cold_until_s = self._clock.monotonic_s() + COLD_PERIOD_S


class _WatchedReader(IndexReader):
    """A single-threaded `IndexReader` that detects disk reads.

    Every request takes a snapshot, so this object also serves as the snapshot context manager to
    avoid an allocation.
    """

    def __init__(self, index: IndexReader, offloading: OffloadingIndexReader) -> None:
        self._index = index
        self._offloading = offloading
        self._count = 0
        self._opened = index.snapshot()
        resident = index.without_waiting()
        self._resident = None if resident is None else _WatchedResidentReader(resident, offloading)

    @override
    def without_waiting(self) -> IndexReader | None:
        return self._resident

    @override
    def snapshot(self) -> _WatchedReader:
        return self

    @override
    def read_row(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        count = self._offloading.disk_read_count()
        row = self._index.read_row(table, key)
        self._offloading.check_for_disk_reads(count)
        return row

    def __enter__(self) -> ReadSnapshot:
        self._count = self._offloading.disk_read_count()
        self._opened = self._index.snapshot()
        return self._opened.__enter__()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._opened.__exit__(kind, error, traceback)
        self._offloading.check_for_disk_reads(self._count)


class _WatchedResidentReader(IndexReader):
    """Enables offloading when a lookup meets a cold page, so that its repetition uses a thread."""

    def __init__(self, index: IndexReader, offloading: OffloadingIndexReader) -> None:
        self._index = index
        self._offloading = offloading

    @override
    def snapshot(self) -> AbstractContextManager[ReadSnapshot]:
        return self._index.snapshot()

    @override
    def read[T](self, find: Callable[[Snapshot], T]) -> T:
        return self._watch(lambda: self._index.read(find))

    @override
    def read_row(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        return self._watch(self._index.read_row, table, key)

    @override
    def get_all(self, table: Table, keys: Sequence[bytes]) -> list[bytes | None]:
        return self._watch(self._index.get_all, table, keys)

    def _watch[T](self, look_up: Callable[..., T], *arguments: object) -> T:
        try:
            return look_up(*arguments)
        except ColdPageError:
            self._offloading.note_cold_page()
            raise
