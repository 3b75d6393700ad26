"""A queue of blocking work that several threads advance in small steps."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

BYTES_PER_STEP: Final = 1024 * 1024


class WorkQueue:
    """Holds iterators, each of which does blocking work and yields its cost in bytes.

    Items start in order, and an item starts only if no started item is waiting. The number of
    unfinished items, and with it their memory, is therefore limited by the number of threads.

    Any number of threads may call `advance`. Use the other methods only between those calls.
    """

    def __init__(self) -> None:
        self._waiting: deque[Iterator[int]] = deque()
        self._started: deque[Iterator[int]] = deque()
        self._error: Exception | None = None

    def __len__(self) -> int:
        return len(self._waiting) + len(self._started)

    def extend(self, items: Iterable[Iterator[int]]) -> None:
        """Appends items to the queue."""
        self._waiting.extend(items)

    def cancel_waiting(self) -> None:
        """Removes the items that have not started."""
        self._waiting.clear()

    def advance(self) -> int:
        """Performs a step of one item, and returns its cost. This call blocks.

        If the item fails, the started items continue but no further item starts. `raise_error`
        reports the failure.
        """
        item, cost_bytes = self._take(), 0
        try:
            for cost in item:
                cost_bytes += cost
                if cost_bytes >= BYTES_PER_STEP:
                    self._started.appendleft(item)
                    break
        except Exception as error:  # noqa: BLE001 -- `raise_error` raises it again
            self._error = self._error or error
            self.cancel_waiting()
        return cost_bytes

    def raise_error(self) -> None:
        """Raises the first error since the previous call, if there was any."""
        error, self._error = self._error, None
        if error is not None:
            raise error

    def _take(self) -> Iterator[int]:
        for items in (self._started, self._waiting):
            try:
                return items.popleft()
            except IndexError:
                continue
        return iter(())
