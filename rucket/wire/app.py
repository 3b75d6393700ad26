"""The gateway's HTTP application, written as plain ASGI.

::

                                    ┌── website? ── page
    health? ─ admit ── resolve target ─┴ admin? account? ─ authenticate ─ route ─ refuse ─ operation
                │           └───────────────── S3Error ────────────────────┴────────┴──────────┤
            SlowDown                                                             response, or error

Little work is done before a request is shed or its signature is verified, and no body is read until
an operation has authorized the request. Every asynchronous call goes through the interfaces in
`rucket.ports`, so the same code runs in the simulator. The application does not depend on how data
is stored.
"""

from __future__ import annotations

import base64
import hashlib
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING
from urllib.parse import unquote

from rucket.model.errors import (
    InternalError,
    InvalidAccessKeyId,
    InvalidToken,
    MajorityLostError,
    MethodNotAllowed,
    OperatingError,
    S3Error,
    SlowDown,
    StorageFullError,
)
from rucket.model.handled_errors import release_frames
from rucket.policy.requester import ANONYMOUS
from rucket.ports.asgi import (
    ENDED_BARRIER,
    FALLBACK,
    FORWARDED_BUCKET,
    IS_RATE_LIMITED,
    KEEP_HEAD_OPEN,
    ClientGoneError,
    Fallback,
)
from rucket.service.geo.requests.placement import allows_stale_reads
from rucket.service.geo.requests.setting_changes import one_change
from rucket.service.geo.serving.gate import gate_of
from rucket.service.health_checks import HealthChecks
from rucket.service.index_prefetch import prefetch
from rucket.service.limits.rate_limiter import RateLimiter
from rucket.service.minority_reads import may_read_without_majority
from rucket.service.notifications.origins import caused_by
from rucket.service.open_readers import ReadAbortedError
from rucket.service.overload.administrators import is_administrator
from rucket.service.overload.admission_queue import AdmissionQueue
from rucket.service.s3.buckets import check_expected_owner
from rucket.service.settings_guard import guard_of
from rucket.service.upgrade_gate import UpgradeGate
from rucket.service.upload_memory import MemoryCharge
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.state.rows import find_bucket
from rucket.wire.admin import api as admin
from rucket.wire.admin.monitoring import PATHS_WITHOUT_QUORUM, try_to_catch_up
from rucket.wire.early_refusals import SHED_OPERATION, UploadRefusals
from rucket.wire.health import HEALTH_PREFIX, health_response
from rucket.wire.http.request_target import (
    NO_PARAMETERS,
    HostBucket,
    RequestTarget,
    bucket_of_host,
    parse_query,
    resolve_path,
)
from rucket.wire.http.url_headers import with_query_headers
from rucket.wire.iam import api as iam
from rucket.wire.iam.sts import reject_unsupported_action
from rucket.wire.immediate_reads import ImmediateReads
from rucket.wire.minio import api as minio
from rucket.wire.minio import errors as minio_errors
from rucket.wire.request_admission import ContendedAdmission, has_large_body, is_iam_request
from rucket.wire.s3 import s3_control
from rucket.wire.s3.authentication import authenticate, authenticate_iam_request
from rucket.wire.s3.cross_region.request_routing import execute_in_responsible_region
from rucket.wire.s3.early_headers import early_headers
from rucket.wire.s3.event_listening import LISTEN_OPERATION, listen
from rucket.wire.s3.exchange import Exchange, close_chunks
from rucket.wire.s3.metering import COPY_SOURCE, Metering, pace_response
from rucket.wire.s3.minio_extensions import refuse_minio_extensions
from rucket.wire.s3.objects.leading_slashes import SOURCE_HEADERS, resolve_request
from rucket.wire.s3.objects.object_request import prefetch_rows, with_resolved_version
from rucket.wire.s3.operational_errors import transient_error_response
from rucket.wire.s3.protocol.body import (
    NO_BODY,
    RequestBody,
    parse_declared_digests,
    read_small_body,
)
from rucket.wire.s3.protocol.cors import cors_headers
from rucket.wire.s3.protocol.error_document import marker_headers, render, status_of
from rucket.wire.s3.protocol.event_origin import origin_of
from rucket.wire.s3.protocol.operation import S3Request, S3Response
from rucket.wire.s3.protocol.put_guard import PutGuard, may_skip_barrier
from rucket.wire.s3.protocol.request_observer import (
    WEBSITE_OPERATION,
    QuietObserver,
    RequestObserver,
    RequestReport,
)
from rucket.wire.s3.protocol.unsupported_headers import refuse_unsupported_headers
from rucket.wire.s3.provisional_reads import is_plain_object_read, provisional_reads
from rucket.wire.s3.requester_check import confirm_requester
from rucket.wire.s3.routing import PREFLIGHT, find_route
from rucket.wire.s3.slow_responses import KEEPALIVE_INTERVAL_S, respond_with_keepalive
from rucket.wire.s3.website.endpoint import serve_error, serve_page
from rucket.wire.s3.website.error_pages import error_page
from rucket.wire.sigv4.canonical_request import SignedRequest

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from rucket.policy.requester import Requester
    from rucket.ports.asgi import Receive, Scope, Send, WaitingRead
    from rucket.ports.index import RecordingReader
    from rucket.service.context import GatewayContext, ServiceContext
    from rucket.service.limits.rate_limiter import SharedLimits
    from rucket.service.limits.request_meter import RequestMeter
    from rucket.wire.http.request_target import QueryParameters
    from rucket.wire.s3.protocol.operation import Body
    from rucket.wire.s3.request_audit import RequestAudit
    from rucket.wire.s3.response_rendering import RenderHead
    from rucket.wire.sigv4.signature import SigningContext

