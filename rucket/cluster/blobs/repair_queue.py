"""Lets a pass of replica repair wait for work that may run on other threads."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.algorithms.work_queue import WorkQueue

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable, Iterator, Sequence


class RepairQueue(WorkQueue):
    """A work queue whose owner waits for the work by yielding.

    Attributes:
        is_shared: Whether other threads advance the queue. Otherwise, the owner does the work.
    """

    is_shared = False

    def run(self, items: Iterable[Iterator[int]]) -> Iterator[int]:
        """Queues work, and yields until all of it has ended."""
        self.extend(items)
        while self:
            yield 0 if self.is_shared else self.advance()
        self.raise_error()

    def map[K, V](self, work: Callable[[K], V], keys: Sequence[K]) -> Generator[int, None, list[V]]:
        """Calls a thread-safe function for each key through the queue, and returns the results."""
        results: dict[K, V] = {}

        def call(key: K) -> Iterator[int]:
            results[key] = work(key)
            yield 0

        yield from self.run(map(call, keys))
        return [results[key] for key in keys]
