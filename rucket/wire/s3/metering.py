"""Connects a request and its response to a `RequestMeter`.

The region that forwards a request counts the request, its body and its response. The region that
executes a forwarded copy meters the copied data, which only that region sees.
"""

from __future__ import annotations

import re
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.model.errors import S3Error
from rucket.ports.asgi import IS_FORWARDED, SOCKET_BUFFER, USE_SMALL_BUFFERS
from rucket.service.authorization.decision import DecisionTrail
from rucket.service.limits.request_meter import MeteredRequest, RequestMeter
from rucket.service.limits.turns import ClientTraits
from rucket.service.limits.upload_floods import UploadFloods
from rucket.wire.http.headers import parse_number
from rucket.wire.s3.exchange import close_chunks
from rucket.wire.s3.protocol.copy_source import parse_copy_source
from rucket.wire.s3.routing import PREFLIGHT
from rucket.wire.sigv4.signature import ALGORITHM

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping

    from rucket.policy.requester import Requester
    from rucket.ports.disk import Buffer
    from rucket.service.limits.rate_limiter import RateLimiter
    from rucket.service.limits.turns import Turn
    from rucket.service.overload.admission_queue import AdmissionQueue
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.operation import S3Request, S3Response

COPY_SOURCE: Final = "x-amz-copy-source"

OBJECT_UPLOADS: Final = frozenset({"PostObject", "PutObject", "UploadPart"})

_ATTEMPT: Final = re.compile(r"\battempt=(\d{1,3})\b")
"""AWS's SDKs number their attempts in the header ``amz-sdk-request``."""


class Metering:
    """Meters the requests of a gateway process."""

    def __init__(self, limiter: RateLimiter, queue: AdmissionQueue) -> None:
        self._limiter = limiter
        self._queue = queue
        self.floods = UploadFloods(limiter)

    async def admit(
        self, exchange: Exchange, requester: Requester, headers: Mapping[str, str], operation: str
    ) -> None:
        """Applies the rate limits to an authenticated request. A second attempt is not charged.

        Raises:
            SlowDown: The request has waited for too long, or its queue is full.
        """
        source_bucket = _source_bucket(headers)
        is_forwarded = exchange.scope.get(IS_FORWARDED)
        if exchange.method == PREFLIGHT or (is_forwarded and source_bucket is None):
            return
        limits_of = self._limiter.limits_of
        if (meter := exchange.meter) is None:
            has_limits = limits_of(exchange.bucket, requester) or (
                source_bucket is not None and limits_of(source_bucket, requester)
            )
            if not has_limits:
                return
            meter = exchange.meter = self._create_meter(exchange, operation)
        if exchange.trail is None:
            exchange.trail = DecisionTrail()
        exchange.trail.on_allowed = meter.access_allowed
        if is_forwarded:
            meter.admit_forwarded(requester)
            return
        exchange.incoming.meter = meter
        await meter.admit(requester)

    async def admit_form(self, exchange: Exchange, request: S3Request) -> S3Request:
        """Like `admit`, for a form whose fields have been read. See `S3Request.admit_form`."""
        await self.admit(exchange, request.requester, {}, "PostObject")
        if exchange.meter is None:
            return request
        incoming = exchange.incoming
        exchange.meter.record_received(incoming.received_bytes, incoming.announced_bytes())
        return replace(request, meter=exchange.meter, trail=exchange.trail)

    def record_flood(self, exchange: Exchange, turn: Turn) -> None:
        """Counts an upload that a full queue has refused toward a flood of its access key."""
        if exchange.method == "PUT" and exchange.access_key_id and "expect" in exchange.headers:
            size_bytes = parse_number(exchange.headers.get("content-length", "")) or 0
            self.floods.record(f"{ALGORITHM} Credential={exchange.access_key_id}", turn, size_bytes)

    def _create_meter(self, exchange: Exchange, operation: str) -> RequestMeter:
        request = MeteredRequest(
            exchange.method,
            exchange.bucket,
            is_object_upload=operation in OBJECT_UPLOADS,
            client=_client_traits(exchange.headers),
            release_slot=partial(self._release_slot, exchange),
            use_small_buffers=exchange.scope.get(USE_SMALL_BUFFERS),
            socket_buffer=exchange.scope.get(SOCKET_BUFFER),
        )
        return RequestMeter(self._limiter, request)

    def _release_slot(self, exchange: Exchange) -> None:
        if exchange.ticket is not None:
            self._queue.leave(exchange.ticket)
            exchange.ticket = None


def _client_traits(headers: Mapping[str, str]) -> ClientTraits:
    attempt = _ATTEMPT.search(headers.get("amz-sdk-request", ""))
    agent = headers.get("user-agent", "")
    return ClientTraits(
        retry_count=0 if attempt is None else max(int(attempt[1]) - 1, 0),
        has_total_timeout=agent.startswith("duckdb/"),
        is_patient="Botocore/" in agent and "CRTS3NativeClient" not in agent,
        call_id=headers.get("amz-sdk-invocation-id", ""),
    )


def _source_bucket(headers: Mapping[str, str]) -> str | None:
    if COPY_SOURCE in headers:
        with suppress(S3Error):  # The operation reports an invalid source.
            return parse_copy_source(headers[COPY_SOURCE]).bucket
    return None


async def pace_response(exchange: Exchange, meter: RequestMeter, response: S3Response) -> None:
    """Delays a short download, or replaces the body of a longer download with a paced body."""
    is_error = response.status >= HTTPStatus.BAD_REQUEST and not exchange.is_for_website
    if exchange.method != "GET" or is_error or not meter.is_download_limited:
        return
    body = response.body
    length = next((value for name, value in response.headers if name == "content-length"), None)
    if not isinstance(body, bytes | bytearray | memoryview):
        response.body = _PacedBody(meter, b"", body, parse_number(length or "") or 0)
    elif body and (paid_bytes := await meter.pace_download(len(body), 0)) < len(body):
        if length is None:
            response.headers.append(("content-length", str(len(body))))
        response.body = _PacedBody(meter, body, None, 0, paid_bytes)


class _PacedBody:
    """Sends a body in pieces that are small enough to keep the client from timing out.

    Unlike a generator, it can be closed before it is read.

    Args:
        chunks_bytes: The total size of `chunks`, or 0 if it is unknown.
        paid_bytes: The part of `start` that has already been paced.
    """

    def __init__(
        self,
        meter: RequestMeter,
        start: Buffer,
        chunks: AsyncIterator[Buffer] | None,
        chunks_bytes: int,
        paid_bytes: int = 0,
    ) -> None:
        self._meter = meter
        self._unsent = memoryview(start)
        self._chunks = chunks
        self._unread_bytes = chunks_bytes
        self._paid_bytes = paid_bytes

    def __aiter__(self) -> _PacedBody:
        return self

    async def __anext__(self) -> Buffer:
        while not self._unsent:
            if self._chunks is None:
                raise StopAsyncIteration
            self._unsent = memoryview(await anext(self._chunks))
            self._unread_bytes -= len(self._unsent)
        size_bytes = self._paid_bytes or await self._meter.pace_download(
            len(self._unsent), self._unread_bytes
        )
        self._paid_bytes = 0
        piece, self._unsent = self._unsent[:size_bytes], self._unsent[size_bytes:]
        return piece

    async def aclose(self) -> None:
        """Closes the original body."""
        if self._chunks is not None:
            await close_chunks(self._chunks)
