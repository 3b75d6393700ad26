"""Times the requests of a worker, and detects stalls."""

from __future__ import annotations

import math
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Self

from loadtests.generator.transport import TIMEOUT, S3Error
from loadtests.generator.verification import WrongBytesError
from loadtests.plan import Period
from loadtests.recording import (
    AUXILIARY,
    PRELOAD,
    UNFINISHED,
    WRONG_BYTES,
    Recording,
    Stall,
    bucket_of,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence


class RequestFailed(Exception):
    """A request failed, and the failure has been recorded."""

    @property
    def is_throttled(self) -> bool:
        """Whether the store refused the request because it was busy."""
        return _is_throttled(self.__cause__)


def _is_throttled(failure: BaseException | None) -> bool:
    return isinstance(failure, S3Error) and failure.is_throttled


@dataclass(slots=True)
class _Activity:
    """The requests in flight to an endpoint, and the start of the wait for a success."""

    in_flight: int = 0
    waiting_since_s: float | None = None


class Meter:
    """Records requests. Outside a period, requests are counted but not timed.

    Attributes:
        success_count: The number of requests that have succeeded in any phase.
    """

    def __init__(
        self, endpoints: Sequence[str], clock: Callable[[], float] = time.perf_counter
    ) -> None:
        self.recording = Recording()
        self.period = Period(0)
        self.origin_s = clock()
        self.clock = clock
        self.success_count = 0
        self._activity = {endpoint: _Activity() for endpoint in endpoints}
        self.is_measuring = False

    def take_recording(self) -> Recording:
        """Return the results recorded since the previous call, and start a new recording."""
        recording, self.recording = self.recording, Recording()
        return recording

    def begin(self, period: Period) -> None:
        """Start a measurement."""
        self.period, self.origin_s, self.is_measuring = period, self.clock(), True
        for activity in self._activity.values():
            activity.waiting_since_s = None

    def end(self) -> None:
        """End the measurement, and record the stalls that lasted until now."""
        for endpoint in self._activity:
            self.note_progress(endpoint)
        self.is_measuring = False

    def note_progress(self, endpoint: str) -> None:
        """End the current stall of an endpoint."""
        activity, now_s = self._activity[endpoint], self.clock()
        if self.is_measuring and (since_s := activity.waiting_since_s) is not None:
            longest = self.recording.stalls.get(endpoint)
            if longest is None or now_s - since_s > longest.duration_s:
                self.recording.stalls[endpoint] = Stall(now_s - since_s, since_s - self.origin_s)
        activity.waiting_since_s = now_s if activity.in_flight else None

    def start(self, request: Request) -> None:
        """Note that a request is being sent."""
        activity, now_s = self._activity[request.endpoint], self.clock()
        request.started_s = min(request.started_s, now_s)
        activity.in_flight += 1
        if activity.waiting_since_s is None:
            activity.waiting_since_s = now_s

    def exclude(self, request: Request, wait: Callable[[], None]) -> None:
        """Wait between two pages of a request, without adding to its latency or to a stall."""
        activity, before_s = self._activity[request.endpoint], self.clock()
        activity.in_flight -= 1
        self.note_progress(request.endpoint)
        try:
            wait()
        finally:
            request.started_s += self.clock() - before_s
            self.start(request)

    def finish(self, request: Request, failure: BaseException | None) -> None:
        """Record the result of a request."""
        now_s, recording, period = self.clock(), self.recording, self.period
        self._activity[request.endpoint].in_flight -= 1
        error = "" if failure is None else self._error_code(failure)
        if not error:
            self.success_count += 1
            self.note_progress(request.endpoint)
        if (is_check := request.name in AUXILIARY) or not self.is_measuring:
            # The read-back replaces a throttled check, and reports what it could not verify.
            if not _is_throttled(failure):
                recording.record(-1, request.name if is_check else PRELOAD, 0, 0, error)
            elif not self._activity[request.endpoint].in_flight:
                self.note_progress(request.endpoint)
            return
        at_s = now_s - self.origin_s
        is_late, is_warm = at_s >= period.duration_s, at_s >= period.warm_up_s
        second = math.ceil(period.duration_s) - 1 if is_late else int(at_s)
        bucket = bucket_of((now_s - request.started_s) * 1000)
        operations = [recording.operation(second, request.name)]
        if is_warm or error:
            operations.append(recording.by_endpoint[request.endpoint])
        else:
            recording.by_endpoint[request.endpoint].unmeasured += 1
        for operation in operations:
            if error:
                operation.errors[error] += 1
                if error in (TIMEOUT, UNFINISHED):
                    operation.overdue.counts[bucket] += 1
            elif is_late:
                operation.unmeasured += 1
                operation.overdue.counts[bucket] += 1
            else:
                operation.latency.counts[bucket] += 1
                operation.bytes_moved += request.size_bytes
        if request.first_byte_s and is_warm:
            bucket = bucket_of((request.first_byte_s - request.started_s) * 1000)
            recording.first_byte[request.name].counts[bucket] += 1

    def _error_code(self, failure: BaseException) -> str:
        if isinstance(failure, S3Error):
            return failure.code
        if isinstance(failure, WrongBytesError):
            self.recording.add_mismatches([str(failure)])
            return WRONG_BYTES
        # Anything but an Exception means that the greenlet was stopped during the request.
        return type(failure).__name__ if isinstance(failure, Exception) else UNFINISHED


@dataclass(slots=True)
class Request:
    """A context that times a request, and converts any failure to `RequestFailed`.

    Attributes:
        started_s: The intended start. The actual start applies if it is earlier.
    """

    meter: Meter
    name: str
    endpoint: str
    started_s: float = math.inf
    size_bytes: int = 0
    first_byte_s: float = 0.0

    def __enter__(self) -> Self:
        self.meter.start(self)
        return self

    def __exit__(self, _: object, failure: BaseException | None, __: object) -> None:
        self.meter.finish(self, failure)
        if isinstance(failure, Exception):
            raise RequestFailed(f"{self.name} at {self.endpoint}: {failure}") from failure