_DISCARDED_WHEN_SHEDDING_BYTES_MAX = 1024 * 1024
_RETRY_AFTER_S = "1"
_RETRY_AFTER_STATUS = 503
_ADMIN_PATHS_WITHOUT_QUORUM = PATHS_WITHOUT_QUORUM | {admin.CLUSTER_STATUS_PATH}
_ADMIN_OPERATION = "Admin"
_OPERATIONS_WITHOUT_CORS = frozenset({_ADMIN_OPERATION, minio.OPERATION, *iam.IAM_OPERATIONS})
_EXPECTED_OWNER = "x-amz-expected-bucket-owner"
_CONSISTENCY = "x-rucket-consistency"
_METHODS_WITHOUT_BODY = frozenset({"GET", "HEAD", "DELETE"})
_OBJECT_READS = frozenset({"GetObject", "HeadObject"})
_OBJECT_UPLOADS = frozenset({"PostObject", "PutObject", "UploadPart"})
"""The upload operations. They are authorized a second time when they commit or when their multipart
upload completes.
"""


def make_app(
    context: GatewayContext,
    observer: RequestObserver | None = None,
    keepalive_interval_s: float = KEEPALIVE_INTERVAL_S,
    audit: RequestAudit | None = None,
    is_cpu_bound: Callable[[], bool] | None = None,
    shared_limits: SharedLimits | None = None,
) -> S3Application:
    """Builds the ASGI application.

    Args:
        keepalive_interval_s: the keepalive interval during a slow copy or multipart completion.
        audit: None if the audit log is off.
        is_cpu_bound: see `AdmissionQueue`.
        shared_limits: see `RateLimiter`.
    """
    return S3Application(
        context,
        observer or QuietObserver(),
        keepalive_interval_s,
        audit,
        is_cpu_bound,
        shared_limits,
    )


