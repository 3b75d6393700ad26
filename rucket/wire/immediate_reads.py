"""Serves small plain reads in the HTTP server's read callback, and caches their responses.

::

    plain? ─ admit ─ barrier ─ authenticate ─┬─ cached, and nothing has changed ──┬─ write ─ report
       │       │        │           │        └─ run the operation in isolation ───┘
       └───────┴────────┴───────────┴──────────────────┴──> the application serves the request

Only a cluster node without a lease needs the barrier (`rucket.wire.s3.shared_barriers`). If the
operation needs an index page from disk, a thread loads the row, and the operation runs once more.

On a busy gateway, uncached reads join a batch (`rucket.wire.s3.read_batches`) after their barrier.
The batch runs each step for all of its reads before the next step, which keeps the step's code in
the CPU cache. Every read still ends in `ImmediateReads._serve`, which sends and reports it.

This module decides nothing about permissions. It calls the application's authentication for every
request, and the application's operation for every response that it has not cached. It sends only
successful responses. In any other case it declines, and the application starts from the beginning.

A cached response is sent if the requester, the index rows and the condition values are those that
produced it (`rucket.wire.s3.isolated_reads`). A response is cached only if its rows were already in
memory, so a scan of a large bucket does not evict the frequently read objects. A body in a blob
is read again for each request (`rucket.wire.s3.resident_blobs`).
"""

from __future__ import annotations

import base64
import logging
import math
from contextlib import suppress
from typing import TYPE_CHECKING, Final
from weakref import ref

import msgspec
from msgspec.structs import replace

from rucket.model.errors import OperatingError, S3Error
from rucket.ports.asgi import Fallback
from rucket.ports.index import ColdPageError, Table, UntrackedReadError
from rucket.service.geo.requests.placement import allows_stale_reads
from rucket.state.rows import find_bucket, object_row_key
from rucket.wire.admin.api import ADMIN_BUCKETS
from rucket.wire.http.request_target import bucket_of_host, parse_query, resolve_path
from rucket.wire.minio import api as minio
from rucket.wire.s3.authentication import authenticate
from rucket.wire.s3.exchange import (
    decode_headers,
)
from rucket.wire.s3.isolated_reads import (
    NEUTRAL_HEADERS,
    SELECTING_HEADERS,
    IsolatedReads,
    PlainRead,
)
from rucket.wire.s3.isolation_errors import NotIsolatedError
from rucket.wire.s3.protocol.request_observer import RequestReport
from rucket.wire.s3.read_batches import ReadBatches
from rucket.wire.s3.request_ids import request_ids
from rucket.wire.s3.response_cache import CachedResponse, ResponseCache
from rucket.wire.s3.response_rendering import RenderHead, ResponseRenderer
from rucket.wire.s3.routing import find_route
from rucket.wire.s3.s3_control import is_s3_control
from rucket.wire.s3.shared_barriers import SharedBarriers
from rucket.wire.sigv4.canonical_request import SignedRequest

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.ports.asgi import HeaderPairs, Peer, WaitingRead
    from rucket.ports.disk import Buffer
    from rucket.ports.index import OffloadingReader, RecordingReader, Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.limits.rate_limiter import RateLimiter
    from rucket.service.overload.admission_queue import AdmissionQueue, Ticket
    from rucket.wire.http.request_target import RequestTarget
    from rucket.wire.s3.authentication import Authenticated
    from rucket.wire.s3.protocol.operation import Route
    from rucket.wire.s3.protocol.request_observer import RequestObserver
    from rucket.wire.s3.response_cache import CacheKey

SKIPPED_COUNT_MAX: Final = 60
"""After a failed attempt, up to this many uncached reads go straight to the application.

A failed attempt repeats work, so reads of large or missing objects would otherwise become slower.
"""

BUSY_GAP_S: Final = 0.001
"""An uncached read may join a batch if it arrives this soon after another connection's read."""

