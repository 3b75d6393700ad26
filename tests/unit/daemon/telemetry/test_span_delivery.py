"""How spans get to a collector, and what happens where they don't."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import pytest

from rucket.config.tables.tracing import TracingSettings
from rucket.daemon.telemetry.span_export import SpanExporter
from rucket.net.services import trace_collector
from rucket.net.services.trace_collector import CollectorTarget
from rucket.observe.metrics.server_metrics import TraceMetrics
from rucket.observe.tracing.traces import SpanQueue, Tracer
from rucket.runtime.system import SystemClock, SystemRandom
from tests.support.server import free_ports
from tests.support.trace_collector import TraceCollector
from tests.unit.observe.exposition import register

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


class _Sender:
    """A queue of spans, and what sends them."""

    def __init__(self, url: str) -> None:
        self.queue = SpanQueue(3)
        target = CollectorTarget(
            f"{url}/v1/traces", {"x-key": "s3cret"}, {"service.name": "rucket"}
        )
        metrics = TraceMetrics()
        self.registry = register(metrics)
        self.delivery = SpanExporter(self.queue, trace_collector.TraceCollector(target), metrics)

    def add(self, count: int) -> None:
        tracer = Tracer(SystemClock(), SystemRandom(), self.queue, 1.0)
        for _ in range(count):
            span = tracer.begin_request("request", "", may_start_trace=True)
            assert span is not None
            span.end()

    def count(self, outcome: str) -> float:
        sample = self.registry.get_sample_value("rucket_trace_spans_total", {"outcome": outcome})
        return sample or 0


@asynccontextmanager
async def _sender(url: str) -> AsyncIterator[_Sender]:
    sender = _Sender(url)
    yield sender
    await sender.delivery.close()


def test_spans_arrive_with_the_credentials_of_the_settings() -> None:
    """And all of them before the process ends."""

    async def send(url: str) -> _Sender:
        async with _sender(url) as sender:
            sender.add(2)
        return sender

    with TraceCollector() as collector:
        sender = asyncio.run(send(collector.url))

    assert [span.name for span in collector.spans] == ["request", "request"]
    assert collector.spans[0].maker == {"service.name": "rucket"}
    assert collector.headers[0]["x-key"] == "s3cret"
    assert sender.count("sent") == 2


@pytest.mark.parametrize(
    ("status", "answer", "refused"),
    [
        (400, b"{}", 3),
        (200, b'{"partialSuccess": {"rejectedSpans": "2", "errorMessage": "no"}}', 2),
        (200, b"no JSON", 0),
        (200, b'{"partialSuccess": ' + b"[" * 60_000, 0),
        (200, b'{"partialSuccess": {"rejectedSpans": "99999999999"}}', 3),
    ],
    ids=["all", "some", "not understood", "nested", "more than there are"],
)
def test_refused_spans_are_counted(status: int, answer: bytes, refused: int) -> None:
    """And not sent again."""

    async def send(url: str) -> _Sender:
        async with _sender(url) as sender:
            sender.add(3)
        return sender

    with TraceCollector() as collector:
        collector.status, collector.answer = status, answer
        sender = asyncio.run(send(collector.url))

    assert (sender.count("refused"), sender.count("sent")) == (refused, 3 - refused)
    assert collector.request_count == 1
    assert sender.queue.peek(1) == []


async def test_spans_wait_for_a_collector_that_is_away(caplog: pytest.LogCaptureFixture) -> None:
    """As many as there is room for; what is said of it is said once."""
    port = free_ports(1)[0]

    async with _sender(f"http://127.0.0.1:{port}") as sender:
        sender.add(5)
        assert not await sender.delivery.send_all()
        assert not await sender.delivery.send_all()
        assert len(sender.queue.peek(9)) == 3
        with TraceCollector(port) as collector:
            collector.status = 503
            assert not await sender.delivery.send_all()
            collector.status = 200
            assert await sender.delivery.send_all()
        assert len(collector.spans) == 3

    assert (sender.count("dropped"), sender.count("sent")) == (2, 3)
    assert [record.getMessage().split(": ")[1] for record in caplog.records] == [
        "collector 127.0.0.1 is not accepting spans",
        "collector 127.0.0.1 is accepting spans again",
    ]


@pytest.mark.parametrize(
    ("url", "used"),
    [
        ("http://127.0.0.1:4318", "http://127.0.0.1:4318/v1/traces"),
        ("https://otlp.example.com/", "https://otlp.example.com/v1/traces"),
        ("https://example.com/otlp/v1/traces", "https://example.com/otlp/v1/traces"),
    ],
)
def test_a_collector_has_the_usual_path(url: str, used: str) -> None:
    """Unless it is given one."""
    settings = TracingSettings(url=url, headers=("Authorization: Bearer a b:c",))
    assert settings.is_enabled
    assert settings.url == used
    assert settings.header_values() == {"authorization": "Bearer a b:c"}
    assert "Bearer" not in repr(settings)


@pytest.mark.parametrize(
    "values",
    [
        *({"url": url} for url in ("collector:4318", "ftp://a", "http://", "http://a:b@c", "//a")),
        *({"url": url} for url in ("http://a/?key=1", "http://a b", "http://169.254.169.254")),
        *({"sample_ratio": ratio} for ratio in (-0.1, 1.1, "some")),
        *({"headers": [text]} for text in ("x", "a b: c", "x: a\r\nb: c", "x:", "Host: a")),
    ],
)
def test_wrong_settings_are_refused(values: dict[str, object]) -> None:
    """Without a word of what may be secret."""
    with pytest.raises(ValueError, match=r"url|sample_ratio|headers"):
        TracingSettings(**values)
