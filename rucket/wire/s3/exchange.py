"""The ASGI state of a request and its response, independent of any S3 operation.

This module ensures that a client either receives a complete response or can detect that it is
incomplete. It also stops work for clients that have disconnected.
"""

from __future__ import annotations

import json
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.denials import DENIAL_HEADER, EXPLAIN_HEADER
from rucket.ports.asgi import CIPHER_SUITE, IS_OVER_CONNECTION_LIMIT, TLS_VERSION
from rucket.service.authorization.decision import DecisionTrail
from rucket.service.authorization.explanations import denial_of
from rucket.wire.s3.protocol.body import IncomingBytes

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping, Sequence

    from rucket.ports.asgi import HeaderPairs, Message, Receive, Scope, Send
    from rucket.ports.disk import Buffer
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.service.data.upload_memory import MemoryCharge
    from rucket.service.limits.request_meter import RequestMeter
    from rucket.service.overload.admission_queue import Ticket
    from rucket.wire.s3.protocol.operation import S3Response
    from rucket.wire.s3.protocol.request_observer import DeletedKey

DISCARDED_BYTES_MAX = 16 * 1024 * 1024
"""The maximum number of request body bytes to drain before sending an early response.

Draining the body ensures that the client reads the response.
"""

DISCARD_TIMEOUT_S = 5.0
REQUEST_ID: Final = b"x-amz-request-id"
REQUEST_ID_BYTES: Final = 8

_FORBIDDEN = 403
_CHUNKS_PER_YIELD = 8
_BUFFERS: Final = (bytes, bytearray, memoryview)
_WITHOUT_CONTENT_LENGTH = frozenset({204, 304})
_SERVER = (b"server", b"Rucket")
_CLOSE = (b"connection", b"close")
_CONTENT_LENGTH = b"content-length"

_FIELD_LENGTH_MAX: Final = 256
_HEADER_SIZE_BYTES_MAX: Final = 3072
"""The size limit for the header. By default, nginx rejects response headers over 4 KiB in total."""


