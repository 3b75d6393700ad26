"""Connects a request and its response to a `RequestMeter`.

A request that another region has forwarded is not metered, because that region has counted it.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.model.errors import S3Error
from rucket.policy.requester import ANONYMOUS
from rucket.ports.asgi import IS_FORWARDED, USE_SMALL_BUFFERS
from rucket.service.authorization.decision import DecisionTrail
from rucket.service.limits.request_meter import RequestMeter
from rucket.service.limits.upload_floods import UploadFloods
from rucket.wire.s3.exchange import close_chunks
from rucket.wire.s3.protocol.copy_source import parse_copy_source
from rucket.wire.s3.routing import PREFLIGHT
from rucket.wire.sigv4.signature import ALGORITHM

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping

    from rucket.policy.requester import Requester
    from rucket.ports.disk import Buffer
    from rucket.service.limits.applicable_limits import Limit
    from rucket.service.limits.rate_limiter import RateLimiter
    from rucket.service.overload.admission_queue import AdmissionQueue
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.operation import S3Response

COPY_SOURCE: Final = "x-amz-copy-source"


class Metering:
    """Meters the requests of a gateway process."""

    def __init__(self, limiter: RateLimiter, queue: AdmissionQueue) -> None:
        self._limiter = limiter
        self._queue = queue
        self.floods = UploadFloods(limiter)

    def admit(
        self, exchange: Exchange, requester: Requester, headers: Mapping[str, str], operation: str
    ) -> None:
        """Applies the rate limits to an authenticated request. A second attempt is not charged.

        Raises:
            SlowDown: The request exceeds a limit.
        """
        if exchange.method == PREFLIGHT or exchange.scope.get(IS_FORWARDED):
            return
        is_form, source_bucket = operation == "PostObject", _source_bucket(headers)
        limits_of = self._limiter.limits_of
        if (meter := exchange.meter) is None:
            has_limits = limits_of(exchange.bucket, requester) or (
                source_bucket is not None and limits_of(source_bucket, requester)
            )
            if not (has_limits or is_form):
                return
            release_slot = partial(self._release_slot, exchange)
            meter = RequestMeter(
                self._limiter,
                exchange.method,
                exchange.bucket,
                release_slot,
                exchange.scope.get(USE_SMALL_BUFFERS),
            )
            exchange.meter = meter
        meter.admit(ANONYMOUS if is_form else requester, source_bucket)
        if exchange.trail is None:
            exchange.trail = DecisionTrail()
        exchange.trail.on_allowed = meter.access_allowed
        exchange.incoming.pace = meter.pace_upload

    def record_refusal(self, exchange: Exchange, limit: Limit) -> None:
        """Counts a refused upload toward a flood of the access key that has signed it."""
        if exchange.method == "PUT" and exchange.access_key_id and "expect" in exchange.headers:
            self.floods.record(f"{ALGORITHM} Credential={exchange.access_key_id}", limit)

    def _release_slot(self, exchange: Exchange) -> None:
        if exchange.ticket is not None:
            self._queue.leave(exchange.ticket)
            exchange.ticket = None


def _source_bucket(headers: Mapping[str, str]) -> str | None:
    if COPY_SOURCE in headers:
        with suppress(S3Error):  # The operation reports an invalid source.
            return parse_copy_source(headers[COPY_SOURCE]).bucket
    return None


async def pace_response(exchange: Exchange, meter: RequestMeter, response: S3Response) -> None:
    """Delays a short download, or replaces the body of a longer download with a paced body."""
    is_error = response.status >= HTTPStatus.BAD_REQUEST and not exchange.is_for_website
    if exchange.method != "GET" or is_error or (piece_bytes := meter.piece_size_bytes) is None:
        return
    body = response.body
    if not isinstance(body, bytes | bytearray | memoryview):
        response.body = _PacedBody(meter, b"", body)
    elif len(body) > piece_bytes:
        if not any(name == "content-length" for name, _ in response.headers):
            response.headers.append(("content-length", str(len(body))))
        response.body = _PacedBody(meter, body, None)
    elif body:
        await meter.pace_download(len(body))


class _PacedBody:
    """Sends a body in pieces that are small enough to keep the client from timing out.

    Unlike a generator, it can be closed before it is read.
    """

    def __init__(
        self, meter: RequestMeter, start: Buffer, chunks: AsyncIterator[Buffer] | None
    ) -> None:
        self._meter = meter
        self._unsent = memoryview(start)
        self._chunks = chunks

    def __aiter__(self) -> _PacedBody:
        return self

    async def __anext__(self) -> Buffer:
        while not self._unsent:
            if self._chunks is None:
                raise StopAsyncIteration
            self._unsent = memoryview(await anext(self._chunks))
        size_bytes = self._meter.piece_size_bytes or len(self._unsent)
        piece, self._unsent = self._unsent[:size_bytes], self._unsent[size_bytes:]
        await self._meter.pace_download(len(piece))
        return piece

    async def aclose(self) -> None:
        """Closes the original body."""
        if self._chunks is not None:
            await close_chunks(self._chunks)
