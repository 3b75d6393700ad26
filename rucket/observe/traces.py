"""Traces of requests: which are traced, their spans, and the queue of those that are over.

A request that comes with a ``traceparent`` belongs to that trace, and is recorded if the trace is;
of the others a share begins traces of their own. What is over waits in a bounded queue until
somebody takes it away; when that is full, spans are dropped and counted, and no request waits.

Source: W3C Trace Context, level 2 (www.w3.org/TR/trace-context-2).
"""

from __future__ import annotations

import enum
import re
import threading
from collections import deque
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

from typing_extensions import override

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
_RANDOM_SIZE_BYTES: Final = 7  # of a trace's id, at its end: what samplers go by
_SAMPLED: Final = 1
_NS_PER_S: Final = 1_000_000_000
_MS_PER_S: Final = 1000
_PARENT = re.compile(
    r"(?!ff)([0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(-[!-~]*)?"
)


class TraceParent(NamedTuple):
    """The span of another program that a request comes from; ids in hexadecimal."""

    trace_id: str
    span_id: str
    is_sampled: bool


def read_trace_parent(text: str) -> TraceParent | None:
    """The fields of a ``traceparent``; None where it can't be understood, as if there were none."""
    found = _PARENT.fullmatch(text)
    if found is None:
        return None
    version, trace_id, span_id, flags, rest = found.groups()
    if version == "00" and rest is not None:
        return None
    return TraceParent(trace_id, span_id, bool(int(flags, 16) & _SAMPLED))


@enum.unique
class SpanKind(enum.IntEnum):
    """The side of a call that a span is on, by OTLP's numbers."""

    SERVER = 2
    """It answers another program."""

    CLIENT = 3
    """It waits for another program, or another process."""


class FinishedSpan(NamedTuple):
    """A span that is over.

    Attributes:
        parent_id: empty for the first one of a trace.
        started_ns, ended_ns: since the epoch.
        error: what kind of failure it was; empty for none.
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
    """Spans that are over and haven't been sent yet. On any thread."""

    def __init__(self, count_max: int = SPANS_MAX) -> None:
        self._count_max = count_max
        self._spans: deque[FinishedSpan] = deque()
        self._dropped_count = 0
        self._lock = threading.Lock()

    def add(self, span: FinishedSpan) -> None:
        """Puts a span behind the others, or drops it. Doesn't wait."""
        with self._lock:
            if len(self._spans) < self._count_max:
                self._spans.append(span)
            else:
                self._dropped_count += 1

    def first(self, count_max: int) -> list[FinishedSpan]:
        """The oldest ones, which stay."""
        with self._lock:
            return list(islice(self._spans, count_max))

    def remove(self, count: int) -> None:
        """Takes the oldest ones away."""
        with self._lock:
            for _ in range(count):
                self._spans.popleft()

    def take_dropped_count(self) -> int:
        """How many were dropped since the last call."""
        with self._lock:
            count, self._dropped_count = self._dropped_count, 0
        return count


class RecordedSpan(Span):
    """A span that is kept.

    Attributes:
        name: may change until it is over, as `attributes`.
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
                {name: _cut(value) for name, value in self.attributes.items()},
                error,
            )
        )


def _cut(value: Attribute) -> Attribute:
    """A client may have sent anything."""
    return value[:TEXT_LENGTH_MAX] if isinstance(value, str) else value


class Tracer:
    """Decides which requests are traced.

    Args:
        sample_ratio: the share of requests without a trace that begin one, 0 to 1.
    """

    def __init__(self, clock: Clock, random: Random, queue: SpanQueue, sample_ratio: float) -> None:
        self.clock = clock
        self.random = random
        self.queue = queue
        self._random_end = int(sample_ratio * (1 << (8 * _RANDOM_SIZE_BYTES)))

    def begin_request(
        self, name: str, trace_parent: str, *, may_be_first: bool
    ) -> RecordedSpan | None:
        """The span of a request that has come in; None if it isn't traced.

        Args:
            trace_parent: what the request has in that header; empty for nothing.
            may_be_first: whether it may begin a trace of its own.
        """
        parent = read_trace_parent(trace_parent) if trace_parent else None
        if parent is None and may_be_first:
            parent = self._new_trace()
        if parent is None or not parent.is_sampled:
            return None
        return self._begin(name, SpanKind.SERVER, parent, {})

    def begin_trace(self, name: str, attributes: Mapping[str, Attribute]) -> Span:
        """The first span of a trace, for a call that no request has asked for. A share of them is
        recorded as of requests.
        """
        parent = self._new_trace()
        if not parent.is_sampled:
            return NO_SPAN
        return self._begin(name, SpanKind.CLIENT, parent, attributes)

    def _new_trace(self) -> TraceParent:
        trace_id = self.random.token_bytes(_TRACE_ID_SIZE_BYTES)
        chance = int.from_bytes(trace_id[-_RANDOM_SIZE_BYTES:], "big")
        return TraceParent(trace_id.hex(), "", chance < self._random_end)

    def _begin(
        self, name: str, kind: SpanKind, parent: TraceParent, attributes: Mapping[str, Attribute]
    ) -> RecordedSpan:
        # Clocks may step while a request runs: its spans have the time that it began at.
        epoch_s = self.clock.wall_ms() / _MS_PER_S - self.clock.monotonic_s()
        return RecordedSpan(self, name, kind, parent.trace_id, parent.span_id, epoch_s, attributes)


class BackgroundWork(Span):
    """Work outside of requests: each call in it may begin a trace."""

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
        """It has none."""
