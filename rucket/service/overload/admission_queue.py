"""Admits requests: at once if the gateway has capacity, and otherwise fairly among the users.

A request needs two things to start:

- A **slot** within ``server.requests_in_flight_max``, which it keeps until it ends. A request that
  gets no slot (`FairShares`) is refused at once.
- A **seat** within the adaptive `SeatLimit`, which it normally keeps for `SEAT_S`. A request that
  gets no seat waits in its user's queue. A free seat goes to the user with the fewest seats.

A large upload also needs a **turn** (`LargeUploads`) before its body is read.

Each queue is served in order until its oldest request has waited for `WAIT_S_MAX`. The queue then
**sheds**: it stays short, refuses further requests at once, and serves the newest request first.
Nothing is shed while few requests wait, because a starved or paused process is not overloaded.

Source: Maurer, "Fail at Scale" (CoDel with adaptive LIFO), and Kubernetes' API Priority and
Fairness (seats and fair queuing).
"""

from __future__ import annotations

import math
from collections import deque
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.algorithms.fair_shares import FairShares
from rucket.model.errors import SlowDown
from rucket.service.overload.large_uploads import LargeUploads
from rucket.service.overload.seat_limit import (
    CALM,
    CONTENDED,
    FLOODED,
    LARGE,
    SHEDDING,
    Pace,
    SeatLimit,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Promise, Tasks

WAIT_S_MAX: Final = 1.2
"""The wait after which shedding starts. A burst that is worked off within this time is not shed."""

SHEDDING_WAIT_S_MAX: Final = 0.6
"""The longest wait in a queue that is shedding."""

HARMLESS_WAITING_MAX: Final = 128
"""Shedding starts only if more requests than this are waiting."""

SHEDDING_WAITING_MAX: Final = 64
"""The total length of the queues while they shed."""

WAITING_MAX: Final = 3072
"""The limit for all queues together, which leaves a part of the default connection limit free."""

SEAT_S: Final = 1.0
"""The time after which a request gives up its seat. Long transfers thus block no request."""

_SHEDDING_SEAT_S: Final = 10.0
"""Replaces `SEAT_S` during shedding, or a slow server would start more than it completes."""

TICK_S: Final = 0.1
_LATE_S: Final = 0.05
"""A tick that is this late shows that requests are waiting for the event loop itself."""

_COMPLETED_MIN: Final = 4
_HOPELESS_WAIT_S: Final = 0.4
_HOPELESS_WAITING_MIN: Final = 2 * HARMLESS_WAITING_MAX
_HOPELESS_FACTOR: Final = 8
_SHEDDING_S: Final = 1.0
_CONTENDED_S: Final = 5.0
_CONTENDED_DEMAND_MIN: Final = 16
_SEATED_USERS_MIN: Final = 8
_USERS_COMPARED_MAX: Final = 16
_SPARE_SLOTS_MIN: Final = 2


class Ticket(msgspec.Struct, eq=False, gc=False):
    """An admitted request. It must be passed to `AdmissionQueue.leave`.

    Attributes:
        user: None while the request is charged to no user.
    """

    started_s: float
    user: str | None = None
    is_large: bool = False


@dataclass(slots=True, eq=False)
class _Waiter:
    since_s: float
    is_administrator: bool
    turn: Promise[Ticket | None]
    ticket: Ticket | None = None


class AdmissionQueue:
    """The admission control of a gateway process.

    Args:
        is_cpu_bound: Returns whether the process has been short of CPU time since the last call.
            If None, requests need no seats and never wait.
    """

    def __init__(
        self,
        tasks: Tasks,
        clock: Clock,
        in_flight_max: int,
        is_cpu_bound: Callable[[], bool] | None,
    ) -> None:
        self._tasks = tasks
        self._clock = clock
        self._is_cpu_bound = is_cpu_bound
        self._slots = FairShares(in_flight_max, _SPARE_SLOTS_MIN)
        self._unidentified_count = 0
        self._limit = SeatLimit()
        self._large = LargeUploads(tasks)
        self._seats_max = math.inf if is_cpu_bound is None else self._limit.seats
        self._seated: dict[Ticket, None] = {}  # Oldest first.
        self._seated_count = 0
        self._seats_by_user: dict[str, int] = {}
        self._queues: dict[str, deque[_Waiter]] = {}  # In round-robin order, and never empty.
        self._waiting_count = 0
        self._shedding_until_s: dict[str, float] = {}
        self._completed_count = self._completed_while_waiting = self._waiting_count_before = 0
        self._last_user: str | None = None
        self._contended_until_s = -math.inf
        self._is_ticking = False
        self._late_s = math.inf if is_cpu_bound is None else -math.inf

    def is_open(self, now_s: float) -> bool:
        """Whether no limit is contended, so that any request may start at once.

        A request that then ends without yielding to the event loop needs no ticket, because no
        other request can observe it in flight. Pass it to `count_immediate` instead.
        """
        if now_s > self._late_s:
            if self._is_ticking:
                return False
            self._start_ticking(now_s)
        return (
            not self._waiting_count
            and self._seated_count < self._seats_max
            and self._slots.total + self._unidentified_count < self._slots.open_max
        )

    def count_immediate(self, user: str, started_s: float) -> None:
        """Counts a request that was admitted by `is_open` and has ended."""
        self._completed_count += 1
        if user != self._last_user:
            self._note_other_user(user, started_s)

    def try_enter(self, now_s: float) -> Ticket | None:
        """Admits a request whose user is not known yet, or returns None if a limit is contended.

        Call `identify` once the user is known.
        """
        if not self.is_open(now_s):
            return None
        ticket = Ticket(now_s)
        self._unidentified_count += 1
        self._seated[ticket] = None
        self._seated_count += 1
        return ticket

    def identify(self, ticket: Ticket, user: str) -> None:
        """Charges a request from `try_enter` to its authenticated user."""
        if ticket.user is not None:
            return
        ticket.user = user
        self._unidentified_count -= 1
        self._slots.add(user)
        if ticket in self._seated:
            seats = self._seats_by_user
            seats[user] = seats[user] + 1 if user in seats else 1
        if user != self._last_user:
            self._note_other_user(user, ticket.started_s)

    @property
    def is_shedding(self) -> bool:
        """Whether any user's queue is shedding."""
        return bool(self._shedding_until_s)

    def is_refusing(self, user: str, now_s: float) -> bool:
        """Returns whether the user's queue is shedding and full, and then prolongs the shedding."""
        if self._shedding_until_s.get(user, -math.inf) < now_s:
            return False
        if len(self._queues.get(user, ())) < self._shedding_length_max():
            return False
        self._shedding_until_s[user] = now_s + _SHEDDING_S
        return True

    async def enter(self, user: str, *, is_administrator: bool = False) -> Ticket:
        """Admits a request of a known user, after a wait if necessary.

        Args:
            is_administrator: Whether the request may use the reserve. It then has its own queue,
                so that it does not wait behind the same user's transfers.

        Raises:
            SlowDown: The request was shed.
        """
        now_s = self._clock.monotonic_s()
        if now_s > self._late_s and not self._is_ticking:
            self._start_ticking(now_s)
        if is_administrator:
            user = f"administrator {user}"
        elif user != self._last_user:
            self._note_other_user(user, now_s)
        if user not in self._queues and now_s <= self._late_s and self._has_seat_for(user):
            ticket = self._start(user, now_s, is_administrator=is_administrator)
        elif self.is_refusing(user, now_s):
            ticket = None
        else:
            ticket = await self._wait(user, _Waiter(now_s, is_administrator, self._tasks.promise()))
        if ticket is None:
            raise SlowDown
        return ticket

    async def await_upload_turn(self, ticket: Ticket) -> None:
        """Waits until the body of a large upload may be read. Call `identify` first."""
        if self._is_cpu_bound is None or ticket.is_large:
            return
        now_s, ticket.is_large = self._clock.monotonic_s(), True
        if not self._is_ticking:
            self._start_ticking(now_s)
        await self._large.enter(ticket, ticket.user, now_s)

    def leave(self, ticket: Ticket) -> None:
        """Frees the slot, the seat and the turn of a request."""
        if ticket.is_large:
            self._large.leave(ticket, self._clock.monotonic_s())
        self._completed_count += 1
        if (user := ticket.user) is None:
            self._unidentified_count -= 1
        else:
            self._slots.release(user)
        if ticket in self._seated:
            self._unseat(ticket)
            if self._waiting_count:
                self._dispatch()

    def _note_other_user(self, user: str, now_s: float) -> None:
        if self._last_user is not None:
            self._contended_until_s = now_s + _CONTENDED_S
        self._last_user = user

    def _has_seat_for(self, user: str) -> bool:
        """Whether a seat is free, or the user holds less than an equal share of the seats.

        A light user does not wait for a heavy user's request to end, but exceeds the limit briefly.
        """
        if self._seated_count < self._seats_max:
            return True
        seats, user_count = self._seats_by_user.get(user, 0), len(self._seats_by_user)
        if not seats:
            return user_count < max(self._seats_max, _SEATED_USERS_MIN)
        return user_count > 1 and seats < max(self._seats_max / user_count, CONTENDED.seats_min)

    def _start(self, user: str, now_s: float, *, is_administrator: bool) -> Ticket | None:
        """Gives a request a slot and a seat, or returns None if the user gets no slot."""
        if not self._slots.allows(
            user, is_administrator=is_administrator, untracked=self._unidentified_count
        ):
            return None
        self._slots.add(user)
        ticket = Ticket(now_s, user)
        self._seated[ticket] = None
        self._seated_count += 1
        self._seats_by_user[user] = self._seats_by_user.get(user, 0) + 1
        return ticket

    def _unseat(self, ticket: Ticket) -> None:
        del self._seated[ticket]
        self._seated_count -= 1
        if (user := ticket.user) is not None:
            self._seats_by_user[user] -= 1
            if not self._seats_by_user[user]:
                del self._seats_by_user[user]

    async def _wait(self, user: str, waiter: _Waiter) -> Ticket | None:
        self._queues.setdefault(user, deque()).append(waiter)
        self._waiting_count += 1
        if self._waiting_count > WAITING_MAX:
            longest = max(self._queues, key=lambda each: len(self._queues[each]))
            self._remove(longest, is_newest=True).turn.set_result(None)
        try:
            return await waiter.turn
        except BaseException:
            waiter.turn.set_result(None)  # Marks the waiter as cancelled for `_dispatch`.
            if waiter.ticket is not None:
                self.leave(waiter.ticket)
            raise

    def _remove(self, user: str, *, is_newest: bool) -> _Waiter:
        """Takes a request out of a user's queue, and moves the queue to the end of the round."""
        queue = self._queues.pop(user)
        waiter = queue.pop() if is_newest else queue.popleft()
        if queue:
            self._queues[user] = queue
        self._waiting_count -= 1
        return waiter

    def _dispatch(self) -> None:
        """Gives the free seats to waiting requests."""
        now_s, seats = self._clock.monotonic_s(), self._seats_by_user
        while self._waiting_count:
            user = min(islice(self._queues, _USERS_COMPARED_MAX), key=lambda u: seats.get(u, 0))
            if not self._has_seat_for(user):
                return
            waiter = self._remove(user, is_newest=user in self._shedding_until_s)
            if not waiter.turn.done():
                waiter.ticket = self._start(user, now_s, is_administrator=waiter.is_administrator)
                waiter.turn.set_result(waiter.ticket)

    def _shed(self, now_s: float, *, is_hopeless: bool) -> None:
        """Starts and ends shedding, and refuses the requests that have waited too long."""
        shedding = {user: end_s for user, end_s in self._shedding_until_s.items() if end_s >= now_s}
        self._shedding_until_s = shedding
        if shedding:
            is_overloaded = self._waiting_count > SHEDDING_WAITING_MAX
        else:
            # If almost nothing completes, the started requests wait for clients or for a backend.
            is_moving = self._completed_while_waiting >= _COMPLETED_MIN
            is_overloaded = is_moving and self._waiting_count > HARMLESS_WAITING_MAX
        length_max = self._shedding_length_max()
        for user, queue in list(self._queues.items()):
            waited_s = now_s - queue[0].since_s
            is_far_behind = is_hopeless and len(queue) > _HOPELESS_WAITING_MIN
            if is_overloaded and waited_s > (_HOPELESS_WAIT_S if is_far_behind else WAIT_S_MAX):
                shedding[user] = now_s + _SHEDDING_S
            if user not in shedding:
                continue
            if waited_s > SHEDDING_WAIT_S_MAX and 2 * len(queue) > length_max:
                shedding[user] = now_s + _SHEDDING_S
            while queue and (
                len(queue) > length_max or now_s - queue[0].since_s > SHEDDING_WAIT_S_MAX
            ):
                self._remove(user, is_newest=False).turn.set_result(None)

    def _is_hopeless(self, completed_count: int) -> bool:
        """Whether the queues still grow, and hold many times what has completed since they formed.

        Waiting for the full `WAIT_S_MAX` would then only waste CPU time on queuing a flood.
        """
        is_growing = self._waiting_count > self._waiting_count_before
        self._completed_while_waiting += completed_count
        if not self._waiting_count_before:
            self._completed_while_waiting = completed_count
        self._waiting_count_before = self._waiting_count
        return is_growing and self._waiting_count > _HOPELESS_FACTOR * self._completed_while_waiting

    def _shedding_length_max(self) -> int:
        return max(SHEDDING_WAITING_MAX // max(len(self._shedding_until_s), 1), 1)

    def _pace(self, now_s: float) -> Pace:
        demand = self._seated_count + self._waiting_count
        if now_s < self._contended_until_s and demand > _CONTENDED_DEMAND_MIN:
            return CONTENDED
        if self._shedding_until_s:
            return SHEDDING
        return FLOODED if self._waiting_count > SHEDDING_WAITING_MAX else CALM

    def _start_ticking(self, now_s: float) -> None:
        self._is_ticking, self._late_s = True, now_s + TICK_S + _LATE_S
        self._tasks.spawn_essential(self._tick_while_busy(now_s), "admission queue")

    async def _tick_while_busy(self, last_s: float) -> None:
        while True:
            await self._tasks.sleep(TICK_S)
            now_s = self._clock.monotonic_s()
            is_idle = not (self._completed_count or self._seated_count or self._waiting_count)
            self._tick(now_s, now_s - last_s)
            if is_idle and not (self._shedding_until_s or self._large.demand):
                self._is_ticking, self._late_s = False, -math.inf
                return
            last_s, self._late_s = now_s, now_s + TICK_S + _LATE_S

    def _tick(self, now_s: float, elapsed_s: float) -> None:
        assert self._is_cpu_bound is not None
        expired_s = now_s - (_SHEDDING_SEAT_S if self._shedding_until_s else SEAT_S)
        while self._seated and (oldest := next(iter(self._seated))).started_s < expired_s:
            self._unseat(oldest)
        pace, demand = self._pace(now_s), self._seated_count + self._waiting_count
        # Measuring has a cost, and makes no difference while the demand is below the lowest limit.
        is_contended = demand > pace.seats_min
        needs_measurement = is_contended or self._large.demand > LARGE.seats_min
        lacks_cpu = needs_measurement and (now_s > self._late_s or self._is_cpu_bound())
        self._large.tick(now_s, elapsed_s, is_cpu_bound=lacks_cpu)
        is_cpu_bound = is_contended and lacks_cpu
        completed_count, self._completed_count = self._completed_count, 0
        completed_per_s = completed_count / elapsed_s
        self._limit.adjust(pace, completed_per_s, demand, is_cpu_bound=is_cpu_bound)
        self._seats_max = self._limit.seats
        self._dispatch()
        self._shed(now_s, is_hopeless=self._is_hopeless(completed_count) and is_cpu_bound)
