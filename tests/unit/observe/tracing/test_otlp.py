"""Spans as collectors read them."""

from __future__ import annotations

from google.protobuf.json_format import Parse
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from rucket.observe.tracing.otlp import encode_spans
from rucket.observe.tracing.traces import FinishedSpan, SpanKind


def test_spans_are_written_as_the_schema_of_otlp_has_them() -> None:
    """Read by OpenTelemetry's own messages, which refuse fields that they don't know."""
    attributes = {"aws.s3.bucket": "photos", "http.response.status_code": 503}
    times = 1_700_000_000_123_456_789, 1_700_000_000_223_456_789
    span = FinishedSpan(
        "0a" * 16, "0b" * 8, "0c" * 8, "PutObject", SpanKind.SERVER, *times, attributes, "SlowDown"
    )

    request = ExportTraceServiceRequest()
    Parse(encode_spans({"service.name": "rucket"}, [span]), request)

    [made] = request.resource_spans
    assert [(each.key, each.value.string_value) for each in made.resource.attributes] == [
        ("service.name", "rucket")
    ]
    [read] = made.scope_spans[0].spans
    assert (read.name, read.kind, read.status.code) == ("PutObject", 2, 2)
    assert (read.start_time_unix_nano, read.end_time_unix_nano) == times
    assert [
        (each.key, each.value.string_value or each.value.int_value) for each in read.attributes
    ] == [*attributes.items(), ("error.type", "SlowDown")]