_PLAIN_HEADERS: Final = NEUTRAL_HEADERS.union(SELECTING_HEADERS)
_PLAIN_QUERIES: Final = {query: parse_query(query) for query in (b"", b"x-id=GetObject")}
"""The SDKs for Go and JavaScript name the operation in the query."""

_RESERVED_BUCKETS: Final = ADMIN_BUCKETS | {minio.BUCKET}

_logger = logging.getLogger(__name__)


class _Request(msgspec.Struct):
    """A plain read.

    Attributes:
        authenticated: set by the first attempt to serve the read, and never before its barrier.
        prepared: the response or the failure that the read's batch has produced.
    """

    signed: SignedRequest
    target: RequestTarget
    key: CacheKey
    peer: Peer
    started_s: float
    received_ms: int
    authenticated: Authenticated | None = None
    prepared: CachedResponse | ColdPageError | Fallback | None = None
    has_waited_for_disk: bool = False


class _WaitingRead(msgspec.Struct):
    """Implements `WaitingRead`. With a ticket, the request counts as in flight while it waits."""

    serve: Callable[
        [_Request, bytes, Callable[[bytes], None], Ticket | None], Fallback | WaitingRead | None
    ]
    request: _Request
    queue: AdmissionQueue
    ticket: Ticket | None
    started_s: float
    on_ready: Callable[[WaitingRead], None] | None = None
    error: Exception | None = None

    def end_wait(self, error: Exception | None) -> None:
        self.error = error
        if self.on_ready is not None:
            self.on_ready(self)
        if self.ticket is not None:
            self.queue.leave(self.ticket)

    def respond(
        self, date_line: bytes, write: Callable[[bytes], None]
    ) -> Fallback | WaitingRead | None:
        if self.error is not None:
            return Fallback.BARRIER
        outcome = self.serve(self.request, date_line, write, self.ticket)
        if type(outcome) is _WaitingRead and outcome.ticket is self.ticket:
            self.ticket = None  # The read keeps its ticket while it waits for its batch.
        return outcome


