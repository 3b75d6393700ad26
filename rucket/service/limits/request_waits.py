"""The waits of one request for its rate limits, and its refusal."""

from __future__ import annotations

import hashlib
import math
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.service.limits.waiting_queues import RECHECK_S

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.errors import SlowDown
    from rucket.service.limits.applicable_limits import Limit
    from rucket.service.limits.rate_limiter import RateLimiter
    from rucket.service.limits.turns import ClientTraits, Turn

type FindLimits = Callable[[], list[Limit]]
"""Returns the current limits of one kind, which can change while a request waits."""

_ATTEMPT_S: Final = 25.0
"""The time for which each earlier attempt of a request is assumed to have waited."""


class Refusal(NamedTuple):
    """Why a request got `SlowDown`.

    Attributes:
        is_queue_full: Whether the request was refused without waiting.
    """

    turn: Turn
    is_queue_full: bool


class RequestWaits:
    """Performs the waits of a request. `close` must follow.

    Attributes:
        waited_s: The time for which the limits have delayed the request.
        refusal: Set if a limit has refused the request.
    """

    def __init__(
        self, limiter: RateLimiter, client: ClientTraits, release_slot: Callable[[], None]
    ) -> None:
        self._limiter = limiter
        self._clock = limiter.context.clock
        self.client = client
        self._release_slot = release_slot
        self._is_slotless = False
        self.waited_s = 0.0
        self.refusal: Refusal | None = None

    def since_s(self, now_s: float) -> float:
        """Returns the time that orders a queue. Retries come first, because clients have few."""
        return now_s - self.waited_s - self.client.retry_count * _ATTEMPT_S

    def supersede_previous_attempt(self) -> None:
        """Ends the wait of the client's previous attempt, in any gateway.

        The end of an abandoned upload is behind its buffered data, so that upload would otherwise
        use allowance for data that is never stored.
        """
        if self.client.call_id and self.client.retry_count:
            key, now_s = self._attempt_key(self.client.retry_count - 1), self._clock.monotonic_s()
            buckets = self._limiter.buckets
            buckets.take(key, _ATTEMPT_S - buckets.debt_s(key, now_s), now_s)

    def try_turn(self, turn: Turn) -> bool:
        """Starts a request if it need not wait, and if no request of its queue is waiting."""
        is_next = turn.queue_key not in self._limiter.queues
        return is_next and not turn.poll(self._clock.monotonic_s(), 0)

    async def await_turn[T: Turn](
        self, find_limits: FindLimits, create_turn: Callable[[list[Limit]], T]
    ) -> T | None:
        """Waits for a turn, and starts again if the limits change. Returns None without limits.

        Raises:
            SlowDown: The request has waited for too long, or its queue is full.
        """
        while limits := find_limits():
            turn = create_turn(limits)
            if self.try_turn(turn) or await self._queue_up(turn, find_limits):
                return turn
        return None

    async def sleep_until(
        self,
        due_s: float,
        limit: Limit,
        find_limits: FindLimits,
        before_sleep: Callable[[float, float], None] | None = None,
    ) -> None:
        """Waits until a charge has been repaid, or until its limit changes.

        Args:
            before_sleep: Receives the duration of each step, and the current time.
        """
        while (now_s := self._clock.monotonic_s()) < due_s and limit in find_limits():
            step_s = min(due_s - now_s, RECHECK_S)
            self._give_up_slot()
            self._limiter.report_delay(limit, step_s)
            if before_sleep is not None:
                before_sleep(step_s, now_s)
            await self._limiter.context.tasks.sleep(step_s)
            self.waited_s += step_s
            if step_s < RECHECK_S:  # A timer can end slightly early.
                return

    def close(self) -> None:
        """Ends the request."""
        self._limiter.slotless_count -= self._is_slotless

    async def _queue_up(self, turn: Turn, find_limits: FindLimits) -> bool:
        """Returns True when the turn has come, and False if the limits have changed."""
        queues, started_s = self._limiter.queues, self._clock.monotonic_s()
        if turn.wait_s_max < math.inf and queues.is_full(turn.queue_key):
            raise self._refuse(Refusal(turn, is_queue_full=True))
        self._give_up_slot()
        has_changed = False
        own_key = self._attempt_key(self.client.retry_count) if self.client.call_id else 0

        def poll(now_s: float, stalled_s: float) -> float:
            nonlocal has_changed
            if own_key and self._limiter.buckets.debt_s(own_key, now_s):
                return math.inf
            has_changed = find_limits() != turn.limits
            return 0 if has_changed else turn.poll(now_s, stalled_s)

        deadline_s = started_s - self.waited_s + turn.wait_s_max
        try:
            has_turn = await queues.wait(turn.queue_key, poll, self.since_s(started_s), deadline_s)
        finally:
            duration_s = self._clock.monotonic_s() - started_s
            self.waited_s += duration_s
            self._limiter.report_delay(turn.limit, duration_s)
        if not has_turn:
            raise self._refuse(Refusal(turn, is_queue_full=False))
        return not has_changed

    def _attempt_key(self, retry_count: int) -> int:
        text = f"attempt {retry_count} {self.client.call_id}"
        return int.from_bytes(hashlib.blake2b(text.encode(), digest_size=8).digest()) or 1

    def _give_up_slot(self) -> None:
        # Requests without a slot still use memory, so their number is limited too.
        limiter = self._limiter
        slotless_max = limiter.context.settings.requests_in_flight_max
        if not self._is_slotless and limiter.slotless_count < slotless_max:
            self._is_slotless = True
            limiter.slotless_count += 1
            self._release_slot()

    def _refuse(self, refusal: Refusal) -> SlowDown:
        self.refusal = refusal
        self._release_slot()  # Draining the body can take seconds.
        return self._limiter.refusal(refusal.turn.limit)
