"""Forwards a client's request to another region.

The request keeps the client's signature, and the other region authenticates and authorizes it like
any other request. A region never forwards a request that it received from another region.
"""

from __future__ import annotations

from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import quote

from rucket.model.errors import RegionRejectedError, RegionUnreachableError, ServiceUnavailable
from rucket.model.messages.region_messages import FORWARDED_BUCKET_PARAMETER
from rucket.ports.regions import ForwardedRequest
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.sending.reachability import is_stream_unreachable, responsive_peers
from rucket.wire.s3.exchange import close_chunks
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.operation import S3Response

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from rucket.ports.regions import ForwardedResponse
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.operation import S3Request

_BODY_SIZE_BYTES_MAX: Final = 4 * 1024 * 1024
_RESPONSE_SIZE_BYTES_MAX: Final = 8 * 1024 * 1024
_READ_METHODS: Final = frozenset({"GET", "HEAD"})
_FAILED_READS: Final = frozenset(
    {
        HTTPStatus.NOT_FOUND,
        HTTPStatus.PRECONDITION_FAILED,
        HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE,
    }
)
_CORS_HEADERS: Final = ("access-control-", "vary")
"""The CORS headers that are removed from a forwarded response. This region adds its own CORS
headers to every response, and browsers reject duplicates.
"""


class BufferedBody(NamedTuple):
    """A small request body, both as the client sent it and with its framing removed."""

    raw: bytes
    document: bytes


async def buffer_body(
    exchange: Exchange, request: S3Request, size_bytes_max: int = _BODY_SIZE_BYTES_MAX
) -> BufferedBody:
    """Reads and verifies the body of a request that will be forwarded."""
    raw = exchange.incoming.recording = bytearray()
    document = await read_small_body(request.body, size_bytes_max)
    return BufferedBody(bytes(raw), document)


def region_unreachable_error(region: str) -> ServiceUnavailable:
    """Returns the error to send when a required region did not respond."""
    return ServiceUnavailable(
        f"This request depends on region {region}, which is unreachable. It has changed nothing "
        "unless the outage began during the request. Try again later. If that region is down and "
        f"has no clients, an operator can run `rucket geo away {region}`."
    )


async def forward(
    exchange: Exchange, context: ServiceContext, region: str, body: bytes
) -> S3Response:
    """Forwards a request with a buffered body. The body of the response is streamed.

    Raises:
        ServiceUnavailable: the region did not respond. It may have executed the request.
    """
    is_suspect = exchange.method in _READ_METHODS and context.index.read(
        lambda snapshot: is_stream_unreachable(snapshot, region)
    )
    try:
        return await _forward(exchange, context, region, body, is_watched=is_suspect)
    except (RegionRejectedError, RegionUnreachableError) as error:
        raise region_unreachable_error(region) from error


async def forward_if_responsive(
    exchange: Exchange, context: ServiceContext, region: str, body: bytes
) -> S3Response | None:
    """Forwards a read that can do without the region. Returns None if the region is unavailable."""
    coordinator = coordinator_of(context)
    if coordinator is not None and not responsive_peers(context, [coordinator.keys.peers[region]]):
        return None
    try:
        response = await _forward(exchange, context, region, body, is_watched=True)
        if response.status != HTTPStatus.SERVICE_UNAVAILABLE:
            return response
        await buffer_response(response)
    except RegionRejectedError, RegionUnreachableError:
        pass
    return None


async def _forward(
    exchange: Exchange, context: ServiceContext, region: str, body: bytes, *, is_watched: bool
) -> S3Response:
    tasks, coordinator = _pool(context, region), coordinator_of(context)
    request = _forwarded_request(exchange, body)
    send = partial(tasks.run_blocking, context.peer_regions[region].forward, request)
    if coordinator is None or not is_watched:
        response = await send()
    else:
        peer = coordinator.keys.peers[region]
        response = await peer.wait_while_responsive(send, partial(_close, tasks))
    if exchange.meter is not None and _shows_authorization(exchange, response.status):
        exchange.meter.authorized(exchange.bucket)
    return _response(tasks, response)


def _shows_authorization(exchange: Exchange, status: int) -> bool:
    """Whether a status proves that the other region has allowed the request."""
    if exchange.operation in {"GetObject", "HeadObject"} and status in _FAILED_READS:
        return True
    # DeleteObjects also succeeds if each of its keys is denied.
    return status < HTTPStatus.BAD_REQUEST and exchange.operation != "DeleteObjects"


def _close(tasks: Tasks, response: ForwardedResponse) -> None:
    tasks.spawn(tasks.run_blocking(response.close), "close answer")


async def forward_stream(exchange: Exchange, context: ServiceContext, region: str) -> S3Response:
    """Forwards a request and streams its body.

    The body is read only if the other region accepts the headers.

    Raises:
        ServiceUnavailable: the region did not respond. It may have executed the request.
    """
    tasks, incoming = _pool(context, region), exchange.incoming
    try:
        stream = await tasks.run_blocking(
            context.peer_regions[region].open_stream, _forwarded_request(exchange, b"")
        )
        try:
            if stream.wants_body and exchange.meter is not None:  # The region has authorized it.
                exchange.meter.authorized(exchange.bucket)
            while stream.wants_body and not incoming.has_ended:
                await tasks.run_blocking(stream.write, await incoming.read())
            response = await tasks.run_blocking(stream.finish)
        except BaseException:
            stream.abort()
            raise
    except (RegionRejectedError, RegionUnreachableError) as error:
        raise region_unreachable_error(region) from error
    return _response(tasks, response)


async def buffer_response(response: S3Response) -> S3Response:
    """Reads a forwarded response to its end, which frees its connection for the next request.

    Raises:
        RegionUnreachableError: the response is incomplete or too long.
    """
    chunks = response.body
    assert isinstance(chunks, _ForwardedBody), "the response comes from another region"
    body = bytearray()
    try:
        async for chunk in chunks:
            body += chunk
            if len(body) > _RESPONSE_SIZE_BYTES_MAX:
                raise RegionUnreachableError(
                    "the response from another region exceeds the size limit"
                )
    finally:
        await close_chunks(chunks)
    headers = [pair for pair in response.headers if pair[0].lower() != "content-length"]
    return S3Response(response.status, headers, bytes(body))


def _pool(context: ServiceContext, region: str) -> Tasks:
    coordinator = coordinator_of(context)
    return context.tasks if coordinator is None else coordinator.keys.peers[region].requests


def _forwarded_request(exchange: Exchange, body: bytes) -> ForwardedRequest:
    return ForwardedRequest(
        exchange.method,
        exchange.raw_path,
        exchange.raw_query,
        exchange.headers,
        body,
        exchange.remote + FORWARDED_BUCKET_PARAMETER + quote(exchange.host_bucket, safe=""),
        exchange.scheme,
        exchange.tls_version,
    )


def _response(tasks: Tasks, response: ForwardedResponse) -> S3Response:
    headers = [pair for pair in response.headers if not pair[0].lower().startswith(_CORS_HEADERS)]
    return S3Response(response.status, headers, _ForwardedBody(tasks, response))


class _ForwardedBody:
    """The body of a forwarded response. Unlike a generator, it can be closed before it is read."""

    def __init__(self, tasks: Tasks, response: ForwardedResponse) -> None:
        self._tasks = tasks
        self._upstream = response

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self

    async def __anext__(self) -> bytes:
        chunk = await self._tasks.run_blocking(self._upstream.read)
        if not chunk:
            raise StopAsyncIteration
        return chunk

    async def aclose(self) -> None:
        """Releases the connection, even if the client has disconnected."""
        _close(self._tasks, self._upstream)
