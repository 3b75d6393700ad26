"""The OTLP/JSON encoding of spans. Source: opentelemetry.io/docs/specs/otlp, ``trace.proto``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import msgspec

from rucket.model.encoding.decoders import json_decoder

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.observe.tracing.traces import FinishedSpan
    from rucket.ports.spans import Attribute

_SCOPE: Final = "rucket"
_ERROR: Final = 2


class _PartialSuccess(msgspec.Struct, rename="camel"):
    rejected_spans: str | int = 0  # OTLP/JSON encodes 64-bit integers as strings


class _Response(msgspec.Struct, rename="camel"):
    partial_success: _PartialSuccess = msgspec.field(default_factory=_PartialSuccess)


def encode_spans(resource: Mapping[str, Attribute], spans: Sequence[FinishedSpan]) -> bytes:
    """Encodes spans as an ``ExportTraceServiceRequest``.

    Args:
        resource: the attributes of the process that produced the spans.
    """
    scope = {"scope": {"name": _SCOPE}, "spans": [_encode_span(span) for span in spans]}
    resource_spans = {"resource": {"attributes": _attributes(resource)}, "scopeSpans": [scope]}
    return msgspec.json.encode({"resourceSpans": [resource_spans]})


def refused_count(response: bytes) -> int:
    """Returns the number of rejected spans reported in an ``ExportTraceServiceResponse``.

    Returns 0 if the response does not include that number.
    """
    try:
        return int(json_decoder(_Response).decode(response).partial_success.rejected_spans)
    except ValueError, RecursionError:
        return 0


def _encode_span(span: FinishedSpan) -> dict[str, Any]:
    attributes = {**span.attributes, "error.type": span.error} if span.error else span.attributes
    encoded: dict[str, Any] = {
        "traceId": span.trace_id,
        "spanId": span.span_id,
        "name": span.name,
        "kind": int(span.kind),
        "startTimeUnixNano": str(span.started_ns),
        "endTimeUnixNano": str(span.ended_ns),
        "attributes": _attributes(attributes),
    }
    if span.parent_id:
        encoded["parentSpanId"] = span.parent_id
    if span.error:
        encoded["status"] = {"code": _ERROR}
    return encoded


def _attributes(attributes: Mapping[str, Attribute]) -> list[dict[str, Any]]:
    return [
        {
            "key": name,
            "value": {"stringValue": value} if isinstance(value, str) else {"intValue": str(value)},
        }
        for name, value in attributes.items()
    ]
