"""Request tracing: sampling, span recording and the queue of finished spans.

A request with a ``traceparent`` header joins that trace and is recorded if the trace is sampled. A
configurable fraction of the remaining requests start new traces. Finished spans wait in a bounded
queue until they are exported. When the queue is full, spans are dropped and counted, so requests
never block. Source: W3C Trace Context, level 2 (www.w3.org/TR/trace-context-2).
"""

from __future__ import annotations

import enum
import re
import threading
from collections import deque
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple, override

from rucket.ports.spans import NO_SPAN, Span

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.clock import Clock
    from rucket.ports.random import Random
    from rucket.ports.spans import Attribute

TRACE_PARENT: Final = "traceparent"
SPANS_MAX: Final = 4096
TEXT_LENGTH_MAX: Final = 1024

_TRACE_ID_SIZE_BYTES: Final = 16
_SPAN_ID_SIZE_BYTES: Final = 8
_RANDOM_SIZE_BYTES: Final = 7  # the trailing bytes of a trace ID, which samplers use
_SAMPLED: Final = 1
_NS_PER_S: Final = 1_000_000_000
_MS_PER_S: Final = 1000
_PARENT = re.compile(
    r"(?!ff)([0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(-[!-~]*)?"
)


class TraceParent(NamedTuple):
    """The remote parent span of a request. The IDs are hexadecimal."""

    trace_id: str
    span_id: str
    is_sampled: bool


def read_trace_parent(text: str) -> TraceParent | None:
    """Parses a ``traceparent`` header. Returns None for an invalid header, which is then
    ignored.
    """
    found = _PARENT.fullmatch(text)
    if found is None:
        return None
    version, trace_id, span_id, flags, rest = found.groups()
    if version == "00" and rest is not None:
        return None
    return TraceParent(trace_id, span_id, bool(int(flags, 16) & _SAMPLED))


@enum.unique
class SpanKind(enum.IntEnum):
    """The role of a span in a call. The values are the OTLP enum numbers."""

    SERVER = 2
    """The span covers an incoming request from another program."""

    CLIENT = 3
    """The span covers an outgoing call to another program or process."""


class FinishedSpan(NamedTuple):
    """A span that has ended.

    Attributes:
        parent_id: empty for the root span of a trace.
        started_ns, ended_ns: nanoseconds since the Unix epoch.
        error: the type of the failure, or empty on success.
    """

    trace_id: str
    span_id: str
    parent_id: str
    name: str
    kind: SpanKind
    started_ns: int
    ended_ns: int
    attributes: Mapping[str, Attribute]
    error: str


class SpanQueue:
    """A thread-safe queue of finished spans that are awaiting export."""

    def __init__(self, count_max: int = SPANS_MAX) -> None:
        self._count_max = count_max
        self._spans: deque[FinishedSpan] = deque()
        self._dropped_count = 0
        self._lock = threading.Lock()

    def add(self, span: FinishedSpan) -> None:
        """Appends a span, or drops it if the queue is full. Never blocks."""
        with self._lock:
            if len(self._spans) < self._count_max:
                self._spans.append(span)
            else:
                self._dropped_count += 1

    def peek(self, count_max: int) -> list[FinishedSpan]:
        """Returns the oldest spans without removing them."""
        with self._lock:
            return list(islice(self._spans, count_max))

    def remove(self, count: int) -> None:
        """Removes the `count` oldest spans."""
        with self._lock:
            for _ in range(count):
                self._spans.popleft()

    def take_dropped_count(self) -> int:
        """Returns the number of spans dropped since the last call."""
        with self._lock:
            count, self._dropped_count = self._dropped_count, 0
        return count


