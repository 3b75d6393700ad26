"""Decides when a worker may send its next request.

At a fixed rate, every request has an intended start that does not depend on earlier responses.
Latency is measured from that start, so a slow server cannot hide its queue (coordinated omission).
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import gevent
from gevent.lock import Semaphore

from rucket_platform.clients.pacing import Pacer

if TYPE_CHECKING:
    from loadtests.generator.meter import Meter
    from loadtests.plan import Plan

_TIMER_RESOLUTION_S = 0.001
_DELAYED_S = 0.01


class Schedule:
    """Hands out the turns of a measurement, and paces the preload and the read-back.

    Attributes:
        taken_count: The number of turns that have been taken in the current period.
    """

    def __init__(self, plan: Plan, meter: Meter) -> None:
        self.taken_count = 0
        self._plan = plan
        self._meter = meter
        self._pacer = Pacer(plan.rate_max / plan.worker_count) if plan.rate_max else None
        self._opening = Semaphore()

    def stagger(self) -> None:
        """Wait before an unmeasured phase, so that the workers' requests interleave."""
        if self._plan.rate_max:
            gevent.sleep((self._plan.number + 1) / self._plan.rate_max)

    def offset_s(self, turn: int) -> float:
        """Return the intended start of a turn. The workers' schedules interleave."""
        plan, rate = self._plan, self._meter.period.rate
        assert rate
        return (turn * plan.worker_count + plan.number) / rate

    def backlog(self) -> range:
        """Return the period's turns that no user has taken yet."""
        period = self._meter.period
        total = math.ceil(period.duration_s * (period.rate or 0))
        return range(self.taken_count, self._plan.share(total))

    def start_operation(self) -> float | None:
        """Wait for the next turn, and return its intended start, or None if the period is over."""
        meter = self._meter
        if not meter.period.rate:
            return math.inf if meter.clock() - meter.origin_s < meter.period.duration_s else None
        asked_s = meter.clock()
        # Only one idle user holds a future turn, so a running operation gets the turn after it.
        with self._opening:
            if not self.backlog():
                return None
            due_s = self._take_turn()
        meter.recording.delayed_starts += asked_s - due_s > _DELAYED_S
        return due_s

    def await_request(self) -> None:
        """Wait until a request that does not start a measured operation may be sent."""
        if self._meter.is_measuring:
            if self._meter.period.rate:
                self._take_turn()
        elif self._pacer is not None and (wait_s := self._pacer.reserve()) > _TIMER_RESOLUTION_S:
            gevent.sleep(wait_s)

    def _take_turn(self) -> float:
        due_s = self._meter.origin_s + self.offset_s(self.taken_count)
        self.taken_count += 1
        if (wait_s := due_s - self._meter.clock()) > _TIMER_RESOLUTION_S:
            # Timers round up. Starting slightly early keeps that error out of the latency.
            gevent.sleep(wait_s - _TIMER_RESOLUTION_S)
        return due_s