class S3Application:
    """The ASGI application.

    Attributes:
        early_refusals: None with an audit log, because its records need the parsed request.
    """

    def __init__(
        self,
        context: GatewayContext,
        observer: RequestObserver,
        keepalive_interval_s: float,
        audit: RequestAudit | None,
        is_cpu_bound: Callable[[], bool] | None,
        shared_limits: SharedLimits | None = None,
    ) -> None:
        self._audit = audit
        self._context = context
        self._keepalive_interval_s = keepalive_interval_s
        self._observer = observer
        self._admin = admin.AdminApi(context)
        self._minio = minio.MinioApi(context)
        self._region = context.settings.region.encode()
        self._host_id = base64.b64encode(context.settings.node_id.encode()).decode()
        self._queue = AdmissionQueue(
            context.tasks, context.clock, context.settings.requests_in_flight_max, is_cpu_bound
        )
        self._limiter = RateLimiter(context, shared_limits)
        self._metering = Metering(self._limiter, self._queue)
        self._contended = ContendedAdmission(context, self._queue)
        self.early_refusals = (
            UploadRefusals(context, self._contended, observer, self._metering.floods)
            if audit is None
            else None
        )
        self._records_origins = bool(
            context.settings.notification_targets or context.settings.record_requesters
        )
        self._health = HealthChecks(context)
        self._gate = gate_of(context)
        self._upgrade_gate = context.singleton(UpgradeGate)
        self._provisional_reads = provisional_reads(context)

    def immediate_reads(
        self,
        index: RecordingReader,
        render_head: RenderHead,
        has_lease: Callable[[], bool],
        clock_jump_ms: Callable[[], int] = lambda: 0,
    ) -> ImmediateReads | None:
        """Returns a responder for small reads that shares this application's admission control.

        Returns None if reads get an audit record. See `ImmediateReads` for the arguments.
        """
        if self._audit is not None and self._audit.records_reads:
            return None
        return ImmediateReads(
            self._context,
            self._queue,
            self._limiter,
            self._observer,
            index,
            render_head,
            has_lease,
            clock_jump_ms,
        )

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles one request."""
        exchange = Exchange(self._context, scope, receive, send)
        if self._audit is not None:
            self._audit.begin(exchange)
        try:
            response = await self._response_for(exchange, self._dispatch(exchange))
            if "origin" in exchange.headers and exchange.operation not in _OPERATIONS_WITHOUT_CORS:
                response.headers += cors_headers(
                    self._context, exchange.bucket, exchange.method, exchange.headers
                )
            await self._respond(exchange, response)
        finally:
            if exchange.meter is not None:
                exchange.meter.close()
                # A limit's delay must not look like a slow server to alerts and background jobs.
                exchange.started_s += exchange.meter.waited_s
            if exchange.ticket is not None:
                self._queue.leave(exchange.ticket)
            if exchange.memory is not None:
                exchange.memory.release()
            if self._audit is not None:
                self._audit.finish(exchange)
            self._observer.finished(
                RequestReport(
                    finished_ms=self._context.clock.wall_ms(),
                    request_id=exchange.request_id,
                    remote=exchange.remote,
                    access_key_id=exchange.access_key_id,
                    operation=exchange.operation,
                    method=exchange.method,
                    target=exchange.target,
                    status=exchange.status,
                    error_code=exchange.error_code,
                    request_bytes=exchange.incoming.received_bytes,
                    response_bytes=exchange.response_bytes,
                    duration_s=exchange.turnaround_s
                    if exchange.operation == LISTEN_OPERATION
                    else self._context.clock.monotonic_s() - exchange.started_s,
                    turnaround_s=exchange.turnaround_s,
                    bucket=exchange.bucket or "",
                    requester_id=exchange.requester_id,
                    headers=exchange.resolved_headers or exchange.headers,
                    response_headers=exchange.response_headers,
                    cipher_suite=exchange.cipher_suite,
                    tls_version=exchange.tls_version,
                    deleted=exchange.deleted,
                    form_key=exchange.form_key,
                    fallback=scope.get(FALLBACK, Fallback.DISABLED)
                    if exchange.operation in _OBJECT_READS
                    else "",
                )
            )

    async def _response_for(self, exchange: Exchange, work: Awaitable[S3Response]) -> S3Response:
        """Awaits `work` and converts any exception to an error response."""
        try:
            return await work
        except Exception as error:  # noqa: BLE001 - top-level handler, which must send a response
            response = self._error_response(exchange, self._client_error(exchange, error))
            release_frames(error)
            return response

    def _client_error(self, exchange: Exchange, error: Exception) -> S3Error:
        """Returns the error that the client receives, and reports an unexpected error."""
        if isinstance(error, InvalidAccessKeyId | InvalidToken):
            # A region that is catching up may not have received the credentials yet.
            return self._gate.refusal() or guard_of(self._context).unknown_key_refusal() or error
        if isinstance(error, S3Error):
            return error
        transient_error = (
            transient_error_response(error) if isinstance(error, OperatingError) else None
        )
        if transient_error is None:
            self._observer.crashed(exchange.request_id, exchange.operation, error)
        if isinstance(error, StorageFullError) and self._context.cluster is not None:
            exchange.closes_connection = True  # so that a retry can reach another node
        return transient_error or InternalError()

    async def _respond(self, exchange: Exchange, response: S3Response) -> None:
        exchange.turnaround_s = self._context.clock.monotonic_s() - exchange.started_s
        try:
            if exchange.meter is not None:
                await self._apply_limits_to_response(exchange, exchange.meter, response)
            if exchange.method == "HEAD" and not isinstance(
                response.body, bytes | bytearray | memoryview
            ):
                await close_chunks(response.body)
                response.body = b""
            await exchange.respond(response, self._host_id)
        except ClientGoneError as error:
            exchange.error_code = "ClientDisconnected"
            release_frames(error)
        except ReadAbortedError as error:
            exchange.error_code = self._client_error(exchange, error).code
            release_frames(error)
            # The abort is deliberate and has been logged. This error only closes the connection.
            raise ClientGoneError("the download was aborted") from None
        except Exception as error:  # noqa: BLE001 - top-level handler; the connection is aborted
            exchange.error_code = InternalError.code
            self._observer.crashed(exchange.request_id, exchange.operation, error)
            release_frames(error)

    async def _apply_limits_to_response(
        self, exchange: Exchange, meter: RequestMeter, response: S3Response
    ) -> None:
        exchange.turnaround_s = max(exchange.turnaround_s - meter.waited_s, 0.0)
        exchange.incoming.pace = None  # A body that is only drained uses no allowance.
        if response.status != HTTPStatus.FORBIDDEN:
            meter.not_denied()
        if meter.refused_by is not None:
            self._metering.record_refusal(exchange, meter.refused_by)
            exchange.scope[IS_RATE_LIMITED] = True
            exchange.discarded_bytes_max = _DISCARDED_WHEN_SHEDDING_BYTES_MAX
        elif exchange.operation != LISTEN_OPERATION:
            await pace_response(exchange, meter, response)

    async def _dispatch(self, exchange: Exchange) -> S3Response:
        host_bucket = self._bucket_of_host(exchange)
        if host_bucket is not None:
            exchange.host_bucket = host_bucket.name
        exchange.is_for_website = host_bucket is not None and host_bucket.is_website
        if host_bucket is None and exchange.raw_path.startswith(HEALTH_PREFIX):
            exchange.operation = "Health"
            return await health_response(
                self._health, exchange.method, exchange.raw_path, exchange.raw_query
            )
        if not exchange.closes_connection:
            exchange.ticket = self._queue.try_enter(exchange.started_s)
        if exchange.ticket is None:
            await self._admit_under_contention(exchange)
        if self._upgrade_gate.is_closed:
            is_monitoring = host_bucket is None and exchange.raw_path in _ADMIN_PATHS_WITHOUT_QUORUM
            await self._upgrade_gate.wait(
                is_diagnostic=is_monitoring or _is_sts_without_quorum(exchange)
            )
        if self._gate.is_asking:
            await self._gate.await_peers()
        if not exchange.is_for_website:
            exchange.is_for_control = s3_control.is_s3_control(exchange.raw_path, exchange.headers)
        if exchange.is_for_control:
            target = s3_control.resource_of(exchange.raw_path)
        else:
            target = resolve_path(exchange.raw_path, host_bucket)
        is_path_style = not (target.is_virtual_host or target.is_control)
        if is_path_style and target.bucket == minio.BUCKET and target.key:
            return await self._serve_minio_api(exchange, target.key)
        is_for_admin = is_path_style and target.bucket in admin.ADMIN_BUCKETS
        if is_for_admin:
            exchange.operation = _ADMIN_OPERATION
        is_for_s3 = not (is_for_admin or exchange.is_for_website or exchange.is_for_control)
        if exchange.method == "PUT" and target.key and is_for_s3:
            return await self._put(exchange, target)
        cluster = self._context.cluster
        if (is_for_admin and exchange.raw_path in PATHS_WITHOUT_QUORUM) or (
            target.bucket is None and _is_sts_without_quorum(exchange)
        ):
            await try_to_catch_up(self._context)
        elif cluster is not None and not self._is_local_read(exchange, target.bucket):
            reads = self._provisional_reads
            if reads is not None and is_for_s3 and is_plain_object_read(exchange, target):
                attempt = partial(self._serve_s3_operation, exchange, target)
                return await reads.serve(attempt, partial(self._forget_attempt, exchange))
            try:
                if not _has_passed_barrier(exchange):
                    await cluster.read_barrier()
            except MajorityLostError:
                is_iam = target.bucket is None and is_iam_request(exchange)
                is_read = exchange.method in {"GET", "HEAD"} and not (is_for_admin or is_iam)
                if not (is_read and may_read_without_majority(self._context)):
                    raise
        if exchange.is_for_website:
            return await self._serve_website(exchange, target)
        if is_for_admin:
            return await self._serve_admin_api(exchange, target)
        if target.bucket is None and is_iam_request(exchange):
            return await self._serve_iam_api(exchange, target)
        return await self._serve_s3_operation(exchange, target)

    def _bucket_of_host(self, exchange: Exchange) -> HostBucket | None:
        """Returns the bucket that the Host header addresses. For a forwarded request, this uses the
        bucket that the forwarding region resolved, because regions can have different domains.
        """
        if FORWARDED_BUCKET in exchange.scope:
            forwarded: str = exchange.scope[FORWARDED_BUCKET]
            return HostBucket(forwarded, is_website=False) if forwarded else None
        return bucket_of_host(exchange.headers.get("host", ""), self._context.settings.host_names)

    def _is_local_read(self, exchange: Exchange, bucket_name: str | None) -> bool:
        """Whether a read may be served from this node's local state, which may be stale. Either the
        client or the bucket's configuration can allow this.
        """
        if exchange.method not in {"GET", "HEAD"}:
            return False
        if exchange.raw_path == admin.CLUSTER_STATUS_PATH:
            return True
        if exchange.headers.get(_CONSISTENCY) == "local":
            return self._context.settings.local_reads and not is_iam_request(exchange)
        return allows_stale_reads(self._context, bucket_name)

    async def _admit_under_contention(self, exchange: Exchange) -> None:
        """Waits for the request's turn, or raises SlowDown."""
        try:
            exchange.ticket = await self._contended.admit(exchange)
        except SlowDown:
            # Shed requests are not counted, although draining their bodies also takes time.
            exchange.operation = SHED_OPERATION
            exchange.discarded_bytes_max = _DISCARDED_WHEN_SHEDDING_BYTES_MAX
            raise
        self._forget_attempt(exchange)

    async def _serve_website(self, exchange: Exchange, target: RequestTarget) -> S3Response:
        """Serves a page of a bucket's website."""
        exchange.operation = WEBSITE_OPERATION
        exchange.bucket = target.bucket
        self._gate.require_open()
        context = self._context
        self._metering.admit(exchange, ANONYMOUS, {}, WEBSITE_OPERATION)
        request = self._request(
            exchange, target, NO_PARAMETERS, exchange.headers, ANONYMOUS, NO_BODY
        )
        try:
            page = await serve_page(request, context, exchange.raw_query.decode(errors="replace"))
        except S3Error as error:
            exchange.error_code = error.code
            return await serve_error(request, context, error, self._host_id)
        if exchange.meter is not None:  # A redirect needs no authorization.
            exchange.meter.authorized(target.bucket)
        return page

    async def _put(self, exchange: Exchange, target: RequestTarget) -> S3Response:
        """Executes a PUT to an object, without a read barrier if possible (`PutGuard`)."""
        cluster = self._context.cluster
        if cluster is not None:
            # The meaning of a leading slash depends on the bucket, which must not be stale.
            if (
                may_skip_barrier(exchange.raw_query, exchange.headers)
                and (target.key or "")[:1] != "/"
                and (guard := self._put_guard(exchange, is_provisional=True))
            ):
                try:
                    return await self._serve_s3_operation(exchange, target, guard)
                except SlowDown:
                    raise  # A barrier would only add load.
                except S3Error:
                    if guard.is_accepted:
                        raise
                self._forget_attempt(exchange)
            await cluster.read_barrier()
        return await self._serve_s3_operation(
            exchange, target, self._put_guard(exchange, is_provisional=False)
        )

    def _forget_attempt(self, exchange: Exchange) -> None:
        exchange.access_key_id = exchange.requester_id = ""
        if exchange.trail is not None:
            exchange.trail.clear()
        if self._audit is not None:  # Discard the audit data of the provisional attempt.
            self._audit.begin(exchange)

    def _put_guard(self, exchange: Exchange, *, is_provisional: bool) -> PutGuard | None:
        """Creates the guard for a PUT by reading the authorization epoch. The epoch must be read
        before any index row that is used to check the request.
        """
        context = self._context

        def reauthenticate() -> Requester:
            signed = SignedRequest(
                "PUT", exchange.raw_path, exchange.raw_query, exchange.headers, exchange.remote
            )
            return authenticate(
                context, signed, exchange.received_ms, exchange.host_bucket
            ).requester

        epoch = context.index.read(authorization_epoch)
        return PutGuard(epoch, is_provisional, reauthenticate) if epoch else None

    async def _serve_s3_operation(
        self, exchange: Exchange, target: RequestTarget, put_guard: PutGuard | None = None
    ) -> S3Response:
        """Authenticates, routes and executes an S3 operation."""
        exchange.bucket = target.bucket
        if target.bucket is not None:
            # A client that is configured for another region needs this header to redirect itself,
            # especially after a failed HEAD, which has no body.
            exchange.bucket_region = self._region
        self._gate.require_open()
        context: ServiceContext = self._context
        method = exchange.method
        headers: Mapping[str, str] = exchange.headers
        query = parse_query(exchange.raw_query) if exchange.raw_query else NO_PARAMETERS
        if query and target.key is None and method != PREFLIGHT:
            refuse_minio_extensions(query)
        if method == PREFLIGHT:
            # Browsers do not sign a preflight request, even for a presigned URL.
            signed = SignedRequest(method, exchange.raw_path, b"", {})
        else:
            signed = SignedRequest(
                method, exchange.raw_path, exchange.raw_query, headers, exchange.remote
            )
        epoch = 0
        if method not in _METHODS_WITHOUT_BODY:
            epoch = put_guard.epoch if put_guard else context.index.read(authorization_epoch)
        authenticated = authenticate(context, signed, exchange.received_ms, exchange.host_bucket)
        exchange.access_key_id = authenticated.access_key_id
        requester = authenticated.requester
        if exchange.ticket is not None:
            self._queue.identify(exchange.ticket, requester.share_name)
        if authenticated.access_key_id:
            exchange.requester_id = authenticated.requester.logged_name
        if signed.raw_query:
            headers = with_query_headers(headers, query, exchange.raw_query)
            if "events" in query and method == "GET" and target.key is None:
                return await self._listen(exchange, target, query, authenticated.requester)
        route = find_route(method, target, query, headers)
        exchange.operation = route.name
        limiter = self._limiter
        if (
            limiter.epoch_mark[0] != limiter.checked_mark
            or (target.bucket, requester.share_name, requester.canonical_id)
            not in limiter.unlimited
            or COPY_SOURCE in headers
            or route.name == "PostObject"
        ):
            self._metering.admit(exchange, requester, headers, route.name)
            if exchange.meter is not None:
                context = exchange.meter.context_for(context)
        if method == "PUT" and exchange.ticket is not None and has_large_body(headers):
            await self._queue.await_upload_turn(exchange.ticket)
        refuse_unsupported_headers(method, route.name, headers)
        if _EXPECTED_OWNER in headers:
            self._check_expected_owner(headers[_EXPECTED_OWNER], target)
        if target.is_control and s3_control.ACCOUNT_ID in headers:
            self._check_expected_owner(headers[s3_control.ACCOUNT_ID], target)
        body = self._body(
            exchange,
            headers,
            authenticated.context,
            authenticated.requester,
            checksum_covers_body=route.checksum_covers_body,
        )
        if epoch and route.name not in _OBJECT_UPLOADS and isinstance(body, RequestBody):
            reauthenticate = partial(
                authenticate, context, signed, exchange.received_ms, exchange.host_bucket
            )
            body.on_complete = partial(
                confirm_requester, context, epoch, authenticated.requester, reauthenticate
            )
        request = self._request(
            exchange, target, query, headers, authenticated.requester, body, put_guard
        )
        if target.key and (target.key[0] == "/" or route.name in SOURCE_HEADERS):
            request = await self._resolve_keys(exchange, request, route.name)
        if query.pairs:
            request = await with_resolved_version(request, context)
        if request.bucket is not None:
            await prefetch(context, partial(prefetch_rows, request))
        if context.peer_regions:
            work: Awaitable[S3Response] = execute_in_responsible_region(
                exchange, request, context, route
            )
        else:
            work = route.run(request, context)
        if self._records_origins and method not in {"GET", "HEAD"}:
            work = caused_by(origin_of(request, route.name), work)
        if route.is_long_running:
            return await respond_with_keepalive(
                context.tasks,
                self._response_for(exchange, work),
                self._keepalive_interval_s,
                partial(early_headers, request, context, route.name),
                exchange.scope.get(KEEP_HEAD_OPEN),
            )
        return await work

    async def _listen(
        self, exchange: Exchange, target: RequestTarget, query: QueryParameters, signer: Requester
    ) -> S3Response:
        """Starts an event stream. Streams have their own limit, and do not count as in flight."""
        exchange.operation = LISTEN_OPERATION
        self._metering.admit(exchange, signer, {}, LISTEN_OPERATION)
        if _EXPECTED_OWNER in exchange.headers:
            self._check_expected_owner(exchange.headers[_EXPECTED_OWNER], target)
        request = self._request(exchange, target, query, exchange.headers, signer, NO_BODY)
        response = await listen(exchange, request, self._context)
        if exchange.ticket is not None:
            self._queue.leave(exchange.ticket)
            exchange.ticket = None
        return response

    async def _resolve_keys(
        self, exchange: Exchange, request: S3Request, operation: str
    ) -> S3Request:
        """Resolves leading slashes, and records the resulting keys for the logs."""
        resolved = await resolve_request(self._context, request, operation)
        if resolved.key != request.key:
            exchange.form_key = resolved.key or ""
        if resolved.headers != request.headers:
            exchange.resolved_headers = resolved.headers
        return resolved

    def _request(
        self,
        exchange: Exchange,
        target: RequestTarget,
        query: QueryParameters,
        headers: Mapping[str, str],
        requester: Requester,
        body: Body,
        put_guard: PutGuard | None = None,
    ) -> S3Request:
        return S3Request(
            method=exchange.method,
            bucket=target.bucket,
            key=target.key,
            query=query,
            headers=headers,
            requester=requester,
            body=body,
            put_guard=put_guard,
            region=self._context.settings.region,
            trail=exchange.trail,
            meter=exchange.meter,
            raw_path=exchange.raw_path.decode("latin-1"),
            scheme=exchange.scheme,
            host=headers.get("host", ""),
            request_id=exchange.request_id,
            remote=exchange.remote,
            received_ms=exchange.received_ms,
            tls_version=exchange.tls_version,
        )

    def _body(
        self,
        exchange: Exchange,
        headers: Mapping[str, str],
        context: SigningContext | None,
        requester: Requester = ANONYMOUS,
        *,
        checksum_covers_body: bool,
    ) -> Body:
        if exchange.incoming.has_ended and exchange.method in _METHODS_WITHOUT_BODY:
            return NO_BODY
        declared_digests = parse_declared_digests(
            headers, context, checksum_covers_body=checksum_covers_body
        )
        if exchange.memory is not None:  # A provisional attempt was abandoned.
            exchange.memory.release()
        exchange.memory = MemoryCharge(
            self._context.upload_memory,
            requester.share_name,
            partial(is_administrator, self._context.settings, requester),
        )
        return RequestBody(
            exchange.incoming,
            headers,
            context,
            declared_digests,
            self._context.settings,
            self._context.tasks,
            exchange.memory,
        )

    def _check_expected_owner(self, expected: str, target: RequestTarget) -> None:
        """Raises AccessDenied if the bucket's owner is not the owner that the client expects."""
        if target.bucket is None:
            return
        with self._context.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, target.bucket)
            if bucket is not None:
                check_expected_owner(self._context.settings, snapshot, bucket, expected)

    async def _serve_admin_api(self, exchange: Exchange, target: RequestTarget) -> S3Response:
        """Serves the admin API, which has its own error format."""
        admin.require_network(exchange.remote, self._context.settings.admin_networks)
        headers = exchange.headers
        signed = SignedRequest(
            exchange.method, exchange.raw_path, exchange.raw_query, headers, exchange.remote
        )

        def authorize() -> SigningContext | None:
            authenticated = authenticate(self._context, signed, exchange.received_ms)
            exchange.access_key_id = authenticated.access_key_id
            self._gate.admit_administrator(
                authenticated.requester,
                authenticated.access_key_id,
                needs_quorum=exchange.raw_path not in _ADMIN_PATHS_WITHOUT_QUORUM,
            )
            request = self._request(
                exchange, target, NO_PARAMETERS, headers, authenticated.requester, NO_BODY
            )
            self._admin.authorize(exchange.scope, request)
            return authenticated.context

        body = self._body(exchange, headers, authorize(), checksum_covers_body=True)
        document = await read_small_body(body, admin.BODY_SIZE_BYTES_MAX)
        if body is not NO_BODY:
            authorize()  # The permission may have been revoked while the body was arriving.
        async with one_change():
            return await self._admin.handle(exchange.scope, document)

    async def _serve_minio_api(self, exchange: Exchange, path: str) -> S3Response:
        exchange.operation = minio.OPERATION
        headers, target = exchange.headers, resolve_path(b"/", None)
        parts = minio.RequestParts(
            lambda query, signer: self._request(exchange, target, query, headers, signer, NO_BODY),
            partial(self._body, exchange, headers, checksum_covers_body=True),
        )
        async with one_change():
            return await self._minio.serve(exchange, path, parts)

    async def _serve_iam_api(self, exchange: Exchange, target: RequestTarget) -> S3Response:
        """Serves the IAM API. The body is read first, because the signature covers it."""
        exchange.operation = iam.UNKNOWN
        body = self._body(exchange, exchange.headers, None, checksum_covers_body=False)
        document = await read_small_body(body, iam.BODY_SIZE_BYTES_MAX)
        exchange.form = form = iam.read_form(document, exchange.raw_query)
        exchange.operation = iam.operation_of(form)
        if exchange.method == "GET" and exchange.operation in iam.IAM_OPERATIONS:
            raise MethodNotAllowed  # The query repeats Action with different values.
        reject_unsupported_action(form.get("Action", ""))
        headers = exchange.headers
        signed = SignedRequest(
            exchange.method, exchange.raw_path, exchange.raw_query, headers, exchange.remote
        )
        digest = hashlib.sha256(document).hexdigest()
        authenticated = authenticate_iam_request(
            self._context, signed, digest, exchange.received_ms
        )
        exchange.access_key_id = authenticated.access_key_id
        requester = authenticated.requester
        self._gate.admit_administrator(
            requester, exchange.access_key_id, needs_quorum=not _is_sts_without_quorum(exchange)
        )
        request = self._request(exchange, target, NO_PARAMETERS, headers, requester, NO_BODY)
        async with one_change():
            return await iam.handle(request, self._context, form, authenticated.access_key_id)

    def _error_response(self, exchange: Exchange, error: S3Error) -> S3Response:
        exchange.error_code = error.code
        if isinstance(error, MethodNotAllowed):
            error.details.setdefault("Method", exchange.method)
        if exchange.operation in iam.OPERATIONS:
            return iam.error_response(error, exchange.request_id, exchange.operation)
        if exchange.operation == _ADMIN_OPERATION:
            return admin.error_response(error)
        if exchange.operation == minio.OPERATION:
            return minio_errors.error_response(error, exchange.request_id)
        if exchange.is_for_control:
            return s3_control.error_response(error, exchange.request_id)
        status = status_of(error)
        retry = [("retry-after", _RETRY_AFTER_S)] if status == _RETRY_AFTER_STATUS else []
        if exchange.is_for_website:
            page = error_page(error, exchange.request_id, self._host_id)
            page.headers += retry
            return page
        headers = [("content-type", "application/xml"), *marker_headers(error), *retry]
        if exchange.method == "HEAD":
            return S3Response(status=status, headers=headers)
        resource = unquote(exchange.raw_path.decode("latin-1"), errors="replace")
        document = render(error, resource, exchange.request_id, self._host_id)
        return S3Response(status=status, headers=headers, body=document)


def _has_passed_barrier(exchange: Exchange) -> bool:
    """Whether the request has already waited for a shared barrier. Raises that barrier's error."""
    read: WaitingRead | None = exchange.scope.get(ENDED_BARRIER)
    if read is None:
        return False
    exchange.started_s = read.started_s
    if read.error is not None:
        raise read.error
    return True


def _is_sts_without_quorum(exchange: Exchange) -> bool:
    return exchange.raw_query in iam.QUERIES_WITHOUT_QUORUM and is_iam_request(exchange)
