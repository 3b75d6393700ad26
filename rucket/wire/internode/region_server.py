"""The HTTP service that receives changes from other regions.

`rucket.model.messages.region_messages` defines the messages, `rucket.net.regions.region_client` is
the client, and `rucket.service.geo` applies the changes. Every caller has already authenticated
with a certificate issued for this deployment, which names the caller's region. `RegionsApp` admits
that region (`rucket.service.geo.receiving.acceptance`) before it reads a body or runs a route, so
no route checks the sender itself.
"""

from __future__ import annotations

import re
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import unquote

from rucket.model.errors import (
    CommitUnknownError,
    CorruptionError,
    OperatingError,
    OverloadedError,
    RegionRejectedError,
    StorageFullError,
    UnknownFormatError,
)
from rucket.model.messages.comparison_messages import CompareRequest
from rucket.model.messages.conflict_messages import ErasureRequest
from rucket.model.messages.key_messages import ConditionalWrite, KeyRequest
from rucket.model.messages.region_messages import (
    FORWARDED_BUCKET_PARAMETER,
    FORWARDED_HEADER,
    FORWARDED_SCHEME_HEADER,
    FORWARDED_TLS_PARAMETER,
    MESSAGE_SIZE_BYTES_MAX,
    PATH,
    PIECE_SIZE_BYTES_MAX,
    PROTOCOL_VERSION,
    Batch,
    MalformedMessageError,
    RegionHandshake,
    UploadRequest,
    decode_message,
    decode_piece,
    encode_message,
)
from rucket.ports.asgi import (
    FORWARDED_BUCKET,
    IS_FORWARDED,
    IS_OVER_CONNECTION_LIMIT,
    PEER_NAME,
    TLS_VERSION,
)
from rucket.service.bucket_replication.status import replication_watermarks
from rucket.service.context import GatewayContext
from rucket.service.geo.absence import respond_to_notice
from rucket.service.geo.comparison.responder import respond_to_comparison
from rucket.service.geo.membership.absences import find_absences, readmit
from rucket.service.geo.membership.closing import PeerReport, check_report
from rucket.service.geo.membership.joining import find_closure
from rucket.service.geo.permissions.grant_order import announced_position
from rucket.service.geo.progress.backlog import measure_backlog
from rucket.service.geo.progress.kept_data import release_for_space
from rucket.service.geo.progress.stream_notes import CONFIRMED, OUTDATED, STREAM_PREFIX
from rucket.service.geo.progress.watermarks import received_position, replicated_from_region
from rucket.service.geo.receiving.acceptance import accept_sender
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.geo.receiving.uploads import open_upload, store_piece
from rucket.service.geo.requests.conflict_erasure import erase_page
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.serving.gate import gate_of
from rucket.service.identity.root_key import root_key_checksum
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.state.cluster_version import cluster_version
from rucket.state.regions.serving import OPENING
from rucket.state.rules.bucket_merging import joined_region_name
from rucket.state.rules.stream_rules import stream_position
from rucket.wire.s3.malformed_requests import render_malformed_request

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.model.records import Record
    from rucket.ports.asgi import Application, HeaderPairs, Receive, Scope, Send
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.coordination import RegionCoordinator

IN_MEMORY_BYTES_MAX: Final = 256 * 1024 * 1024
IDLE_S_MAX: Final = 60.0

_FORWARDED: Final = FORWARDED_HEADER.encode()
_FORWARDED_SCHEME: Final = FORWARDED_SCHEME_HEADER.encode()
_UNKNOWN: Final = "the requested operation is unknown"
_STATUSES: Final[dict[type[Exception], HTTPStatus]] = {
    MalformedMessageError: HTTPStatus.BAD_REQUEST,
    RegionRejectedError: HTTPStatus.CONFLICT,
    StorageFullError: HTTPStatus.INSUFFICIENT_STORAGE,
    CorruptionError: HTTPStatus.INTERNAL_SERVER_ERROR,
    UnknownFormatError: HTTPStatus.INTERNAL_SERVER_ERROR,
    CommitUnknownError: HTTPStatus.SERVICE_UNAVAILABLE,
    OverloadedError: HTTPStatus.SERVICE_UNAVAILABLE,
    OperatingError: HTTPStatus.SERVICE_UNAVAILABLE,
}
"""The status for each error. The first match applies."""


class _RefusedError(Exception):
    """Rejects a request with an HTTP status and a reason."""

    def __init__(self, status: HTTPStatus, reason: str) -> None:
        super().__init__(reason)
        self.status = status


class AcceptedRequest(NamedTuple):
    """A request from a member of the deployment.

    Attributes:
        arguments: The groups of the route's path pattern.
    """

    context: ServiceContext
    sender: str
    arguments: tuple[str, ...]
    body: bytearray


class Route(NamedTuple):
    """An operation that other regions can request.

    Attributes:
        path: A regular expression for the path after `PATH`.
        respond: Returns the response message, or the bytes of the response.
    """

    method: str
    path: str
    respond: Callable[[AcceptedRequest], Awaitable[Record | bytes]]


