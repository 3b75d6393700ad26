"""Runs GetObject or HeadObject so that everything its response depends on is known.

The operation is the same function that the application runs, including its authorization. Only its
inputs differ:

- The request contains the requester, the target and `SELECTING_HEADERS`, but no time, client
  address or other header. A policy condition gets its value from the real request, and the value is
  recorded.
- The context contains the settings, and an index and blobs that record their reads. Any use of
  another port, such as the clock or the encryption keys, raises `NotIsolatedError`.

If an operation starts to use another port, it therefore becomes uncacheable instead of stale. The
request has no such guard. Its time is 0, and its scheme, client address, region and similar fields
are empty. An operation may use these fields only for requests that have an unlisted header.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn, cast

import msgspec

from rucket.ports.asgi import Fallback
from rucket.service.geo.requests.placement import is_read_here_first
from rucket.service.geo.serving.gate import gate_of
from rucket.state.rows import find_bucket
from rucket.wire.s3.isolation_errors import NotIsolatedError
from rucket.wire.s3.protocol.body import NO_BODY
from rucket.wire.s3.protocol.operation import S3Request
from rucket.wire.s3.protocol.request_conditions import RequestConditions
from rucket.wire.s3.resident_blobs import BODY_BYTES_MAX, BlobRange, ResidentBlobs

if TYPE_CHECKING:
    from collections.abc import Coroutine, Iterable, Mapping, Sequence

    from rucket.policy.policy_conditions import ConditionContext
    from rucket.policy.requester import Requester
    from rucket.ports.asgi import Peer
    from rucket.ports.disk import Buffer
    from rucket.ports.index import ReadSet, RecordingReader
    from rucket.service.context import ServiceContext
    from rucket.wire.http.request_target import QueryParameters, RequestTarget
    from rucket.wire.s3.protocol.operation import Route, S3Response

SELECTING_HEADERS: Final = ("host", "range", "if-match", "if-none-match", "x-amz-checksum-mode")
"""The request headers that the operation sees."""

NEUTRAL_HEADERS: Final = frozenset(
    """
    authorization date x-amz-content-sha256 x-amz-date x-amz-security-token
    amz-sdk-invocation-id amz-sdk-request amz-sdk-retry x-amz-te x-amz-user-agent user-agent
    content-length content-type x-amz-api-version
    accept accept-encoding accept-language cache-control connection cookie dnt pragma priority
    referer sec-ch-ua sec-ch-ua-mobile sec-ch-ua-platform sec-fetch-dest sec-fetch-mode
    sec-fetch-site sec-fetch-user upgrade-insecure-requests
    forwarded via x-forwarded-for x-forwarded-host x-forwarded-port x-forwarded-proto
    x-forwarded-tls-cipher x-forwarded-tls-version x-real-ip x-request-id
    traceparent tracestate x-amzn-trace-id
    """.split()
)
"""The headers that can affect a read only through its authentication or a policy condition.

