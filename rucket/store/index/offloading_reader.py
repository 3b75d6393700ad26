"""Reading an index that isn't in memory without holding up a gateway.

All requests of a gateway look at the index on one thread: a look takes microseconds, unless a page
has to come from the disk. So as long as pages do, others fetch them first::

    start, or a look on the loop had to read from the disk ──> rows are looked at in threads
    no look had to for a few seconds ──────────────────────> on the loop

At most one look holds the loop up each time the index has left the memory. Other reads of the loop
from disks, as of blobs that weren't in memory, don't count.
"""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, TypeVar

from typing_extensions import override

from rucket.ports.index import IndexReader

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import TracebackType

    from rucket.ports.clock import Clock
    from rucket.ports.index import ReadSnapshot
    from rucket.store.index.sqlite_index import SqliteIndexReader

T = TypeVar("T")

COLD_S = 5.0
"""How long nothing may have come from the disk until the index counts as being in memory."""


class SqlitePatientReader:
    """The `PatientReader` port.

    Args:
        open_reader: a connection for one thread more.
        disk_read_count: how much the calling thread has read from disks.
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
        self._of_thread = threading.local()
        self._cold_until_s = clock.monotonic_s() + COLD_S

    def is_needed(self) -> bool:
        """See `PatientReader.is_needed`."""
        return self._clock.monotonic_s() < self._cold_until_s

    def watch(self, index: IndexReader) -> IndexReader:
        """The index for reads on the loop, which are watched."""
        return _WatchedReader(index, self)

    def read(self, find: Callable[[ReadSnapshot], T]) -> T:
        """See `PatientReader.read`."""
        reader: SqliteIndexReader | None = getattr(self._of_thread, "reader", None)
        if reader is None:
            reader = self._of_thread.reader = self._open_reader()
        count = self.disk_read_count()
        with reader.snapshot() as snapshot:
            found = find(snapshot)
        self.look_ended(count)
        return found

    def look_ended(self, count: int) -> None:
        """Notes whether a look has waited for the disk: `count` is from before it."""
        if self.disk_read_count() != count:
            self._cold_until_s = self._clock.monotonic_s() + COLD_S


class _WatchedReader(IndexReader):
    """The `IndexReader` port, for one thread. Every request looks at the index, so that this is the
    context of all its snapshots as well.
    """

    def __init__(self, index: IndexReader, patient: SqlitePatientReader) -> None:
        self._index = index
        self._patient = patient
        self._count = 0
        self._opened = index.snapshot()

    @override
    def snapshot(self) -> _WatchedReader:
        return self

    def __enter__(self) -> ReadSnapshot:
        self._count = self._patient.disk_read_count()
        self._opened = self._index.snapshot()
        return self._opened.__enter__()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._opened.__exit__(kind, error, traceback)
        self._patient.look_ended(self._count)