async def _handshake(request: AcceptedRequest) -> RegionHandshake:
    context, stream = request.context, STREAM_PREFIX + request.sender
    with context.index.snapshot() as snapshot:
        joined = joined_region_name(snapshot)
        received = received_position(snapshot, request.sender)
        sent = stream_position(snapshot, stream)
        reported = replicated_from_region(snapshot, context.settings.other_regions)
        replicated = replication_watermarks(snapshot)
        version, epoch = cluster_version(snapshot), authorization_epoch(snapshot)
        announced = announced_position(snapshot, request.sender)
        confirmed_hlc = CONFIRMED.read(snapshot, stream)
        outdated_hlc = OUTDATED.read(snapshot, stream)
        closure = find_closure(snapshot, context.settings, context.clock.wall_ms())
        opening = OPENING.read(snapshot)
        absences = find_absences(snapshot, context.settings.other_regions)
    catch_up = closure or opening
    return RegionHandshake(
        PROTOCOL_VERSION,
        context.settings.region,
        joined,
        context.clock.wall_ms(),
        received,
        reported,
        replicated,
        version,
        epoch,
        announced,
        0 if sent is None else sent.hlc,
        root_key_checksum(context.settings, context.settings.region_checksum_key),
        confirmed_hlc=confirmed_hlc,
        outdated_hlc=outdated_hlc,
        is_catching_up=closure is not None,
        catch_up_reason="" if catch_up is None else catch_up.reason,
        caught_up_ms=0 if opening is None else opening.opened_ms,
        absences=absences,
    )


async def _apply_changes(request: AcceptedRequest) -> Record:
    batch = decode_message(request.body, Batch)
    request.body.clear()  # Many requests wait for the disk at once, so each keeps only one copy.
    if batch.dependency_query is not None and batch.dependency_query.relay_to:
        return await _coordinator(request).dependencies.relay(batch)
    if batch.absence is not None:
        return await respond_to_notice(request.context, batch.absence)
    if batch.ends_absence_ms:
        await readmit(request.context, request.sender, batch.ends_absence_ms)
    if batch.outdated_hlc and batch.told is None:
        report = PeerReport(request.sender, batch.confirmed_hlc, batch.outdated_hlc)
        await check_report(request.context, report)
    return await IncomingChanges(request.context).apply(batch)


async def _open_upload(request: AcceptedRequest) -> Record:
    return await open_upload(request.context, decode_message(request.body, UploadRequest))


async def _store_piece(request: AcceptedRequest) -> bytes:
    name, upload_id, number = request.arguments
    location = name, bytes.fromhex(upload_id), int(number)
    data = decode_piece(request.body)
    request.body.clear()
    if not await store_piece(request.context, *location, data):
        raise _RefusedError(
            HTTPStatus.NOT_FOUND, "the upload does not exist in the receiving region"
        )
    return b""


async def _read_keys(request: AcceptedRequest) -> Record:
    return await _coordinator(request).keys.respond(decode_message(request.body, KeyRequest))


async def _commit_write(request: AcceptedRequest) -> Record:
    decisions, gate = _coordinator(request).decisions, gate_of(request.context)
    await gate.await_peers()
    if gate.is_closed():
        return decisions.refusal_while_closed()
    return await decisions.respond(decode_message(request.body, ConditionalWrite))


async def _compare(request: AcceptedRequest) -> Record:
    query = decode_message(request.body, CompareRequest)
    return await respond_to_comparison(request.context, query)


async def _erase_conflicts(request: AcceptedRequest) -> Record:
    return await erase_page(request.context, decode_message(request.body, ErasureRequest))


async def _report_backlog(request: AcceptedRequest) -> bytes:
    if not isinstance(request.context, GatewayContext):
        raise _RefusedError(HTTPStatus.NOT_FOUND, _UNKNOWN)
    return encode_message((await measure_backlog(request.context, request.sender)).report)


def _coordinator(request: AcceptedRequest) -> RegionCoordinator:
    if (coordinator := coordinator_of(request.context)) is None:
        raise _RefusedError(HTTPStatus.NOT_FOUND, _UNKNOWN)
    return coordinator


ROUTES: Final = (
    Route("GET", "", _handshake),
    Route("POST", "/changes", _apply_changes),
    Route("POST", "/uploads", _open_upload),
    Route("PUT", "/uploads/([0-9a-f]{48})/([0-9a-f]{32})/([0-9]{1,5})", _store_piece),
    Route("POST", "/keys", _read_keys),
    Route("POST", "/writes", _commit_write),
    Route("POST", "/compare", _compare),
    Route("POST", "/conflicts", _erase_conflicts),
    Route("POST", "/backlog", _report_backlog),
)


