"""An OpenTelemetry collector on loopback, which decodes and remembers the spans that it is sent."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, NamedTuple

from rucket.runtime.system import SystemClock
from tests.support.polling import wait_until
from tests.support.stub_server import StubHandler, StubServer

if TYPE_CHECKING:
    from collections.abc import Callable

WAIT_S_MAX = 30.0


class Span(NamedTuple):
    """A span, and the attributes of who made it."""

    trace_id: str
    span_id: str
    parent_id: str
    name: str
    kind: int
    duration_s: float
    attributes: dict[str, str | int]
    is_error: bool
    maker: dict[str, str | int]


class TraceCollector(StubServer):
    """To be used by `with`.

    Attributes:
        spans: all that were taken.
        headers: of the messages, by lower-case name.
        status: of its answers; other spans than those answered 200 are forgotten.
        answer: the document that it answers with.
    """

    def __init__(self, port: int = 0) -> None:
        super().__init__(_Handler, port=port)
        self.spans: list[Span] = []
        self.headers: list[dict[str, str]] = []
        self.status = 200
        self.answer = b"{}"
        self.request_count = 0

    def of_trace(self, trace_id: str) -> list[Span]:
        return [span for span in self.spans if span.trace_id == trace_id]

    def await_spans(
        self, trace_id: str, are_all: Callable[[list[Span]], object] = bool
    ) -> list[Span]:
        """The spans of a trace, once `are_all` is satisfied."""
        wait_until(
            lambda: are_all(self.of_trace(trace_id)),
            lambda: f"trace {trace_id} has more than {self.of_trace(trace_id)}",
            WAIT_S_MAX,
        )
        return self.of_trace(trace_id)

    def take(self, body: bytes) -> None:
        for made in json.loads(body)["resourceSpans"]:
            maker = _attributes(made["resource"]["attributes"])
            for scope in made["scopeSpans"]:
                self.spans += [_span(span, maker) for span in scope["spans"]]


def _span(span: dict[str, Any], maker: dict[str, str | int]) -> Span:
    duration_ns = int(span["endTimeUnixNano"]) - int(span["startTimeUnixNano"])
    assert abs(int(span["startTimeUnixNano"]) / 1e6 - SystemClock().wall_ms()) < 3_600_000
    return Span(
        span["traceId"],
        span["spanId"],
        span.get("parentSpanId", ""),
        span["name"],
        span["kind"],
        duration_ns / 1e9,
        _attributes(span["attributes"]),
        span.get("status", {}).get("code") == 2,
        maker,
    )


def _attributes(pairs: list[dict[str, Any]]) -> dict[str, str | int]:
    return {
        pair["key"]: pair["value"]["stringValue"]
        if "stringValue" in pair["value"]
        else int(pair["value"]["intValue"])
        for pair in pairs
    }


class _Handler(StubHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        collector = self.server
        assert isinstance(collector, TraceCollector)
        body = self.read_body()
        collector.request_count += 1
        if collector.status == 200:
            collector.headers.append({name.lower(): text for name, text in self.headers.items()})
            assert self.path == "/v1/traces"
            collector.take(body)
        self.respond(collector.status, collector.answer)
