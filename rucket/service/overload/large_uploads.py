"""Limits the large uploads that a gateway works on while its CPU is the bottleneck.

Uploads that share a scarce CPU all finish late, and hold their buffers and their transfers to other
nodes until then. A few at a time finish one after another in the same total time. This limit only
delays an upload, and never refuses it. The slots of `AdmissionQueue` bound the waiting uploads.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.service.overload.seat_limit import LARGE, SeatLimit

if TYPE_CHECKING:
    from collections.abc import Hashable

    from rucket.ports.tasks import Promise, Tasks

LARGE_BYTES_MIN: Final = 4 * 1024 * 1024

TURN_S: Final = 10.0
"""The time after which a running upload stops counting, so that slow clients block no upload."""

WAIT_S_MAX: Final = 20.0
"""The wait after which an upload starts anyway. It is below the timeouts of SDKs and proxies."""


class _Upload(NamedTuple):
    user: str | None
    since_s: float
    turn: Promise[None]


class LargeUploads:
    """The running and the waiting uploads. A free turn goes to the user with the fewest turns."""

    def __init__(self, tasks: Tasks) -> None:
        self._tasks = tasks
        self._limit = SeatLimit(LARGE)
        self._running: dict[Hashable, _Upload] = {}
        self._waiting: dict[Hashable, _Upload] = {}  # Oldest first.
        self._completed_count = 0

    @property
    def demand(self) -> int:
        """The number of uploads that have a turn or wait for a turn."""
        return len(self._running) + len(self._waiting)

    async def enter(self, request: Hashable, user: str | None, now_s: float) -> None:
        """Waits until an upload may start. `leave` must follow, even after a cancellation."""
        upload = self._waiting[request] = _Upload(user, now_s, self._tasks.promise())
        self._dispatch(now_s)
        if request in self._waiting:
            await upload.turn

    def leave(self, request: Hashable, now_s: float) -> None:
        """Passes the turn of a request on."""
        self._waiting.pop(request, None)
        if self._running.pop(request, None) is not None:
            self._completed_count += 1
            self._dispatch(now_s)

    def tick(self, now_s: float, elapsed_s: float, *, is_cpu_bound: bool) -> None:
        """Adapts the limit to the last interval, and ends the turns and waits that are too long."""
        running = self._running.items()
        self._running = {key: each for key, each in running if now_s - each.since_s < TURN_S}
        completed_per_s, self._completed_count = self._completed_count / elapsed_s, 0
        self._limit.adjust(LARGE, completed_per_s, self.demand, is_cpu_bound=is_cpu_bound)
        self._dispatch(now_s)

    def _dispatch(self, now_s: float) -> None:
        waiting, turns = self._waiting, Counter(each.user for each in self._running.values())
        while waiting:
            request = next(iter(waiting))
            if now_s - waiting[request].since_s < WAIT_S_MAX:
                request = min(waiting, key=lambda each: turns[waiting[each].user])
                # A user's only upload does not wait behind the uploads of other users.
                if turns[waiting[request].user] and len(self._running) >= self._limit.seats:
                    return
            upload = self._running[request] = waiting.pop(request)._replace(since_s=now_s)
            turns[upload.user] += 1
            upload.turn.set_result(None)
