"""Runs the phases of a load test on a worker."""

from __future__ import annotations

import math
import time
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import gevent
from gevent.event import Event

from loadtests.errors import LoadTestError
from loadtests.generator.feature_users import FEATURE_USERS
from loadtests.generator.keyspace import DIRECTORY_KEYS
from loadtests.generator.meter import RequestFailed
from loadtests.generator.users import MixUser
from loadtests.generator.verification import WrongBytesError
from loadtests.recording import CHECK, NOT_SENT, QUEUED, WorkerLoad, bucket_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from loadtests.generator.users import S3User, WorkerContext
    from loadtests.manifest.entries import Entry
    from loadtests.plan import Period

_SLICE_S = 0.3
"""How long a user stays outside Locust's task loop, which is too slow to run for each request."""
_POLL_S, _IDLE_S = 0.02, 0.1
_PAUSE_AFTER_ERROR_S = 0.2
_CATCH_UP_SHARE, _CATCH_UP_S_MIN, _CATCH_UP_S_MAX = 0.05, 0.5, 5.0
_BACKLOG_GROUPS = 1000
_PRELOAD_ATTEMPTS = 5
_SETUP_USERS_MAX, _SETUP_LATENCY_S = 32, 2
_FAILED_READS_IN_A_ROW_MAX = 32
"""The read-back gives up on a server that is down."""


class _Abandoned(BaseException):
    """Interrupts an operation that is still running long after the end of a period."""


