"""Collects the uncached small reads that reach a gateway in the same event loop iteration.

A batch waits for no timer. It runs in the next iteration, or as soon as it is full. Its reads need
no admission slot, because they wait about as long as they would in their sockets.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.tasks import Tasks


READ_COUNT_MAX: Final = 32
_SKIPPED_COUNT_MAX: Final = 31


class ReadBatches[T]:
    """The next batch of a gateway process.

    Args:
        serve: Serves a batch without yielding to the event loop. It must not raise.
    """

    def __init__(self, tasks: Tasks, serve: Callable[[list[T]], None]) -> None:
        self._tasks = tasks
        self._serve = serve
        self._reads: list[T] = []
        self._is_scheduled = False
        self._backoff_count = self._left_to_skip = 0

    def try_join(self, read: T) -> bool:
        """Adds a read to a batch that runs after this call has returned.

        Returns False if the caller must serve the read, because recent batches had a single read.
        """
        if self._left_to_skip:
            self._left_to_skip -= 1
            return False
        if len(self._reads) >= READ_COUNT_MAX:
            self._flush()
        self._reads.append(read)
        if not self._is_scheduled:
            self._is_scheduled = True
            self._tasks.spawn_essential(self._run(), "read batch")
        return True

    async def _run(self) -> None:
        self._is_scheduled = False
        self._flush()

    def _flush(self) -> None:
        reads, self._reads = self._reads, []
        if len(reads) > 1:
            self._backoff_count = 0
        else:  # A batch of one costs more than it saves.
            self._left_to_skip = self._backoff_count
            self._backoff_count = min(2 * self._backoff_count + 1, _SKIPPED_COUNT_MAX)
        self._serve(reads)
