"""Runs a full sync (`rucket.service.geo.progress.full_sync`) beside the stream of the log."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.jobs.regions.changes import has_later_bucket_deletion
from rucket.state.changes import BucketChange

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.jobs.regions.ports import StreamPorts
    from rucket.jobs.regions.queue import ChangeQueue
    from rucket.service.geo.progress.full_sync import FullSync
    from rucket.state.changes import Change


class Filling:
    """Scans the rows of a full sync ahead of their delivery.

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