Some SDKs describe the empty body of a GET. A request that has a body is never a plain read.
"""


class PlainRead(msgspec.Struct, frozen=True):
    """An authenticated read that has only `SELECTING_HEADERS` and `NEUTRAL_HEADERS`."""

    method: str
    raw_path: bytes
    target: RequestTarget
    query: QueryParameters
    headers: Mapping[str, str]
    requester: Requester
    peer: Peer
    received_ms: int


class ConditionRead(NamedTuple):
    """A condition key that a policy has tested, with the arguments of `RequestConditions`."""

    key: str
    prefix: str | None
    version_id: str | None
    etag: str | None
    is_listing: bool


class IsolatedResult(msgspec.Struct, frozen=True):
    """A response, and the inputs that it depends on besides the visible parts of the request.

    Attributes:
        conditions: the values that the policies have tested.
        blob_range: where the body was read, unless it came from a row.
    """

    response: S3Response
    body: Buffer
    blob_range: BlobRange | None
    rows: ReadSet
    conditions: Mapping[ConditionRead, Sequence[str] | None]


class IsolatedReads:
    """Runs the isolated reads of a gateway process, one at a time."""

    def __init__(self, context: ServiceContext, index: RecordingReader) -> None:
        self._index = index
        self._region = context.settings.region
        self._gate = gate_of(context)
        self._has_peer_regions = bool(context.peer_regions)
        self.blobs = ResidentBlobs(context.blobs)
        self._context = cast("ServiceContext", _IsolatedContext(context, index, self.blobs))
        self._read: PlainRead | None = None
        self._visible: S3Request | None = None
        self._conditions: dict[ConditionRead, Sequence[str] | None] = {}

    def run(self, route: Route, read: PlainRead) -> IsolatedResult:
        """Runs an operation to its end without yielding to the event loop.

        Raises:
            NotIsolatedError, UntrackedReadError: the application must serve the request.
            S3Error: the operation failed. The rows may not have been consistent, so this error
                must not be sent to the client.
        """
        headers, index = read.headers, self._index
        visible = {name: headers[name] for name in SELECTING_HEADERS if name in headers}
        if "authorization" in headers:  # Some headers are encoded differently for browsers.
            visible["authorization"] = ""
        self._read, self._conditions = read, {}
        self._visible = request = S3Request(
            read.method,
            read.target.bucket,
            read.target.key,
            read.query,
            visible,
            read.requester,
            NO_BODY,
            raw_path="",
            scheme="",
            host="",
            request_id="",
            read_condition=self._read_condition,
        )
        index.begin()
        if self._gate.is_closed(index):  # The recorded row ends all cached responses at a closure.
            raise NotIsolatedError(Fallback.REGION)
        if self._has_peer_regions:
            bucket = index.read(lambda snapshot: find_bucket(snapshot, request.bucket or ""))
            if bucket is not None and not is_read_here_first(self._context.settings, bucket):
                raise NotIsolatedError(Fallback.REGION)
        work = cast("Coroutine[object, None, S3Response]", route.run(request, self._context))
        try:
            work.send(None)
        except StopIteration as stop:
            response: S3Response = stop.value
        else:
            work.close()
            raise NotIsolatedError
        finally:
            self._read = self._visible = None
            blob_reads, self.blobs.reads = self.blobs.reads, []
        body, blob_range = response.body, None
        if not isinstance(body, bytes | bytearray | memoryview) or len(body) > BODY_BYTES_MAX:
            raise NotIsolatedError(Fallback.BLOB)
        if blob_reads:
            blob_range, data = blob_reads[0]
            if data is not body:  # The operation has decompressed it, for example.
                raise NotIsolatedError(Fallback.BLOB)
        rows = index.read_set()
        if not index.is_unchanged(rows):
            raise NotIsolatedError(Fallback.CHANGED)
        return IsolatedResult(response, body, blob_range, rows, self._conditions)

    def has_same_conditions(
        self, read: PlainRead, recorded: Iterable[tuple[ConditionRead, Sequence[str] | None]]
    ) -> bool:
        """Whether the recorded condition keys have the same values for another request."""
        request = self._real_request(read)
        return all(_values(request, condition) == values for condition, values in recorded)

    def _read_condition(self, asked: ConditionContext, key: str) -> Sequence[str] | None:
        assert isinstance(asked, RequestConditions), "only that class calls `read_condition`"
        if self._read is None or asked.request is not self._visible:
            raise NotIsolatedError  # The operation has changed the request.
        condition = ConditionRead(key, asked.prefix, asked.version_id, asked.etag, asked.is_listing)
        if condition not in self._conditions:
            self._conditions[condition] = _values(self._real_request(self._read), condition)
        return self._conditions[condition]

    def _real_request(self, read: PlainRead) -> S3Request:
        return S3Request(
            read.method,
            read.target.bucket,
            read.target.key,
            read.query,
            read.headers,
            read.requester,
            NO_BODY,
            raw_path=read.raw_path.decode("latin-1"),
            scheme=read.peer.scheme,
            host=read.headers.get("host", ""),
            request_id="",
            remote=read.peer.remote,
            received_ms=read.received_ms,
            tls_version=read.peer.tls_version,
            region=self._region,
        )


def _values(request: S3Request, condition: ConditionRead) -> Sequence[str] | None:
    return RequestConditions(request, *condition[1:]).values(condition.key)


class _Unavailable:
    """A port for streaming or decrypting an object's data. It may be passed on, but not used."""

    def __getattr__(self, name: str) -> NoReturn:
        raise NotIsolatedError(Fallback.BLOB)


class _IsolatedContext:
    """Takes the place of the `ServiceContext`."""

    def __init__(
        self, context: ServiceContext, index: RecordingReader, blobs: ResidentBlobs
    ) -> None:
        self.index = index
        self.blobs = blobs
        self.settings = context.settings
        self.readers = context.readers
        self.blob_streams = self.encryption = self.tasks = _Unavailable()
        self.upload_memory = _Unavailable()

    def __getattr__(self, name: str) -> NoReturn:
        raise NotIsolatedError
