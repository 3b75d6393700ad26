"""Limits the bytes that a region stream has in flight, according to the measured rate.

The window holds what the link delivers in `_TARGET_S` and four round trips. It grows as soon as a
transfer shows a higher rate. It shrinks only after a transfer has taken longer than that time,
because a stream with little to send says nothing about the link. The sizes of batches and pieces
follow the window, so a fast link gets many connections and a slow link gets a few small transfers.
"""

from __future__ import annotations

import enum
import math
from collections import Counter, deque
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.algorithms.rate_meter import RateMeter
from rucket.model.errors import RegionRejectedError, RegionUnreachableError

if TYPE_CHECKING:
    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Promise, Tasks

REQUEST_COUNT_MAX: Final = 32
"""Each request has its own connection, because packet loss limits the rate of a connection."""

SIZE_BYTES_MAX: Final = 64 * 1024 * 1024
INITIAL_SIZE_BYTES: Final = 8 * 1024 * 1024
_SIZE_BYTES_MIN: Final = 128 * 1024
_BATCH_SIZE_BYTES_MIN: Final = 64 * 1024
_BATCH_SIZE_BYTES_MAX: Final = 2 * 1024 * 1024
_PIECE_SIZE_BYTES_MIN: Final = 1024 * 1024
_PIECE_SIZE_BYTES_MAX: Final = 4 * 1024 * 1024
_BATCHES_PER_WINDOW: Final = 16
_PIECES_PER_WINDOW: Final = 4
_BYTES_PER_EXTRA_REQUEST: Final = 512 * 1024
_EXTRA_REQUESTS_MAX: Final = 8
_TARGET_S: Final = 2.0
_TARGET_ROUND_TRIPS: Final = 4
_ROUND_TRIP_S_MAX: Final = 2.0
_PROBE_SIZE_BYTES_MAX: Final = 32 * 1024
_IDLE_S_MAX: Final = 60.0
_FAILURE_DIVISOR: Final = 4


@enum.unique
class Traffic(enum.Enum):
    """A class of requests. Each class may always have one request in flight."""

    SMALL = enum.auto()
    BULK = enum.auto()


class Reservation(NamedTuple):
    """A request's share of the window."""

    traffic: Traffic
    size_bytes: int
    begun_s: float
    window_bytes: int
    is_alone: bool


class _Waiter(NamedTuple):
    traffic: Traffic
    size_bytes: int
    admitted: Promise[Reservation]


class LinkWindow:
    """Admits the requests of one stream, in the order of their arrival.

    Args:
        bytes_per_s_max: The configured bandwidth limit, or 0 for no limit.

    Attributes:
        size_bytes: The current size of the window.
    """

    def __init__(self, tasks: Tasks, clock: Clock, bytes_per_s_max: int = 0) -> None:
        self._tasks = tasks
        self._clock = clock
        limit_bytes = int(bytes_per_s_max * _TARGET_S) or INITIAL_SIZE_BYTES
        self._initial_bytes = max(min(INITIAL_SIZE_BYTES, limit_bytes), _SIZE_BYTES_MIN)
        self.size_bytes = self._initial_bytes
        self._is_measured = False
        self._meter = RateMeter()
        self._round_trip_s = _ROUND_TRIP_S_MAX
        self._waiters: deque[_Waiter] = deque()
        self._counts: Counter[Traffic] = Counter()
        self._reserved_bytes = 0
        self._loaded_at_s = -math.inf

    @property
    def batch_size_bytes(self) -> int:
        """The size at which a batch of small objects is complete."""
        size_bytes = self.size_bytes // _BATCHES_PER_WINDOW
        return min(max(size_bytes, _BATCH_SIZE_BYTES_MIN), _BATCH_SIZE_BYTES_MAX)

    @property
    def piece_size_bytes(self) -> int:
        """The preferred size of a piece, which is a power of two."""
        size_bytes = max(self.size_bytes // _PIECES_PER_WINDOW, _PIECE_SIZE_BYTES_MIN)
        return min(1 << (size_bytes.bit_length() - 1), _PIECE_SIZE_BYTES_MAX)

    async def reserve(self, traffic: Traffic, size_bytes: int) -> Reservation:
        """Waits until a request may start. The caller must not be cancelled, and must `release`."""
        if self._clock.monotonic_s() - self._loaded_at_s > _IDLE_S_MAX:
            # The link may have become slower since it last carried a load.
            self.size_bytes, self._is_measured = min(self.size_bytes, self._initial_bytes), False
        waiter = _Waiter(traffic, size_bytes, self._tasks.promise())
        self._waiters.append(waiter)
        self._admit()
        return await waiter.admitted

    def release(self, reservation: Reservation) -> None:
        """Ends a reservation, whatever the outcome of its request."""
        self._counts[reservation.traffic] -= 1
        self._reserved_bytes -= reservation.size_bytes
        self._admit()

    def record_delivery(self, reservation: Reservation, size_bytes: int) -> None:
        """Adjusts the window after the other region has confirmed a request."""
        now_s = self._clock.monotonic_s()
        duration_s = now_s - reservation.begun_s
        if reservation.is_alone and size_bytes <= _PROBE_SIZE_BYTES_MAX:
            self._round_trip_s = _ROUND_TRIP_S_MAX  # The path may have become longer.
        self._round_trip_s = min(self._round_trip_s, duration_s)
        target_s = _TARGET_S + _TARGET_ROUND_TRIPS * self._round_trip_s
        measured_bytes = int(self._meter.record(reservation.begun_s, now_s, size_bytes) * target_s)
        if measured_bytes > self.size_bytes or duration_s > target_s:
            self.size_bytes = min(max(measured_bytes, _SIZE_BYTES_MIN), SIZE_BYTES_MAX)
            self._is_measured = True
        if 2 * measured_bytes > self.size_bytes:
            self._loaded_at_s = now_s

    def record_failure(self, reservation: Reservation, error: Exception) -> None:
        """Shrinks the window, because the link or the other region may be overloaded."""
        if isinstance(error, RegionUnreachableError | RegionRejectedError):
            reduced_bytes = max(reservation.window_bytes // _FAILURE_DIVISOR, _SIZE_BYTES_MIN)
            self.size_bytes = min(self.size_bytes, reduced_bytes)
            self._is_measured = False

    def _admit(self) -> None:
        is_first = True
        for waiter in list(self._waiters):
            if not self._counts[waiter.traffic] or (is_first and self._fits(waiter.size_bytes)):
                self._waiters.remove(waiter)
                now_s, is_alone = self._clock.monotonic_s(), not self._counts.total()
                self._counts[waiter.traffic] += 1
                self._reserved_bytes += waiter.size_bytes
                waiter.admitted.set_result(
                    Reservation(waiter.traffic, waiter.size_bytes, now_s, self.size_bytes, is_alone)
                )
            else:
                is_first = False

    def _fits(self, size_bytes: int) -> bool:
        count, total_bytes = self._counts.total(), self._reserved_bytes + size_bytes
        if count >= REQUEST_COUNT_MAX or total_bytes > SIZE_BYTES_MAX:
            return False
        # On a lossy link, one large request can fill the window without filling the link.
        extra_count = min(self.size_bytes // _BYTES_PER_EXTRA_REQUEST, _EXTRA_REQUESTS_MAX)
        return total_bytes <= self.size_bytes or (self._is_measured and count < extra_count)
