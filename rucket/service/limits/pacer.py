"""Paces the data that one request moves in one direction."""

from __future__ import annotations

import math
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.service.limits.reservations import Group, Reservation
from rucket.service.limits.turns import (
    SHORT_WAIT_S_MAX,
    SMALL_BYTES_MAX,
    ChargeTurn,
    TransferTurn,
    short_bytes_max,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.policy.requester import Requester
    from rucket.ports.asgi import SocketBuffer
    from rucket.service.limits.applicable_limits import Limit
    from rucket.service.limits.rate_limiter import RateLimiter
    from rucket.service.limits.request_waits import FindLimits, RequestWaits
    from rucket.service.limits.turns import Turn

_LARGE_BUFFERS_FROM_BYTES_PER_S: Final = 64 * 1024 * 1024
"""Below this rate, a single large buffer would use too much of the allowance at once."""

_UNBOUNDED_FROM_BYTES_PER_S: Final = 2 * 1024 * 1024
"""From this speed, even the largest socket buffers drain in time, and distant clients need them."""


class Pacer:
    """One transfer. Data that is paced without a `start` is never refused. `close` must follow.

    Args:
        use_small_buffers, socket_buffer: See `MeteredRequest`.

    Attributes:
        has_started: Whether the transfer has had its turn.
    """

    def __init__(
        self,
        limiter: RateLimiter,
        waits: RequestWaits,
        use_small_buffers: Callable[[], None] | None = None,
        socket_buffer: SocketBuffer | None = None,
    ) -> None:
        self._limiter = limiter
        self._clock = limiter.context.clock
        self._waits = waits
        self._use_small_buffers = use_small_buffers
        self._socket_buffer = socket_buffer
        self._turn: Turn | None = None
        self._reservation: Reservation | None = None
        self._prepaid_bytes = self._moved_bytes = 0
        self._prepaid_limits: Sequence[Limit] = ()
        self._is_slow = False
        self.has_started = False

    def try_start(self, find_limits: FindLimits, requester: Requester, size_bytes: int) -> bool:
        """Like `start`, but returns False instead of waiting."""
        if self.has_started or size_bytes <= SMALL_BYTES_MAX or not (limits := find_limits()):
            return True
        turn = self._create_turn(requester, size_bytes, limits)
        if self._waits.try_turn(turn):
            self._begin(turn, size_bytes)
        return self.has_started

    async def start(self, find_limits: FindLimits, requester: Requester, size_bytes: float) -> None:
        """Waits for the transfer's turn, unless the transfer is small.

        Args:
            size_bytes: Infinite if the size is unknown.

        Raises:
            SlowDown: The transfer has waited for too long, or its queue is full.
        """
        if size_bytes <= SMALL_BYTES_MAX:
            return
        self.has_started = True

        def create_turn(limits: list[Limit]) -> Turn:
            self._waits.supersede_previous_attempt()
            turn = self._create_turn(requester, size_bytes, limits)
            if turn.limit.rate < _LARGE_BUFFERS_FROM_BYTES_PER_S and self._use_small_buffers:
                self._use_small_buffers()
            return turn

        if turn := await self._waits.await_turn(find_limits, create_turn):
            self._begin(turn, size_bytes)
            await self._await_due_time(find_limits)

    async def pace(
        self, find_limits: FindLimits, requester: Requester, size_bytes: int, remaining_bytes: int
    ) -> int:
        """Waits until some of `size_bytes` are within the limits, and returns how many.

        Args:
            remaining_bytes: The amount of data that is known to follow.
        """
        await self._await_due_time(find_limits)
        if not (limits := find_limits()):
            self.close()
            return size_bytes
        if limits != self._prepaid_limits:  # A charge does not cover a changed limit.
            self._prepaid_limits, self._prepaid_bytes = limits, 0
        if not self._prepaid_bytes:
            await self._prepay(find_limits, limits, requester, size_bytes + max(remaining_bytes, 0))
        size_bytes = min(size_bytes, self._prepaid_bytes)
        self._prepaid_bytes -= size_bytes
        self._moved_bytes += size_bytes
        if (reservation := self._reservation) is not None:
            turn, now_s = self._turn, self._clock.monotonic_s()
            if isinstance(turn, TransferTurn) and self._moved_bytes >= turn.hurried_bytes:
                reservation.needed_bytes_per_s = turn.usual_bytes_per_s
            reservation.record_progress(size_bytes, now_s)
            reservation.renew(limits, now_s)
        return size_bytes

    async def pace_all(
        self, find_limits: FindLimits, requester: Requester, size_bytes: int, remaining_bytes: int
    ) -> None:
        """Like `pace`, for data that has already moved."""
        while size_bytes:
            size_bytes -= await self.pace(find_limits, requester, size_bytes, remaining_bytes)

    def close(self) -> None:
        """Frees the transfer's reservation and its socket."""
        self._set_slow(is_slow=False)
        if self._reservation is not None:
            self._reservation.release(self._clock.monotonic_s())

    def _create_turn(self, requester: Requester, size_bytes: float, limits: list[Limit]) -> Turn:
        limiter, waits, now_s = self._limiter, self._waits, self._clock.monotonic_s()
        if size_bytes <= short_bytes_max(limits):
            return ChargeTurn(limiter, limits, requester, int(size_bytes), SHORT_WAIT_S_MAX)
        silent_since_s, since_s = now_s - waits.waited_s, waits.since_s(now_s)
        return TransferTurn(
            limiter,
            limits,
            requester,
            size_bytes,
            silent_since_s,
            since_s,
            client=waits.client,
            excess_bytes=self._socket_buffer.excess_buffer_bytes() if self._socket_buffer else 0,
        )

    def _begin(self, turn: Turn, size_bytes: float) -> None:
        self._turn, self.has_started = turn, True
        if not isinstance(turn, TransferTurn):
            self._prepaid_limits, self._prepaid_bytes = turn.limits, int(size_bytes)
            return
        self.close()
        self._reservation = turn.reservation
        self._next_piece_bytes(turn.reservation)

    async def _await_due_time(self, find_limits: FindLimits) -> None:
        if isinstance(turn := self._turn, ChargeTurn):
            self._turn = None
            await self._waits.sleep_until(turn.due_s, turn.limit, find_limits)

    async def _prepay(
        self, find_limits: FindLimits, limits: list[Limit], requester: Requester, size_bytes: int
    ) -> None:
        """Charges a short rest at once, or else the piece of one round, and waits for it."""
        limiter, now_s = self._limiter, self._clock.monotonic_s()
        if self._reservation is None and size_bytes <= short_bytes_max(limits):
            create_turn = partial(
                ChargeTurn, limiter, requester=requester, amount=size_bytes, wait_s_max=math.inf
            )
            self._turn = await self._waits.await_turn(find_limits, create_turn)
            self._prepaid_bytes = size_bytes
            await self._await_due_time(find_limits)
            return
        if self._reservation is None:
            self._reservation = Reservation(
                limiter.buckets, Group.UNQUEUED, short_bytes_max(limits), now_s
            )
        reservation = self._reservation
        reservation.renew(limits, now_s)
        self._prepaid_bytes = min(self._next_piece_bytes(reservation), size_bytes)
        wait_s, limit = max((limiter.take(it, self._prepaid_bytes, now_s), it) for it in limits)
        if wait_s > 0 and self._use_small_buffers is not None:
            self._use_small_buffers()
        await self._waits.sleep_until(now_s + wait_s, limit, find_limits, reservation.record_wait)

    def _next_piece_bytes(self, reservation: Reservation) -> int:
        size_bytes, bytes_per_s = reservation.next_piece(self._clock.monotonic_s())
        # The gap between the thresholds keeps a varying speed from resizing the buffer each time.
        threshold = _UNBOUNDED_FROM_BYTES_PER_S * (2 if self._is_slow else 1)
        self._set_slow(is_slow=bytes_per_s < threshold)
        return size_bytes

    def _set_slow(self, *, is_slow: bool) -> None:
        if is_slow != self._is_slow and self._socket_buffer is not None:
            self._is_slow = is_slow
            self._socket_buffer.set_buffer_bound(is_bounded=is_slow)