class ImmediateReads:
    """Implements `ImmediateResponder` for GetObject and HeadObject.

    Args:
        index: reads the same rows as ``context.index``.
        has_lease: returns whether a read barrier would return at once.
        clock_jump_ms: returns the size of an unconfirmed clock jump. During a jump, the application
            must see every request, because the clients' clocks can confirm the jump.
    """

    def __init__(
        self,
        context: ServiceContext,
        queue: AdmissionQueue,
        limiter: RateLimiter,
        observer: RequestObserver,
        index: RecordingReader,
        render_head: RenderHead,
        has_lease: Callable[[], bool],
        clock_jump_ms: Callable[[], int],
    ) -> None:
        self._context = context
        self._queue = queue
        self._limiter = limiter
        self._observer = observer
        self._index = index
        self._has_lease = has_lease
        self._clock_jump_ms = clock_jump_ms
        self._has_logged_bug = False
        self._isolated = IsolatedReads(context, index)
        self._offloading = None if context.index.without_waiting() else context.offloading_index
        cluster = context.cluster
        self._barriers = None if cluster is None else SharedBarriers(cluster, context.tasks)
        self._cache = ResponseCache()
        host_id = base64.b64encode(context.settings.node_id.encode()).decode()
        self._renderer = ResponseRenderer(render_head, host_id, context.settings.region)
        self._routes: dict[tuple[str, bytes], Route] = {}
        self._request_ids = request_ids(context.random)
        self._backoff_count = self._left_to_skip = 0
        self._batches = ReadBatches(context.tasks, self._serve_batch)
        self._last_remote = ""
        self._last_read_s = -math.inf

    def respond(
        self,
        method: str,
        target: bytes,
        headers: HeaderPairs,
        peer: Peer,
        date_line: bytes,
        write: Callable[[bytes], None],
    ) -> Fallback | WaitingRead | None:
        """See `ImmediateResponder.respond`."""
        clock = self._context.clock
        started_s = clock.monotonic_s()
        raw_path, _, raw_query = target.partition(b"?")
        if raw_query not in _PLAIN_QUERIES:
            return Fallback.TARGET
        if not self._queue.is_open(started_s):
            return Fallback.ADMISSION
        fields = decode_headers(headers)
        if not _PLAIN_HEADERS.issuperset(fields):
            return Fallback.HEADER
        # The access key only keeps the entries of different users apart. It proves nothing. It
        # ends at a slash in Signature Version 4, and at a colon in Version 2.
        credential = fields.get("authorization")
        if credential is not None:
            credential = credential.partition("/")[0].partition(":")[0]
        key = (method, target, credential, *map(fields.get, SELECTING_HEADERS))
        entry = self._cache.get(key)
        if entry is None and self._left_to_skip:
            self._left_to_skip -= 1
            return Fallback.BACKOFF
        if entry is None and self._is_index_cold():
            return Fallback.COLD_PAGE
        try:
            resolved = self._resolve(raw_path, fields) if entry is None else entry.target
            if resolved is None:
                return Fallback.TARGET
            barriers = self._barriers
            if barriers and (
                self._has_lease() or allows_stale_reads(self._context, resolved.bucket)
            ):
                barriers = None
        except Exception as error:  # noqa: BLE001 - the application repeats the request
            return self._fall_back(error)
        signed = SignedRequest(method, raw_path, raw_query, fields, peer.remote)
        request = _Request(signed, resolved, key, peer, started_s, clock.wall_ms())
        if barriers is None:
            return self._serve(request, date_line, write, None, entry)
        if (ticket := self._queue.try_enter(started_s)) is None:
            return Fallback.ADMISSION
        waiting = _WaitingRead(self._serve, request, self._queue, ticket, started_s)
        barriers.join(waiting.end_wait, started_s)
        return waiting

    def _serve(
        self,
        request: _Request,
        date_line: bytes,
        write: Callable[[bytes], None],
        ticket: Ticket | None,
        entry: CachedResponse | None = None,
    ) -> Fallback | WaitingRead | None:
        """Authenticates and serves a read for which the index is up to date."""
        if self._clock_jump_ms():
            return Fallback.CLOCK
        context, signed, resolved, key = self._context, request.signed, request.target, request.key
        method, raw_path, raw_query = signed.method, signed.raw_path, signed.raw_query
        fields, peer, received_ms = signed.headers, request.peer, request.received_ms
        if ticket is not None:
            entry = self._cache.get(key)
        if (prepared := request.prepared) is not None:
            request.prepared = None
            if isinstance(prepared, ColdPageError):
                return self._wait_for_row(request, prepared)
            if isinstance(prepared, Fallback):
                return prepared
        elif (
            entry is None
            and request.started_s - self._last_read_s <= BUSY_GAP_S
            and peer.remote != self._last_remote
            and not request.has_waited_for_disk
        ):
            waiting = _WaitingRead(self._serve, request, self._queue, ticket, request.started_s)
            if self._batches.try_join(waiting):
                self._last_read_s = context.clock.monotonic_s()
                return waiting
        try:
            if (authenticated := request.authenticated) is None:
                host_bucket = (resolved.bucket or "") if resolved.is_virtual_host else ""
                authenticated = authenticate(context, signed, received_ms, host_bucket)
                request.authenticated = authenticated
            requester, query = authenticated.requester, _PLAIN_QUERIES[raw_query]
            read = PlainRead(
                method, raw_path, resolved, query, fields, requester, peer, received_ms
            )
            if prepared is not None:  # The batch has just run the operation for this request.
                entry = prepared
            elif not (
                entry is not None
                and entry.requester() is requester
                and self._index.is_unchanged(entry.rows)
                and (
                    not entry.conditions
                    or self._isolated.has_same_conditions(read, entry.conditions)
                )
            ):
                if entry is not None:
                    self._cache.discard(key)
                if self._is_index_cold():
                    return Fallback.COLD_PAGE
                entry = self._run_operation(key, read, raw_query)
            body: Buffer | None = b""
            if entry.blob_range is not None:
                body = self._isolated.blobs.read_again(entry.blob_range)
            if body is None:
                return Fallback.BLOB
            limiter = self._limiter
            if (
                limiter.epoch_mark[0] != limiter.checked_mark
                or (resolved.bucket, requester.share_name, requester.canonical_id)
                not in limiter.unlimited
            ) and not limiter.try_read(resolved.bucket, requester, entry.body_size_bytes):
                return Fallback.RATE_LIMIT
        except ColdPageError as error:
            return self._wait_for_row(request, error)
        except Exception as error:  # noqa: BLE001 - the application repeats the request
            return self._fall_back(error)
        request_id = next(self._request_ids)
        parts = entry.status_line, date_line, entry.head, request_id.encode(), entry.tail, body
        write(b"".join(parts))
        if ticket is None:
            self._queue.count_immediate(requester.share_name, request.started_s)
        else:
            self._queue.identify(ticket, requester.share_name)
        duration_s = context.clock.monotonic_s() - request.started_s
        self._last_remote, self._last_read_s = peer.remote, request.started_s + duration_s
        self._observer.finished(
            RequestReport(
                finished_ms=received_ms + int(duration_s * 1000),
                request_id=request_id,
                remote=peer.remote,
                access_key_id=authenticated.access_key_id,
                operation=entry.operation,
                method=method,
                target=(raw_path + b"?" + raw_query if raw_query else raw_path).decode("latin-1"),
                status=entry.status,
                error_code="",
                request_bytes=0,
                response_bytes=entry.body_size_bytes,
                duration_s=duration_s,
                turnaround_s=duration_s,
                bucket=resolved.bucket or "",
                requester_id=requester.logged_name,
                headers=fields,
                response_headers=entry.headers,
                cipher_suite=peer.cipher_suite,
                tls_version=peer.tls_version,
                fallback=Fallback.COLD_PAGE if request.has_waited_for_disk else "",
            )
        )
        return None

    def _serve_batch(self, batch: list[_WaitingRead]) -> None:
        """Authenticates all reads, loads their rows, runs their operations, and then responds."""
        requests = [waiting.request for waiting in batch]
        for request in requests:
            target = request.target
            host_bucket = (target.bucket or "") if target.is_virtual_host else ""
            try:
                request.authenticated = authenticate(
                    self._context, request.signed, request.received_ms, host_bucket
                )
            except Exception as error:  # noqa: BLE001 - the application repeats the request
                request.prepared = self._failure_of(error)
        if self._is_index_cold():
            for request in requests:
                request.prepared = Fallback.COLD_PAGE
        else:
            self._preload_rows([each.target for each in requests if each.prepared is None])
            for request in requests:
                if request.authenticated is not None:
                    request.prepared = self._prepare(request, request.authenticated)
        for waiting in batch:
            waiting.end_wait(None)

    def _preload_rows(self, targets: list[RequestTarget]) -> None:
        index = self._index
        with suppress(Exception):  # An operation that needs an unreadable row fails on its own.
            names = {target.bucket or "": None for target in targets}
            buckets = index.read(lambda rows: {name: find_bucket(rows, name) for name in names})
            keys = [
                object_row_key(bucket.bucket_id, target.key or "")
                for target in targets
                if (bucket := buckets[target.bucket or ""]) is not None
            ]
            index.preload(Table.OBJECTS, keys)

    def _prepare(
        self, request: _Request, authenticated: Authenticated
    ) -> CachedResponse | ColdPageError | Fallback:
        signed = request.signed
        read = PlainRead(
            signed.method,
            signed.raw_path,
            request.target,
            _PLAIN_QUERIES[signed.raw_query],
            signed.headers,
            authenticated.requester,
            request.peer,
            request.received_ms,
        )
        try:
            return self._run_operation(request.key, read, signed.raw_query)
        except Exception as error:  # noqa: BLE001 - the application repeats the request
            return self._failure_of(error)

    def _failure_of(self, error: Exception) -> ColdPageError | Fallback:
        if isinstance(error, ColdPageError):
            return error.with_traceback(None)  # Its frames refer to the request.
        return self._fall_back(error)

    def _wait_for_row(self, request: _Request, error: ColdPageError) -> Fallback | WaitingRead:
        context, offloading = self._context, self._context.offloading_index
        if offloading is None or error.lookup is None or request.authenticated is None:
            return Fallback.COLD_PAGE
        if request.has_waited_for_disk:
            return Fallback.COLD_PAGE
        if (ticket := self._queue.try_enter(context.clock.monotonic_s())) is None:
            return Fallback.ADMISSION
        request.has_waited_for_disk = True
        self._queue.identify(ticket, request.authenticated.requester.share_name)
        waiting = _WaitingRead(self._serve, request, self._queue, ticket, request.started_s)
        context.tasks.spawn_essential(self._load_row(offloading, error.lookup, waiting), "cold row")
        return waiting

    async def _load_row(
        self, index: OffloadingReader, lookup: Callable[[Snapshot], object], waiting: _WaitingRead
    ) -> None:
        with suppress(
            Exception
        ):  # If the page stays unreadable, the application reports the error.
            await self._context.tasks.run_blocking(index.read, lookup)
        waiting.end_wait(None)

    def _fall_back(self, error: Exception) -> Fallback:
        """Classifies a failed attempt, and backs off if similar reads are likely to fail too."""
        fallback = _fallback_of(error)
        if fallback is Fallback.UNEXPECTED and not self._has_logged_bug:
            self._has_logged_bug = True
            _logger.warning(
                "The fast path for small reads failed, so the request takes the ordinary path. "
                "Please report this bug. rucket_read_fallbacks_total counts further failures.",
                exc_info=error,
            )
        if fallback is not Fallback.CHANGED:
            self._backoff_count = min(2 * self._backoff_count + 1, SKIPPED_COUNT_MAX)
            self._left_to_skip = self._backoff_count
        return fallback

    def _is_index_cold(self) -> bool:
        """Whether reading a row could block the event loop."""
        return self._offloading is not None and self._offloading.is_needed()

    def _resolve(self, raw_path: bytes, headers: Mapping[str, str]) -> RequestTarget | None:
        """Returns the object that a request addresses, or None if it may address anything else."""
        host_bucket = bucket_of_host(headers.get("host", ""), self._context.settings.host_names)
        if (host_bucket is not None and host_bucket.is_website) or is_s3_control(raw_path, headers):
            return None
        target = resolve_path(raw_path, host_bucket)
        # The meaning of a leading slash depends on the bucket.
        if not target.key or target.key[0] == "/" or target.bucket in _RESERVED_BUCKETS:
            return None
        return target

    def _run_operation(self, key: CacheKey, read: PlainRead, raw_query: bytes) -> CachedResponse:
        """Runs the operation and renders its response. See `IsolatedReads.run` for the errors."""
        if (route := self._routes.get((read.method, raw_query))) is None:
            route = find_route(read.method, read.target, read.query, {})  # The headers are neutral.
            self._routes[read.method, raw_query] = route
        result = self._isolated.run(route, read)
        response, body, blob_range = result.response, result.body, result.blob_range
        status_line, head, tail = self._renderer.render(response, len(body))
        entry = CachedResponse(
            ref(read.requester),
            result.rows,
            tuple(result.conditions.items()),
            read.target,
            route.name,
            response.status,
            status_line,
            head,
            tail + body,
            response.headers,
            len(body),
        )
        if not self._index.has_loaded_rows:
            cached = replace(entry, tail=tail, blob_range=blob_range) if blob_range else entry
            self._cache.put(key, cached)
        self._backoff_count = 0
        return entry


def _fallback_of(error: Exception) -> Fallback:
    match error:
        case NotIsolatedError():
            return error.fallback
        case UntrackedReadError():
            return Fallback.UNTRACKED
        case S3Error() | OperatingError():
            return Fallback.ERROR
        case _:
            return Fallback.UNEXPECTED