class Exchange:
    """A request and its response.

    Attributes:
        operation, bucket, access_key_id, requester_id, error_code, status, deleted, form_key:
            values for the request report, set as they become known.
        started_s: the start time on the monotonic clock.
        turnaround_s: the time until the response started, or 0 if it never started.
        response_bytes: the number of body bytes sent so far.
        discarded_bytes_max: how much of an unwanted body is drained, so that the client sees the
            response.
        ticket: set while the request counts as in flight.
        memory: the charge for the request's body, if there is a body.
        meter: set if a rate limit may apply to the request.
        is_for_control: whether the request is for the S3 Control API.
        is_for_website: whether the request is for a website page instead of the S3 API.
        host_bucket: the bucket in the Host header. Empty for a path-style request.
        bucket_region: the region of the request's bucket. Empty if there is no bucket.
        remote: the client's address.
        cipher_suite, tls_version: the connection's TLS parameters. Empty without TLS.
        closes_connection: whether this is the last response on the connection.
        resolved_headers: the headers for the logs, if a source key lost its leading slash.
        form: the parameters of an IAM or STS request.
        trail: collects the authorization decisions. None unless the audit log is on, the client
            requests an explanation, or the request has a meter.
    """

    # Class-level defaults save work, because most requests set only a few of these.
    operation = "Unknown"
    bucket: str | None = None
    access_key_id = ""
    requester_id = ""
    error_code = ""
    status = 0
    turnaround_s = 0.0
    response_headers: Sequence[tuple[str, str]] = ()
    deleted: Sequence[DeletedKey] = ()
    form_key = ""
    response_bytes = 0
    discarded_bytes_max = DISCARDED_BYTES_MAX
    ticket: Ticket | None = None
    memory: MemoryCharge | None = None
    meter: RequestMeter | None = None
    is_for_control = False
    is_for_website = False
    host_bucket = ""
    bucket_region = b""
    form: Mapping[str, str] = MappingProxyType({})
    resolved_headers: Mapping[str, str] | None = None
    trail: DecisionTrail | None = None

    def __init__(self, context: ServiceContext, scope: Scope, receive: Receive, send: Send) -> None:
        self.started_s = context.clock.monotonic_s()
        self._tasks: Tasks = context.tasks
        self._send = send
        self.scope = scope
        self.method: str = scope["method"]
        self.scheme: str = scope["scheme"]
        self.raw_path: bytes = scope["raw_path"]
        self.raw_query: bytes = scope["query_string"]
        self.headers = decode_headers(scope["headers"])
        self.incoming = IncomingBytes(
            receive, self.headers, context.tasks, context.clock, context.settings
        )
        self.request_id = context.random.token_bytes(REQUEST_ID_BYTES).hex().upper()
        self.received_ms = context.clock.wall_ms()
        client = scope.get("client")
        self.remote = f"{client[0]}:{client[1]}" if client else ""
        self.cipher_suite: str = scope.get(CIPHER_SUITE, "")
        self.tls_version: str = scope.get(TLS_VERSION, "")
        self.closes_connection: bool = scope.get(IS_OVER_CONNECTION_LIMIT, False)
        if EXPLAIN_HEADER in self.headers:
            self.trail = DecisionTrail()

    @property
    def target(self) -> str:
        """The raw path and query, for logs."""
        raw = self.raw_path + b"?" + self.raw_query if self.raw_query else self.raw_path
        return raw.decode("latin-1")

    async def respond(self, response: S3Response, host_id: str) -> None:
        """Sends the response.

        Raises:
            ClientGoneError: the client disconnected before the response was complete.
            Exception: the body iterator failed. The client sees a broken connection, because the
                headers announced more bytes than were sent.
        """
        self.status = status = response.status
        self.response_headers = response.headers
        self.deleted = response.deleted
        if response.key:
            self.form_key, self.requester_id = response.key, response.requester_id
        headers = encode_response_headers(response, self.request_id, host_id, self.bucket_region)
        if status == _FORBIDDEN and self.trail is not None:
            headers += denial_header(self.trail, self.operation, self.headers)
        body = response.body
        if not isinstance(body, _BUFFERS):
            await self._stream(status, headers, body)
            return
        add_content_length(headers, status, len(body))
        if self.method == "HEAD":
            body = b""
        incoming = self.incoming
        if not incoming.has_ended and incoming.has_unread_bytes:
            await self._discard_rest()
        if self.closes_connection or not incoming.has_ended:
            headers.append(_CLOSE)
        await self._send(
            {"type": "http.response.start", "status": status, "headers": headers, "body": body}
        )
        self.response_bytes = len(body)

    async def _discard_rest(self) -> None:
        """Drains the rest of the request body if it is short.

        If any input is still unread once the response has been sent, the HTTP server closes the
        connection. A client that is still sending might then never see the response.
        """
        try:
            await self._tasks.within(
                DISCARD_TIMEOUT_S, self.incoming.discard(self.discarded_bytes_max)
            )
        except TimeoutError:
            return

    async def _stream(
        self,
        status: int,
        headers: list[tuple[bytes, bytes]],
        chunks: AsyncIterator[Buffer],
    ) -> None:
        count = 0
        # Send the headers with the first chunk, to avoid waking the client for the headers alone.
        message: Message = {"type": "http.response.start", "status": status, "headers": headers}
        try:
            async for chunk in chunks:
                await self._send({**message, "body": chunk, "more_body": True})
                message = {"type": "http.response.body"}
                self.response_bytes += len(chunk)
                count += 1
                if count % _CHUNKS_PER_YIELD == 0:
                    await self._tasks.sleep(0)  # keeps a fast client from starving other tasks
            await self._send({**message, "body": b"", "more_body": False})
        finally:
            await close_chunks(chunks)


