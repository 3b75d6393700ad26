"""Which requests are traced, and what is kept of them."""

from __future__ import annotations

import random

import pytest

from rucket.observe.tracing.traces import (
    TEXT_LENGTH_MAX,
    SpanQueue,
    TraceParent,
    Tracer,
    read_trace_parent,
)
from rucket.ports.spans import NO_SPAN, shared_span
from tests.unit.observe.clock import StandingClock

_TRACE = "0af7651916cd43dd8448eb211c80319c"
_SPAN = "b7ad6b7169203331"
_PARENT = f"00-{_TRACE}-{_SPAN}-01"


class _Random:
    def __init__(self) -> None:
        self._random = random.Random(1)

    def token_bytes(self, size_bytes: int) -> bytes:
        return self._random.randbytes(size_bytes)

    def uniform(self, low: float, high: float) -> float:
        return self._random.uniform(low, high)


def _tracer(sample_ratio: float = 1.0, count_max: int = 100) -> Tracer:
    return Tracer(StandingClock(), _Random(), SpanQueue(count_max), sample_ratio)


@pytest.mark.parametrize(
    ("text", "is_sampled"),
    [
        (_PARENT, True),
        (f"00-{_TRACE}-{_SPAN}-00", False),
        (f"00-{_TRACE}-{_SPAN}-03", True),
        (f"01-{_TRACE}-{_SPAN}-01", True),
        (f"01-{_TRACE}-{_SPAN}-01-what-a-later-version-adds", True),
    ],
)
def test_a_trace_parent_is_read(text: str, *, is_sampled: bool) -> None:
    """Those of later versions as well, as far as they are known."""
    assert read_trace_parent(text) == TraceParent(_TRACE, _SPAN, is_sampled)


@pytest.mark.parametrize(
    "text",
    [
        *("", "00", "garbage", _PARENT.upper(), f" {_PARENT}", f"{_PARENT}\n", f"{_PARENT}-x"),
        *(f"{_PARENT},{_PARENT}", f"ff{_PARENT[2:]}", _PARENT[:-1], "é" * 55, "0" * 100_000),
        f"00-{'0' * 32}-{_SPAN}-01",
        f"00-{_TRACE}-{'0' * 16}-01",
    ],
)
def test_garbage_is_no_trace_parent(text: str) -> None:
    """A request with it is as one without."""
    assert read_trace_parent(text) is None
    span = _tracer().begin_request("request", text, may_start_trace=True)
    assert span is not None
    assert span.trace_id != _TRACE
    assert _tracer().begin_request("request", text, may_start_trace=False) is None


def test_a_request_belongs_to_the_trace_it_comes_with() -> None:
    """If that is recorded, whatever share of others is."""
    tracer = _tracer(sample_ratio=0.0)
    span = tracer.begin_request("request", _PARENT, may_start_trace=True)
    assert span is not None
    span.begin("commit", {}).end("Trouble")
    span.end()

    below, above = tracer.queue.peek(10)

    assert {below.trace_id, above.trace_id} == {_TRACE}
    assert (above.parent_id, below.parent_id) == (_SPAN, above.span_id)
    assert (above.error, below.error) == ("", "Trouble")
    unsampled = _PARENT[:-1] + "0"
    assert _tracer().begin_request("request", unsampled, may_start_trace=True) is None


@pytest.mark.parametrize(("ratio", "low", "high"), [(0.0, 0, 0), (0.1, 70, 130), (1.0, 1000, 1000)])
def test_a_share_of_requests_is_traced(ratio: float, low: int, high: int) -> None:
    """About as many as the operator says."""
    tracer = _tracer(ratio)

    spans = [tracer.begin_request("request", "", may_start_trace=True) for _ in range(1000)]

    assert low <= sum(span is not None for span in spans) <= high


def test_spans_that_nobody_takes_are_dropped_and_counted() -> None:
    """The oldest ones stay, and what clients sent is cut off."""
    tracer = _tracer(count_max=3)
    for number in range(5):
        span = tracer.begin_request(str(number), "", may_start_trace=True)
        assert span is not None
        span.attributes["aws.s3.bucket"] = "b" * 100_000
        span.end()

    queue = tracer.queue

    assert [span.name for span in queue.peek(2)] == ["0", "1"]
    assert queue.peek(1)[0].attributes == {"aws.s3.bucket": "b" * TEXT_LENGTH_MAX}
    assert (queue.take_dropped_count(), queue.take_dropped_count()) == (2, 0)
    queue.remove(2)
    assert [span.name for span in queue.peek(9)] == ["2"]


def test_work_for_several_requests_is_in_the_trace_of_each() -> None:
    """And in no trace where none of them is traced."""
    tracer = _tracer()
    one, two = (tracer.begin_request("request", "", may_start_trace=True) for _ in range(2))
    assert one is not None
    assert two is not None

    shared_span([one, NO_SPAN, two]).begin("send replicas", {}).end()

    assert [span.trace_id for span in tracer.queue.peek(9)] == [one.trace_id, two.trace_id]
    assert shared_span([NO_SPAN, NO_SPAN]) is NO_SPAN
    assert shared_span([NO_SPAN, one]) is one
