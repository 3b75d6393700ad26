"""The work of a region stream that exists only in memory, between two failures."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from rucket.jobs.regions.changes import has_later_bucket_deletion
from rucket.state.changes import BucketChange

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.jobs.regions.ports import StreamPorts
    from rucket.jobs.regions.queue import ChangeQueue
    from rucket.jobs.regions.retries import Retries
    from rucket.model.records import StreamPosition
    from rucket.service.geo.progress.full_sync import FullSync
    from rucket.service.geo.progress.stream_notes import StreamState
    from rucket.state.changes import Change


class StoredProgress(NamedTuple):
    """What a stream stores in the index, so that a new leader can resume."""

    position: StreamPosition
    state: StreamState
    full_sync: FullSync | None


class _Filling:
    """Scans the rows of a full sync ahead of their delivery, beside the stream of the log.

    Args:
        prepare: Returns the changes of a page that must be sent.
    """

    def __init__(
        self,
        ports: StreamPorts,
        queue: ChangeQueue[FullSync | None],
        start: FullSync,
        prepare: Callable[[Sequence[Change]], Awaitable[Sequence[Change]]],
    ) -> None:
        self._ports = ports
        self.queue = queue
        self._next: FullSync | None = start
        self._prepare = prepare

    @property
    def progress(self) -> FullSync | None:
        """The point before which everything is delivered, or None if the sync is complete."""
        return self.queue.resume_mark(self._next)

    async def scan(self, delivered_hlc: int) -> bool:
        """Queues the next page, if possible. Returns whether it did.

        Args:
            delivered_hlc: The timestamp up to which the stream has delivered the log.
        """
        ports, page = self._ports, self._next
        if page is None or self.queue.is_full:
            return False
        changes, following = await ports.tasks.run_blocking(page.next, ports.index)
        # A bucket's deletion must follow the tombstones that precede it in the log. Otherwise, a
        # version that is still in transit would restore the bucket.
        if await ports.tasks.run_blocking(
            has_later_bucket_deletion, ports.index, changes, delivered_hlc
        ):
            return False
        # If a bucket is deleted while its change is queued, the stream sends that deletion.
        changes = [
            BucketChange(each.name, delivered_hlc) if isinstance(each, BucketChange) else each
            for each in changes
        ]
        await self.queue.add(await self._prepare(changes), page)
        self._next = following
        return True


class Connection:
    """Everything that a stream discards when it returns to its stored position.

    Args:
        prepare_scan: Returns the changes of a full sync's page that must be sent.

    Attributes:
        position: How far the log has been read, or None before the first handshake.
        heard: The position that the other region has stored.
        full_sync: The progress of the full sync at the last step, or None without a full sync.
        queue: The changes of the log that have not been delivered yet.
        stored: What this connection has last committed.
        has_moved: Whether the log has had changes to send since then.
    """

    def __init__(
        self,
        ports: StreamPorts,
        retries: Retries,
        prepare_scan: Callable[[Sequence[Change]], Awaitable[Sequence[Change]]],
    ) -> None:
        self._ports = ports
        self._retries = retries
        self._prepare_scan = prepare_scan
        self._filling: _Filling | None = None
        self.position: StreamPosition | None = None
        self.heard: StreamPosition | None = None
        self.full_sync: FullSync | None = None
        self.queue: ChangeQueue[StreamPosition] = retries.new_queue(is_scan=False)
        self.queue.has_all_writes = lambda: self._filling is None and retries.is_empty
        self.stored: StoredProgress | None = None
        self.stored_at_s = 0.0
        self.has_moved = False

    @property
    def queues(self) -> list[ChangeQueue[Any]]:
        """The queues of the log, of the retries and of a running full sync."""
        syncing = [] if self._filling is None else [self._filling.queue]
        return [self.queue, self._retries.queue, *syncing]

    def close(self) -> None:
        """Abandons all transfers of the log and of the full sync."""
        self.queue.abandon()
        self.fill(None)

    def fill(self, full_sync: FullSync | None) -> None:
        """Starts a full sync, and discards the progress of an unfinished one."""
        if self._filling is not None:
            self._filling.queue.abandon()
        self._filling, self.full_sync = None, full_sync
        if full_sync is not None:
            queue: ChangeQueue[FullSync | None] = self._retries.new_queue(is_scan=True)
            self._filling = _Filling(self._ports, queue, full_sync, self._prepare_scan)

    async def advance_full_sync(self, delivered_hlc: int) -> bool:
        """Queues the next page of the full sync, if there is one. Returns whether it did."""
        if (filling := self._filling) is None:
            return False
        has_scanned = await filling.scan(delivered_hlc)
        self.full_sync = filling.progress
        if self.full_sync is None:
            self._filling = None
        return has_scanned