class RegionsApp:
    """The ASGI application for requests from other regions.

    Args:
        s3: the application that handles forwarded client requests.
        memory_bytes_max: replaces `IN_MEMORY_BYTES_MAX`.
    """

    def __init__(
        self, context: ServiceContext, s3: Application, memory_bytes_max: int | None = None
    ) -> None:
        self._memory_bytes_max = memory_bytes_max or IN_MEMORY_BYTES_MAX
        self._context = context
        self._s3 = s3
        self._reserved_bytes = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles a request."""
        is_forwarded = _FORWARDED in dict(scope["headers"])
        route, arguments = (None, ()) if is_forwarded else _find_route(scope)
        is_handshake = route is not None and not route.path
        sender, needs_join = scope.get(PEER_NAME, ""), route is not None and not is_handshake
        headers: HeaderPairs = []
        try:
            accept_sender(self._context, sender, needs_join=needs_join, is_handshake=is_handshake)
        except RegionRejectedError as error:
            status, body = HTTPStatus.CONFLICT, str(error).encode()
            if is_forwarded:  # The forwarding region passes the response on to an S3 client.
                status = HTTPStatus.SERVICE_UNAVAILABLE
                headers, body = render_malformed_request(status, str(error))
        else:
            if is_forwarded:
                await self._s3(_forwarded_scope(scope), receive, send)
                return
            status, body = await self._run(route, arguments, scope, receive)
        headers.append((b"content-length", b"%d" % len(body)))
        await send(
            {"type": "http.response.start", "status": status, "headers": headers, "body": body}
        )

    async def _run(
        self, route: Route | None, arguments: tuple[str, ...], scope: Scope, receive: Receive
    ) -> tuple[HTTPStatus, bytes]:
        if scope[IS_OVER_CONNECTION_LIMIT]:
            return HTTPStatus.SERVICE_UNAVAILABLE, b"too many connections"
        if route is None:
            return HTTPStatus.NOT_FOUND, _UNKNOWN.encode()
        try:
            body = bytearray() if route.method == "GET" else await self._read(scope, receive)
            request = AcceptedRequest(self._context, scope[PEER_NAME], arguments, body)
            response = await route.respond(request)
        except _RefusedError as error:
            return error.status, str(error).encode()
        except tuple(_STATUSES) as error:
            if isinstance(error, StorageFullError):
                with suppress(OperatingError):  # The sender's next attempt repeats this.
                    await release_for_space(self._context)
            status = next(each for kind, each in _STATUSES.items() if isinstance(error, kind))
            return status, str(error).encode()
        return HTTPStatus.OK, response if isinstance(response, bytes) else encode_message(response)

    async def _read(self, scope: Scope, receive: Receive) -> bytearray:
        """Reads the request body, if it fits within the size and memory limits."""
        text = next((value for name, value in scope["headers"] if name == b"content-length"), b"")
        size_bytes = int(text) if bytes(text).isdigit() else -1
        if not 0 <= size_bytes <= max(MESSAGE_SIZE_BYTES_MAX, PIECE_SIZE_BYTES_MAX) + 16:
            raise _RefusedError(
                HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "the request body is too large"
            )
        if self._reserved_bytes and self._reserved_bytes + size_bytes > self._memory_bytes_max:
            raise _RefusedError(
                HTTPStatus.SERVICE_UNAVAILABLE,
                "the receiving node has reached its memory limit for incoming data",
            )
        self._reserved_bytes += size_bytes
        try:
            body = bytearray()
            is_last = False
            while not is_last:
                try:
                    message = await self._context.tasks.within(IDLE_S_MAX, receive())
                except TimeoutError as error:
                    raise _RefusedError(
                        HTTPStatus.REQUEST_TIMEOUT, "timed out waiting for the request body"
                    ) from error
                if message["type"] != "http.request":
                    raise _RefusedError(HTTPStatus.BAD_REQUEST, "the request body is incomplete")
                body += message["body"]
                is_last = not message["more_body"]
            return body
        finally:
            self._reserved_bytes -= size_bytes


def _find_route(scope: Scope) -> tuple[Route | None, tuple[str, ...]]:
    path = scope["raw_path"].decode("latin-1").removeprefix(PATH)
    for route in ROUTES:
        if route.method == scope["method"] and (found := re.fullmatch(route.path, path)):
            return route, found.groups()
    return None, ()


def _forwarded_scope(scope: Scope) -> Scope:
    """Returns the scope of a forwarded request as the forwarding region received it."""
    headers = dict(scope["headers"])
    forwarded = headers[_FORWARDED].decode("latin-1")
    forwarded, _, tls_version = forwarded.partition(FORWARDED_TLS_PARAMETER)
    remote, has_bucket, bucket = forwarded.partition(FORWARDED_BUCKET_PARAMETER)
    host, _, port = remote.rpartition(":")
    scheme = headers.get(_FORWARDED_SCHEME, b"http").decode("latin-1")
    client = (host, int(port) if port.isdigit() else 0)
    scope = {**scope, "client": client, "scheme": scheme, IS_FORWARDED: True}
    if has_bucket:
        scope[FORWARDED_BUCKET] = unquote(bucket)
    scope[TLS_VERSION] = tls_version
    return scope
