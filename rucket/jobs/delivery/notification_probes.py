"""Finds the notifications that can show whether a failing target is up.

A timeout or a status such as 500 can mean that the target is down, or that it cannot process one
message. Delivery tells them apart by sending a later notification as a probe. A probe must be the
oldest undelivered notification of its key, so that the order per key is kept.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable

    from rucket.jobs.delivery.log_follower import LogFollower, RecordBatch
    from rucket.state.delivery.notifications import Notification

_KEYS_MAX: Final = 1000
_BATCHES_PER_SEARCH: Final = 32


class Unsent(NamedTuple):
    """A notification that is waiting in the log.

    Attributes:
        is_allowed: Whether the bucket's owner may use the target.
        is_blocked: Whether an earlier event of the same key has been set aside.
    """

    notification: Notification
    is_allowed: bool
    is_blocked: bool


class Probes:
    """The probes for one failing notification.

    Args:
        select: Returns the unsent notifications of a batch.
    """

    def __init__(
        self,
        failing: Notification,
        follower: LogFollower,
        select: Callable[[RecordBatch], Awaitable[Iterable[Unsent]]],
    ) -> None:
        self.position = failing.position
        self.failure_count = 0
        self._follower = follower
        self._select = select
        self._searched = failing.position[0] - 1
        self._paths = {failing.path}
        self._untried: list[Notification] = []
        self._tried: deque[Notification] = deque()

    async def take(self, *, may_repeat: bool) -> Notification | None:
        """Returns the next probe, or None if no other key has a notification.

        Later notifications come first, because neighbors of a bad message often share its fault.
        """
        for _ in range(_BATCHES_PER_SEARCH):
            if self._untried or len(self._paths) >= _KEYS_MAX or not await self._search():
                break
        if self._untried:
            self._tried.append(self._untried.pop())
        elif self._tried and may_repeat:
            self._tried.rotate(-1)
        else:
            return None
        return self._tried[-1]

    async def _search(self) -> bool:
        """Searches the next batch of records. Returns False at the end of the log."""
        records = await self._follower.peek(self._searched)
        if records is None:
            return False
        for notification, is_allowed, is_blocked in await self._select(records):
            if is_allowed and notification.path not in self._paths:
                self._paths.add(notification.path)
                if not is_blocked:
                    self._untried.append(notification)
        self._searched = records.end.sequence_number
        return True