class Engine:
    """Runs the phases of a load test on a worker.

    Attributes:
        preloaded: The number of objects that have been preloaded so far.
    """

    def __init__(self, work: WorkerContext) -> None:
        self.work = work
        self.preloaded = 0
        self._meter = work.meter
        self._schedule = work.schedule
        self._running = Event()
        self._serving: set[Any] = set()
        # A stack, so that a low rate reuses a few connections instead of rotating through all.
        self._idle_users: list[S3User] = []

    def preload(self) -> None:
        """Write this worker's share of the initial objects.

        Raises:
            LoadTestError: An object could not be written.
        """

        def write(user: MixUser, index: int) -> None:
            for attempt in range(1, _PRELOAD_ATTEMPTS + 1):
                try:
                    user.write(index)
                    break
                except RequestFailed as error:
                    if error.is_throttled:
                        raise LoadTestError(
                            f"cannot preload the objects: {error}. The store was still busy after "
                            "all retries. Try again later, or lower --rate or --concurrency."
                        ) from error
                    if attempt == _PRELOAD_ATTEMPTS:
                        raise LoadTestError(f"cannot preload the objects: {error}") from error
                    gevent.sleep(_PAUSE_AFTER_ERROR_S)
            self.preloaded += 1

        plan = self.work.plan
        indexes = (self.work.keys.add() for _ in range(plan.share(plan.workload.objects)))
        self._for_each(partial(write, index=index) for index in indexes)

    def read_back(self) -> None:
        """Verify every key and listing, and count the objects that were left out."""
        keys, deadline_s = self.work.keys, time.monotonic() + self.work.plan.read_back_s
        checks: list[Callable[[Any], None]] = [
            *(partial(MixUser.check, index=index) for index in keys.oldest_first()),
            *(partial(_check_entry, entry=entry) for entry in self._user_entries()),
        ]
        unread_count, failures = len(checks), 0

        def is_over() -> bool:
            return time.monotonic() >= deadline_s or failures >= _FAILED_READS_IN_A_ROW_MAX

        def run(check: Callable[[Any], None], count: int, user: S3User) -> None:
            nonlocal unread_count, failures
            unread_count -= count
            try:
                check(user)
                failures = 0
            except RequestFailed as error:
                self._meter.recording.throttled_count += error.is_throttled
                failures += not isinstance(error.__cause__, WrongBytesError)

        def steps() -> Iterator[Callable[[Any], None]]:
            for number, check in enumerate(checks):
                if is_over():
                    return
                if number % DIRECTORY_KEYS == 0 and number < len(keys.acknowledged):
                    yield partial(run, partial(MixUser.check_listing, index=number), 0)
                yield partial(run, check, 1)

        self._for_each(steps())
        self._meter.recording.unread_count += unread_count

    def entries(self) -> Iterator[Entry]:
        """Yield the state of all objects for a manifest."""
        yield from self.work.entries()
        yield from self._user_entries()

    def _user_entries(self) -> Iterator[Entry]:
        return (entry for user in self._idle_users for entry in user.entries())

    def measure(self, period: Period) -> None:
        """Let the greenlets in `serve` send requests, and return once all have been recorded."""
        meter = self._meter
        self._schedule.taken_count = 0
        meter.begin(period)
        self._running.set()
        self._wait_until(lambda: self._elapsed_s() >= period.warm_up_s)
        before = _usage()
        self._wait_until(lambda: self._elapsed_s() >= meter.period.duration_s)
        load = WorkerLoad(*(end - start for start, end in zip(before, _usage(), strict=True)))
        if period.rate:
            self._catch_up()
        self._running.clear()
        ended_s = self._elapsed_s()

        def is_overdue() -> bool:
            # An upload's remaining parts wait for their turns, which is not the store's fault.
            last_s = self._schedule.offset_s(self._schedule.taken_count - 1) if period.rate else 0
            return self._elapsed_s() >= max(ended_s, last_s) + self.work.plan.timeout_s

        self._wait_until(lambda: not self._serving or is_overdue())
        while self._serving:
            gevent.get_hub().loop.run_callback(self._abandon, next(iter(self._serving)))
            gevent.sleep(0)
        meter.end()
        meter.recording.workers.append(load)
        for user in self._idle_users:
            user.close()

    def end_at(self, duration_s: float) -> None:
        """Set the duration of the current period."""
        self._meter.period = replace(self._meter.period, duration_s=duration_s)

    def serve(self) -> None:
        """Perform operations for a short time. Each Locust user calls this method repeatedly."""
        self._running.wait()
        meter, greenlet = self._meter, gevent.getcurrent()
        until_s = meter.clock() + _SLICE_S
        self._serving.add(greenlet)
        try:
            while meter.clock() < until_s:
                due_s = self._schedule.start_operation()
                if due_s is None:
                    gevent.sleep(_IDLE_S)
                    return
                self._operate(due_s)
        except _Abandoned:
            return
        finally:
            self._serving.remove(greenlet)

    def _abandon(self, greenlet: Any) -> None:
        if greenlet in self._serving:
            greenlet.throw(_Abandoned)

    def _operate(self, due_s: float) -> None:
        user = self._idle_users.pop() if self._idle_users else self._new_user()
        try:
            user.prepare(due_s)
            user.operate()
        except RequestFailed:
            gevent.sleep(0 if self._meter.period.rate else _PAUSE_AFTER_ERROR_S)
        finally:
            self._idle_users.append(user)

    def _catch_up(self) -> None:
        """Allow a moment for the backlog, and record the rest as failed."""
        duration_s = self._meter.period.duration_s
        grace_s = min(_CATCH_UP_S_MAX, max(_CATCH_UP_S_MIN, duration_s * _CATCH_UP_SHARE))
        self._wait_until(
            lambda: not self._schedule.backlog() or self._elapsed_s() > duration_s + grace_s
        )
        if backlog := self._schedule.backlog():
            self._schedule.taken_count = backlog.stop
            operation = self._meter.recording.operation(math.ceil(duration_s) - 1, QUEUED)
            operation.errors[NOT_SENT] += len(backlog)
            step = math.ceil(len(backlog) / _BACKLOG_GROUPS)
            for arrival in backlog[::step]:
                waited_ms = (self._elapsed_s() - self._schedule.offset_s(arrival)) * 1000
                operation.overdue.counts[bucket_of(waited_ms)] += min(step, backlog.stop - arrival)

    def _elapsed_s(self) -> float:
        return self._meter.clock() - self._meter.origin_s

    def _wait_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            gevent.sleep(_POLL_S)

    def _new_user(self) -> S3User:
        return FEATURE_USERS.get(self.work.plan.workload.feature, MixUser)(self.work)

    def _for_each(self, actions: Iterator[Callable[[Any], None]]) -> None:
        """Pass users to the actions in parallel, and stop at the first `LoadTestError`."""
        plan = self.work.plan
        errors: list[LoadTestError] = []

        def run() -> None:
            with closing(self._new_user()) as user:
                try:
                    while not errors and (action := next(actions, None)) is not None:
                        user.prepare()
                        action(user)
                except LoadTestError as error:
                    errors.append(error)

        count = min(_SETUP_USERS_MAX, max(1, plan.share(plan.concurrency)))
        if plan.rate_max:  # Further users would only hold turns beyond the read-back's time limit.
            count = min(count, math.ceil(_SETUP_LATENCY_S * plan.rate_max / plan.worker_count))
        self._schedule.stagger()
        gevent.joinall([gevent.spawn(run) for _ in range(count)], raise_error=True)
        if errors:
            raise errors[0]


def _check_entry(user: S3User, entry: Entry) -> None:
    user.read(CHECK, entry.key, lambda: entry.allowed, version_id=entry.version_id)


def _usage() -> tuple[float, float, float]:
    """Return the current values of the fields of `WorkerLoad`."""
    waiting_s = 0.0
    with suppress(OSError):  # Only Linux reports the time spent waiting for a core.
        waiting_s = int(Path("/proc/self/schedstat").read_text().split()[1]) / 1e9
    return time.monotonic(), time.process_time(), waiting_s
