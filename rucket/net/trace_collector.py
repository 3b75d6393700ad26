"""An OpenTelemetry collector, which takes spans by OTLP over HTTP."""

from __future__ import annotations

from dataclasses import dataclass, field
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeliveryFailedError
from rucket.net.http_client import FAILURES, HttpClient
from rucket.observe.otlp import encode_spans, refused_count

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.observe.traces import FinishedSpan
    from rucket.ports.spans import Attribute

_TIMEOUT_S: Final = 5.0
_ANSWER_SIZE_BYTES_MAX: Final = 64 * 1024
_PASSING: Final = frozenset(
    {
        HTTPStatus.TOO_MANY_REQUESTS,
        HTTPStatus.BAD_GATEWAY,
        HTTPStatus.SERVICE_UNAVAILABLE,
        HTTPStatus.GATEWAY_TIMEOUT,
    }
)
"""Answers after which the same spans may be sent again."""


@dataclass(frozen=True, slots=True)
class CollectorAnswer:
    """A collector's answer to spans.

    Attributes:
        refused_count: how many it doesn't take, for good.
        reason: why; empty if it says nothing of it.
    """

    refused_count: int
    reason: str = ""


@dataclass(frozen=True, slots=True)
class CollectorTarget:
    """Where spans go.

    Attributes:
        url: http or https, with its path.
        headers: sent with them; they may hold credentials.
        resource: attributes of this process.
    """

    url: str
    headers: Mapping[str, str] = field(repr=False)
    resource: Mapping[str, Attribute]


class TraceCollector:
    """Sends spans, over a connection that is kept."""

    def __init__(self, target: CollectorTarget) -> None:
        self._client = HttpClient(target.url, _TIMEOUT_S)
        self._headers = {
            "user-agent": "rucket",
            **target.headers,
            "content-type": "application/json",
        }
        self._resource = target.resource
        self.host = self._client.host

    def take(self, spans: Sequence[FinishedSpan]) -> CollectorAnswer:
        """Has the collector take spans. Blocks.

        Raises:
            DeliveryFailedError: it can't now, or there is no answer; it may have taken them.
        """
        client = self._client
        body = encode_spans(self._resource, spans)
        try:
            status, answer, *_ = client.ask(
                "POST",
                client.path,
                self._headers,
                body,
                answer_size_bytes_max=_ANSWER_SIZE_BYTES_MAX,
            )
        except FAILURES as error:
            raise DeliveryFailedError(f"{type(error).__name__} {error}") from error
        if status in _PASSING:
            raise DeliveryFailedError(f"it answers with status {status}")
        if status != HTTPStatus.OK:
            return CollectorAnswer(len(spans), f"it answers with status {status}")
        return CollectorAnswer(min(refused_count(answer), len(spans)))

    def close(self) -> None:
        """Ends the connection."""
        self._client.close()
