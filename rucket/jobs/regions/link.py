"""The state that all transfers of a region stream share: the window, and the first failure."""

from __future__ import annotations

import math
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.jobs.regions.window import LinkWindow
from rucket.model.errors import OperatingError
from rucket.service.geo.progress.superseded import SupersededChanges

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable

    from rucket.jobs.regions.handshakes import Handshakes
    from rucket.jobs.regions.ports import StreamPorts
    from rucket.jobs.regions.status import StreamStatus
    from rucket.jobs.regions.window import Reservation, Traffic
    from rucket.ports.tasks import Promise
    from rucket.state.changes import Change

_PAUSED_AFTER_S: Final = 1.0
_PAUSE_POLL_S: Final = 0.2
_YIELD_S_MAX: Final = 10.0
_YIELD_POLL_S: Final = 0.05


class AbandonedError(Exception):
    """The stream has returned to its committed progress, so a transfer is no longer needed."""


class Link:
    """Runs the requests of one stream in the background.

    A request cannot be cancelled, because it runs in a thread. An abandoned request therefore keeps
    its share of the window until it ends.

    Attributes:
        suspects: The changes of the last failed request that have made no progress since.
        has_failed_in_scan: Whether those changes belong to a full sync or to the retries.
        superseded: The changes that were skipped because their versions had ended.
        must_yield: Returns whether removals need the bandwidth (`rucket.jobs.regions.removals`).
    """

    def __init__(
        self,
        ports: StreamPorts,
        handshakes: Handshakes,
        status: StreamStatus,
        wait_for_lane: Callable[[], Awaitable[bool]] | None = None,
    ) -> None:
        self._wait_for_lane = wait_for_lane
        self.ports = ports
        self.handshakes = handshakes
        self.status = status
        self.window = LinkWindow(ports.tasks, ports.gateway.clock, ports.bytes_per_s_max)
        self.suspects: set[Change] = set()
        self.has_failed_in_scan = False
        self.superseded = SupersededChanges()
        self.must_yield: Callable[[], bool] = lambda: False
        self._error: Exception | None = None
        self._news: Promise[None] | None = None
        self._paused_at_s = math.inf

    async def wait_for_lane(self) -> bool:
        """Gives the restriction lane a head start, and returns whether the lane is ahead."""
        return self._wait_for_lane is not None and await self._wait_for_lane()

    def begin_step(self) -> None:
        """Records that the stream's job is running."""
        self._paused_at_s = math.inf

    def end_step(self) -> None:
        """Stops new requests unless another step follows soon. An operator may pause the job."""
        self._paused_at_s = self.ports.gateway.clock.monotonic_s() + _PAUSED_AFTER_S

    async def reserve(
        self, traffic: Traffic, size_bytes: int, is_abandoned: Callable[[], bool]
    ) -> Reservation:
        """Waits until a request may start. The caller must pass the result to `run`.

        Raises:
            AbandonedError: The request is no longer needed.
        """
        now_s = self.ports.gateway.clock.monotonic_s
        yields_until_s = now_s() + _YIELD_S_MAX
        while self.must_yield() and not is_abandoned() and now_s() < yields_until_s:
            await self.ports.tasks.sleep(_YIELD_POLL_S)
        while not is_abandoned() and now_s() > self._paused_at_s:
            await self.ports.tasks.sleep(_PAUSE_POLL_S)
        if not is_abandoned():
            reservation = await self.window.reserve(traffic, size_bytes)
            if not is_abandoned():
                return reservation
            self.window.release(reservation)
        raise AbandonedError

    async def run(self, reservation: Reservation, send: Callable[[], Awaitable[int]]) -> None:
        """Runs a request and releases its reservation. `send` returns the bytes delivered."""
        try:
            self.window.record_delivery(reservation, await send())
        except OperatingError as error:
            self.window.record_failure(reservation, error)
            raise
        finally:
            self.window.release(reservation)

    def fail(self, error: Exception, changes: Iterable[Change], *, is_scan: bool) -> None:
        """Keeps the first error of a background request for the stream's next step."""
        if self._error is None:
            self._error, self.suspects, self.has_failed_in_scan = error, set(changes), is_scan
        self.wake()

    def check(self) -> None:
        """Raises the error of a failed request, if any."""
        if self._error is not None:
            raise self._error

    def reset(self) -> None:
        """Forgets the error, after all queues have been abandoned."""
        self._error = None

    def wake(self) -> None:
        """Ends the current `wait`."""
        if self._news is not None:
            self._news.set_result(None)

    async def wait(self, timeout_s: float) -> None:
        """Waits until a request fails, a queue becomes empty or the timeout expires."""
        self._news = self.ports.tasks.promise()
        try:
            with suppress(TimeoutError):
                await self.ports.tasks.within(timeout_s, self._news)
        finally:
            self._news = None
