"""Loads the rows of a batch into the page cache before the batch is applied.

Commands are applied one at a time on the node's event loop, so every page that is not in memory
stops the log for a disk read. While that happens often, threads first make dry runs of each batch.
Their disk reads overlap, and the event loop stays free. The results of the dry runs are discarded,
so prefetching never affects the rows.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.ports.tasks import for_each_concurrently
from rucket.state.dry_run import dry_run

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.clock import Clock
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry
    from rucket.ports.tasks import Tasks
    from rucket.state.dry_run import KnownRows

THREAD_COUNT: Final = 16
REVIEW_INTERVAL_S: Final = 0.25

_COLD_BLOCKS_PER_COMMAND: Final = 2
"""Dry runs cost CPU time, so they start only when every fourth command reads a page of 8 blocks."""


class RowPrefetcher:
    """Prefetches rows while the index is cold.

    Args:
        read: Runs a function on a new snapshot. It blocks and must be thread-safe.
        tasks: Has `THREAD_COUNT` threads for prefetching.
        disk_read_count: Returns the number of 512-byte blocks that the calling thread has read.
    """

    def __init__(
        self,
        read: Callable[[Callable[[Snapshot], None]], None],
        tasks: Tasks,
        clock: Clock,
        disk_read_count: Callable[[], int],
    ) -> None:
        self._read = read
        self._tasks = tasks
        self._clock = clock
        self._disk_read_count = disk_read_count
        self._is_cold = False
        self._reviewed_s = clock.monotonic_s()
        self._loop_block_count = disk_read_count()
        self._prefetched_block_count = self._command_count = 0

    def should_prefetch(self, command_count: int) -> bool:
        """Returns whether the index is cold. Call this on the event loop before every batch."""
        now_s = self._clock.monotonic_s()
        if self._command_count and now_s - self._reviewed_s >= REVIEW_INTERVAL_S:
            previous, self._loop_block_count = self._loop_block_count, self._disk_read_count()
            block_count = self._loop_block_count - previous + self._prefetched_block_count
            self._is_cold = block_count >= self._command_count * _COLD_BLOCKS_PER_COMMAND
            self._reviewed_s = now_s
            self._prefetched_block_count = self._command_count = 0
        self._command_count += command_count
        return self._is_cold

    async def prefetch(self, entries: Sequence[LogEntry]) -> None:
        """Reads the rows that the entries need. The index must not change during the call."""
        known: KnownRows = {}

        async def prefetch_share(first: int) -> None:
            share = entries[first::THREAD_COUNT]
            block_count = await self._tasks.run_blocking(self._read_rows, share, known)
            self._prefetched_block_count += block_count

        shares = range(min(THREAD_COUNT, len(entries)))
        await for_each_concurrently(self._tasks, shares, prefetch_share, THREAD_COUNT)

    def _read_rows(self, entries: Sequence[LogEntry], known: KnownRows) -> int:
        """Makes the dry runs, and returns the number of blocks that they read from the disk."""
        before = self._disk_read_count()
        # A dry run does not see the earlier commands of its batch, so it may violate the
        # assumptions of a rule. If an error matters, applying the batch reports it.
        with suppress(Exception):
            self._read(partial(_dry_run_all, entries, known))
        return self._disk_read_count() - before


def _dry_run_all(entries: Sequence[LogEntry], known: KnownRows, snapshot: Snapshot) -> None:
    for entry in entries:
        dry_run(entry, snapshot, known)
