"""Read barriers, which delay a read until this node has applied all earlier acknowledged writes.

One read index request serves all readers that are waiting when the request is sent. A later reader
waits for the next request (Ongaro's thesis, 2014, §6.4).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.model.errors import OperatingError
    from rucket.ports.tasks import Promise, Tasks

RESPONSE_S_MAX: Final = 1.0
"""How long to wait for a read index before resending the request, possibly to another node."""


_SESSION_BITS: Final = 31
_COUNT_BITS: Final = 32


class ReadBarriers:
    """The reads that are waiting for a read index.

    Args:
        session: Four random bytes that identify this process. They prevent it from accepting a
            response meant for a previous process, which would not cover the writes acknowledged
            since then.
    """

    def __init__(self, tasks: Tasks, session: bytes) -> None:
        self._tasks = tasks
        self._unrequested: list[Promise[None]] = []
        self._in_flight: list[tuple[int, list[Promise[None]]]] = []
        self._awaiting_apply: list[tuple[int, list[Promise[None]]]] = []
        self._requested_s = 0.0
        self._applied = 0
        self.number = (int.from_bytes(session, "big") >> 32 - _SESSION_BITS) << _COUNT_BITS

    def wait(self) -> Promise[None]:
        """Returns a promise that resolves once all previously acknowledged writes are applied."""
        promise: Promise[None] = self._tasks.promise()
        self._unrequested.append(promise)
        return promise

    @property
    def has_queued_reads(self) -> bool:
        """Whether any reader needs a request that has not been sent yet."""
        return bool(self._unrequested)

    def start_request_if_due(self, now_s: float) -> bool:
        """Returns whether a request must be sent now. If so, `number` identifies the request."""
        has_timed_out = now_s - self._requested_s > RESPONSE_S_MAX
        if not has_timed_out if self._in_flight else not self._unrequested:
            return False
        self.number += 1
        if self._unrequested:
            self._in_flight.append((self.number, self._unrequested))
            self._unrequested = []
        self._requested_s = now_s
        return True

    def on_response(self, number: int, index: int) -> None:
        """Handles the leader's response to a read index request.

        An index of 0 means that the leader could not provide a read index.

        The index applies to all readers that were waiting when the request was sent. Late responses
        count too, because otherwise reads would never finish if every response arrived late.
        """
        if number >> _COUNT_BITS != self.number >> _COUNT_BITS:
            return
        if index:
            done = [promises for requested, promises in self._in_flight if requested <= number]
            self._in_flight = [group for group in self._in_flight if group[0] > number]
            self._awaiting_apply += [(index, promises) for promises in done]
            self.on_applied(self._applied)
        elif number == self.number:
            self._requested_s = 0.0  # Retry at once with the current leader.

    def on_applied(self, index: int) -> None:
        """Wakes the readers whose read index has now been applied."""
        self._applied = index
        waiting = []
        for read_index, promises in self._awaiting_apply:
            if read_index > index:
                waiting.append((read_index, promises))
                continue
            for promise in promises:
                promise.set_result(None)
        self._awaiting_apply = waiting

    def fail(self, error: OperatingError) -> None:
        """Fails all waiting readers, because no leader is available."""
        groups = [
            self._unrequested,
            *(promises for _, promises in self._in_flight + self._awaiting_apply),
        ]
        for promise in (promise for group in groups for promise in group):
            promise.set_exception(error)
        self._unrequested, self._in_flight, self._awaiting_apply = [], [], []
