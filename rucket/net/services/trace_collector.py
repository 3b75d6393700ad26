"""A client that exports spans to an OpenTelemetry collector with OTLP over HTTP."""

from __future__ import annotations

from dataclasses import dataclass, field
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeliveryFailedError
from rucket.net.clients.http_client import REQUEST_ERRORS, HttpClient
from rucket.observe.tracing.otlp import encode_spans, refused_count

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.observe.tracing.traces import FinishedSpan
    from rucket.ports.spans import Attribute

_TIMEOUT_S: Final = 5.0
_RESPONSE_SIZE_BYTES_MAX: Final = 64 * 1024
_RETRYABLE_STATUSES: Final = frozenset(
    {
        HTTPStatus.TOO_MANY_REQUESTS,
        HTTPStatus.BAD_GATEWAY,
        HTTPStatus.SERVICE_UNAVAILABLE,
        HTTPStatus.GATEWAY_TIMEOUT,
    }
)
"""The status codes after which the same spans may be sent again."""


@dataclass(frozen=True, slots=True)
class CollectorResponse:
    """A collector's response to an export request.

    Attributes:
        refused_count: the number of spans that the collector rejected permanently.
        reason: the reason for the rejection, if known.
    """

    refused_count: int
    reason: str = ""


@dataclass(frozen=True, slots=True)
class CollectorTarget:
    """The destination of exported spans.

    Attributes:
        url: the http or https URL, including the path.
        headers: extra request headers, which may contain credentials.
        resource: the attributes of this process.
    """

    url: str
    headers: Mapping[str, str] = field(repr=False)
    resource: Mapping[str, Attribute]


class TraceCollector:
    """Sends spans over a persistent connection."""

    def __init__(self, target: CollectorTarget) -> None:
        self._client = HttpClient(target.url, _TIMEOUT_S)
        self._headers = {
            **target.headers,
            "content-type": "application/json",
        }
        self._resource = target.resource
        self.host = self._client.host

    def export(self, spans: Sequence[FinishedSpan]) -> CollectorResponse:
        """Exports spans to the collector. This call blocks.

        Raises:
            DeliveryFailedError: the collector is temporarily unavailable or did not respond. It may
                have accepted the spans.
        """
        client = self._client
        body = encode_spans(self._resource, spans)
        try:
            status, response, *_ = client.send_request(
                "POST",
                client.path,
                self._headers,
                body,
                response_size_bytes_max=_RESPONSE_SIZE_BYTES_MAX,
            )
        except REQUEST_ERRORS as error:
            raise DeliveryFailedError(f"{type(error).__name__} {error}") from error
        if status in _RETRYABLE_STATUSES:
            raise DeliveryFailedError(f"the trace collector responded with status {status}")
        if status != HTTPStatus.OK:
            return CollectorResponse(
                len(spans), f"the trace collector responded with status {status}"
            )
        return CollectorResponse(min(refused_count(response), len(spans)))

    def close(self) -> None:
        """Closes the connection."""
        self._client.close()