class RecordedSpan(Span):
    """A sampled span, which is queued for export when it ends.

    Attributes:
        name: the span's name. Both `name` and `attributes` may change until the span ends.
    """

    __slots__ = (
        *("_epoch_s", "_kind", "_parent_id", "_span_id", "_started_s", "_tracer"),
        *("attributes", "name", "trace_id"),
    )

    def __init__(
        self,
        tracer: Tracer,
        name: str,
        kind: SpanKind,
        trace_id: str,
        parent_id: str,
        epoch_s: float,
        attributes: Mapping[str, Attribute],
    ) -> None:
        self._tracer = tracer
        self.name = name
        self._kind = kind
        self.trace_id = trace_id
        self._span_id = tracer.random.token_bytes(_SPAN_ID_SIZE_BYTES).hex()
        self._parent_id = parent_id
        self._epoch_s = epoch_s
        self.attributes = dict(attributes)
        self._started_s = tracer.clock.monotonic_s()

    @property
    @override
    def headers(self) -> Mapping[str, str]:
        return {TRACE_PARENT: f"00-{self.trace_id}-{self._span_id}-{_SAMPLED:02x}"}

    @override
    def begin(self, name: str, attributes: Mapping[str, Attribute]) -> RecordedSpan:
        return RecordedSpan(
            self._tracer,
            name,
            SpanKind.CLIENT,
            self.trace_id,
            self._span_id,
            self._epoch_s,
            attributes,
        )

    @override
    def end(self, error: str = "") -> None:
        ended_s = self._tracer.clock.monotonic_s()
        self._tracer.queue.add(
            FinishedSpan(
                self.trace_id,
                self._span_id,
                self._parent_id,
                self.name,
                self._kind,
                int((self._epoch_s + self._started_s) * _NS_PER_S),
                int((self._epoch_s + ended_s) * _NS_PER_S),
                {name: _truncate(value) for name, value in self.attributes.items()},
                error,
            )
        )


def _truncate(value: Attribute) -> Attribute:
    """Truncates a string value, because clients can send values of any length."""
    return value[:TEXT_LENGTH_MAX] if isinstance(value, str) else value


class Tracer:
    """Decides which requests are traced.

    Args:
        sample_ratio: the probability, from 0 to 1, that a request with no parent starts a trace.
    """

    def __init__(self, clock: Clock, random: Random, queue: SpanQueue, sample_ratio: float) -> None:
        self.clock = clock
        self.random = random
        self.queue = queue
        self._sample_threshold = int(sample_ratio * (1 << (8 * _RANDOM_SIZE_BYTES)))

    def begin_request(
        self, name: str, trace_parent: str, *, may_start_trace: bool
    ) -> RecordedSpan | None:
        """Starts the span for an incoming request, or returns None if the request is not traced.

        Args:
            trace_parent: the request's ``traceparent`` header, or an empty string.
            may_start_trace: whether the request may start a new trace.
        """
        parent = read_trace_parent(trace_parent) if trace_parent else None
        if parent is None and may_start_trace:
            parent = self._new_trace()
        if parent is None or not parent.is_sampled:
            return None
        return self._begin(name, SpanKind.SERVER, parent, {})

    def begin_trace(self, name: str, attributes: Mapping[str, Attribute]) -> Span:
        """Starts the root span for a call that is not part of a request. Such calls are sampled at
        the same ratio as requests.
        """
        parent = self._new_trace()
        if not parent.is_sampled:
            return NO_SPAN
        return self._begin(name, SpanKind.CLIENT, parent, attributes)

    def _new_trace(self) -> TraceParent:
        trace_id = self.random.token_bytes(_TRACE_ID_SIZE_BYTES)
        chance = int.from_bytes(trace_id[-_RANDOM_SIZE_BYTES:], "big")
        return TraceParent(trace_id.hex(), "", chance < self._sample_threshold)

    def _begin(
        self, name: str, kind: SpanKind, parent: TraceParent, attributes: Mapping[str, Attribute]
    ) -> RecordedSpan:
        # The wall clock may step during a request, so all its spans use the offset from its start.
        epoch_s = self.clock.wall_ms() / _MS_PER_S - self.clock.monotonic_s()
        return RecordedSpan(self, name, kind, parent.trace_id, parent.span_id, epoch_s, attributes)


class BackgroundWork(Span):
    """The parent span for background work. Each child span starts a new trace if it is sampled."""

    def __init__(self, tracer: Tracer) -> None:
        self._tracer = tracer

    @property
    @override
    def headers(self) -> Mapping[str, str]:
        return {}

    @override
    def begin(self, name: str, attributes: Mapping[str, Attribute]) -> Span:
        return self._tracer.begin_trace(name, attributes)

    @override
    def end(self, error: str = "") -> None:
        """Does nothing, because background work never ends."""