async def close_chunks(chunks: AsyncIterator[Buffer]) -> None:
    """Closes an iterator, so that it frees its resources."""
    close = getattr(chunks, "aclose", None)
    if close is not None:
        await close()


def encode_response_headers(
    response: S3Response, request_id: str, host_id: str, bucket_region: bytes
) -> HeaderPairs:
    """Returns the headers of an operation, followed by the headers that every response has."""
    headers = _encode_headers(response.headers)
    headers += ((REQUEST_ID, request_id.encode()), (b"x-amz-id-2", host_id.encode()), _SERVER)
    if bucket_region:
        headers.append((b"x-amz-bucket-region", bucket_region))
    return headers


def add_content_length(headers: HeaderPairs, status: int, size_bytes: int) -> None:
    """Adds the length of a complete body, unless the operation has set it or must not."""
    if status not in _WITHOUT_CONTENT_LENGTH and _CONTENT_LENGTH not in dict(headers):
        headers.append((_CONTENT_LENGTH, b"%d" % size_bytes))


class _HeaderNames(dict[bytes, str]):
    """Decodes the names that recur in every request only once, which also keeps their hashes."""

    def __missing__(self, raw_name: bytes) -> str:
        name = raw_name.decode("latin-1")
        if len(raw_name) <= _CACHED_NAME_SIZE_BYTES_MAX:
            if len(self) >= _CACHED_NAME_COUNT_MAX:
                self.clear()
            self[raw_name] = name
        return name


_CACHED_NAME_COUNT_MAX: Final = 512
_CACHED_NAME_SIZE_BYTES_MAX: Final = 128
_HEADER_NAMES: Final = _HeaderNames()


def decode_headers(pairs: HeaderPairs) -> dict[str, str]:
    """Decodes the headers, which have lowercase names, and joins the values of repeated headers."""
    headers = {_HEADER_NAMES[name]: value.decode("latin-1") for name, value in pairs}
    if len(headers) < len(pairs):
        headers.clear()
        for raw_name, raw_value in pairs:
            name, value = raw_name.decode("latin-1"), raw_value.decode("latin-1")
            headers[name] = f"{headers[name]},{value}" if name in headers else value
    return headers


def _encode_headers(headers: Sequence[tuple[str, str]]) -> list[tuple[bytes, bytes]]:
    """Encodes headers as latin-1, like incoming headers.

    A value that latin-1 cannot represent is encoded as UTF-8 instead.
    """
    try:
        return [(name.encode(), value.encode("latin-1")) for name, value in headers]
    except UnicodeEncodeError:
        return [(name.encode(), _header_value(value)) for name, value in headers]


def _header_value(value: str) -> bytes:
    try:
        return value.encode("latin-1")
    except UnicodeEncodeError:
        return value.encode()


def denial_header(
    trail: DecisionTrail, operation: str, request_headers: Mapping[str, str]
) -> list[tuple[bytes, bytes]]:
    """Returns the header that explains why a request was denied.

    The list is empty unless the client asked for an explanation and is allowed to see it.

    Presigned URLs and form uploads get no explanation, because they are used by someone other than
    the signer.
    """
    is_signer = "authorization" in request_headers and operation != "PostObject"
    summary = trail.denial_in_own_account()
    if request_headers.get(EXPLAIN_HEADER) != "true" or not is_signer or summary is None:
        return []
    length = _FIELD_LENGTH_MAX
    while True:
        shortened = summary._replace(
            resource=_shorten(summary.resource, length),
            policy=_shorten(summary.policy, length),
            statement=_shorten(summary.statement, length),
        )
        value = json.dumps(msgspec.to_builtins(denial_of(shortened)), separators=(",", ":"))
        if len(value) <= _HEADER_SIZE_BYTES_MAX or length == 1:
            return [(DENIAL_HEADER.encode(), value.encode())]
        length //= 2


def _shorten(text: str, length: int) -> str:
    return text if len(text) <= length else f"{text[:length]}..."
