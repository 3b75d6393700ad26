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

from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.model.errors import (
    InternalError,
    MajorityLostError,
    SlowDown,
)
from rucket.model.handled_errors import release_frames
from rucket.ports.asgi import (
    ENDED_BARRIER,
    FALLBACK,
    FORWARDED_BUCKET,
    IS_RATE_LIMITED,
    ClientGoneError,
    Fallback,
)
from rucket.service.data.open_readers import ReadAbortedError
from rucket.service.geo.requests.placement import allows_stale_reads
from rucket.service.geo.serving.gate import gate_of
from rucket.service.health.health_checks import HealthChecks
from rucket.service.health.minority_reads import may_read_without_majority
from rucket.service.health.upgrade_gate import UpgradeGate
from rucket.service.limits.rate_limiter import RateLimiter
from rucket.service.overload.admission_queue import AdmissionQueue
from rucket.wire.admin import api as admin
from rucket.wire.admin.monitoring import PATHS_WITHOUT_QUORUM, try_to_catch_up
from rucket.wire.early_refusals import SHED_OPERATION, UploadRefusals
from rucket.wire.error_responses import ADMIN_OPERATION, ErrorResponses
from rucket.wire.health import HEALTH_PREFIX, health_response
from rucket.wire.http.request_target import (
    HostBucket,
    bucket_of_host,
    resolve_path,
)
from rucket.wire.iam import api as iam
from rucket.wire.immediate_reads import ImmediateReads
from rucket.wire.management_apis import (
    ADMIN_PATHS_WITHOUT_QUORUM,
    ManagementApis,
    is_sts_without_quorum,
)
from rucket.wire.minio import api as minio
from rucket.wire.request_admission import ContendedAdmission, is_iam_request
from rucket.wire.s3 import s3_control
from rucket.wire.s3.event_listening import LISTEN_OPERATION
from rucket.wire.s3.exchange import Exchange, close_chunks
from rucket.wire.s3.metering import Metering, pace_response
from rucket.wire.s3.protocol.cors import cors_headers
from rucket.wire.s3.protocol.request_observer import (
    QuietObserver,
    RequestObserver,
    RequestReport,
)
from rucket.wire.s3.provisional_reads import is_plain_object_read, provisional_reads
from rucket.wire.s3.slow_responses import KEEPALIVE_INTERVAL_S
from rucket.wire.s3_requests import S3Requests, forget_attempt

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.asgi import Receive, Scope, Send, WaitingRead
    from rucket.ports.index import RecordingReader
    from rucket.service.context import GatewayContext
    from rucket.service.limits.rate_limiter import SharedLimits
    from rucket.service.limits.request_meter import RequestMeter
    from rucket.wire.s3.protocol.operation import S3Response
    from rucket.wire.s3.request_audit import RequestAudit
    from rucket.wire.s3.response_rendering import RenderHead

_DISCARDED_WHEN_SHEDDING_BYTES_MAX = 1024 * 1024
_OPERATIONS_WITHOUT_CORS = frozenset({ADMIN_OPERATION, minio.OPERATION, *iam.IAM_OPERATIONS})
_CONSISTENCY = "x-rucket-consistency"
_OBJECT_READS = frozenset({"GetObject", "HeadObject"})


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
        self._observer = observer
        self._errors = ErrorResponses(context, observer)
        self._apis = ManagementApis(context)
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
        self._s3 = S3Requests(
            context,
            self._queue,
            self._limiter,
            self._metering,
            self._errors,
            audit,
            keepalive_interval_s,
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
            response = await self._errors.response_for(exchange, self._dispatch(exchange))
            if "origin" in exchange.headers and exchange.operation not in _OPERATIONS_WITHOUT_CORS:
                response.headers += cors_headers(
                    self._context, exchange.bucket, exchange.method, exchange.headers
                )
            await self._respond(exchange, response)
        finally:
            if exchange.meter is not None:
                exchange.meter.close()
                # A limit's delay must not look like a slow server to alerts and background jobs.
                exchange.started_s += exchange.meter.waits.waited_s
            if exchange.ticket is not None:
                self._queue.leave(exchange.ticket)
            if exchange.memory is not None:
                exchange.memory.release()
            if self._audit is not None:
                self._audit.finish(exchange)
            # The meter refers to the exchange. Collecting such cycles would pause all requests.
            exchange.meter = exchange.incoming.meter = exchange.trail = None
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
            await exchange.respond(response, self._errors.host_id)
        except ClientGoneError as error:
            exchange.error_code = "ClientDisconnected"
            release_frames(error)
        except ReadAbortedError as error:
            exchange.error_code = self._errors.client_error(exchange, error).code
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
        waits = meter.waits
        exchange.turnaround_s = max(exchange.turnaround_s - waits.waited_s, 0.0)
        exchange.incoming.meter = None  # A body that is only drained uses no allowance.
        if response.status != HTTPStatus.FORBIDDEN:
            meter.not_denied()
        if waits.refusal is None:
            await meter.finish_upload()
        meter.end_work()
        if waits.refusal is not None:
            exchange.scope[IS_RATE_LIMITED] = True
            if waits.refusal.is_queue_full:
                self._metering.record_flood(exchange, waits.refusal.turn)
                exchange.discarded_bytes_max = _DISCARDED_WHEN_SHEDDING_BYTES_MAX
            else:
                exchange.incoming.assume_started()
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
            is_monitoring = host_bucket is None and exchange.raw_path in ADMIN_PATHS_WITHOUT_QUORUM
            await self._upgrade_gate.wait(
                is_diagnostic=is_monitoring or is_sts_without_quorum(exchange)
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
            return await self._apis.serve_minio(exchange, target.key)
        is_for_admin = is_path_style and target.bucket in admin.ADMIN_BUCKETS
        if is_for_admin:
            exchange.operation = ADMIN_OPERATION
        is_for_s3 = not (is_for_admin or exchange.is_for_website or exchange.is_for_control)
        if exchange.method == "PUT" and target.key and is_for_s3:
            return await self._s3.put(exchange, target)
        cluster = self._context.cluster
        if (is_for_admin and exchange.raw_path in PATHS_WITHOUT_QUORUM) or (
            target.bucket is None and is_sts_without_quorum(exchange)
        ):
            await try_to_catch_up(self._context)
        elif cluster is not None and not self._is_local_read(exchange, target.bucket):
            reads = self._provisional_reads
            if reads is not None and is_for_s3 and is_plain_object_read(exchange, target):
                attempt = partial(self._s3.serve, exchange, target)
                return await reads.serve(attempt, partial(forget_attempt, exchange, self._audit))
            try:
                if not _has_passed_barrier(exchange):
                    await cluster.read_barrier()
            except MajorityLostError:
                is_iam = target.bucket is None and is_iam_request(exchange)
                is_read = exchange.method in {"GET", "HEAD"} and not (is_for_admin or is_iam)
                if not (is_read and may_read_without_majority(self._context)):
                    raise
        if exchange.is_for_website:
            return await self._s3.serve_website(exchange, target)
        if is_for_admin:
            return await self._apis.serve_admin(exchange, target)
        if target.bucket is None and is_iam_request(exchange):
            return await self._apis.serve_iam(exchange, target)
        return await self._s3.serve(exchange, target)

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
        forget_attempt(exchange, self._audit)


def _has_passed_barrier(exchange: Exchange) -> bool:
    """Whether the request has already waited for a shared barrier. Raises that barrier's error."""
    read: WaitingRead | None = exchange.scope.get(ENDED_BARRIER)
    if read is None:
        return False
    exchange.started_s = read.started_s
    if read.error is not None:
        raise read.error
    return True
