"""Authenticates, routes and executes the requests for the S3 API and for websites."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket.model.errors import (
    S3Error,
    SlowDown,
)
from rucket.policy.requester import ANONYMOUS
from rucket.ports.asgi import (
    KEEP_HEAD_OPEN,
)
from rucket.service.geo.serving.gate import gate_of
from rucket.service.index_prefetch import prefetch
from rucket.service.notifications.origins import caused_by
from rucket.service.s3.buckets import check_expected_owner
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.state.rows import find_bucket
from rucket.wire.http.request_target import (
    NO_PARAMETERS,
    RequestTarget,
    parse_query,
)
from rucket.wire.http.url_headers import with_query_headers
from rucket.wire.request_admission import has_large_body
from rucket.wire.request_parts import METHODS_WITHOUT_BODY, body_of, request_of
from rucket.wire.s3 import s3_control
from rucket.wire.s3.authentication import authenticate
from rucket.wire.s3.cross_region.request_routing import execute_in_responsible_region
from rucket.wire.s3.early_headers import early_headers
from rucket.wire.s3.event_listening import LISTEN_OPERATION, listen
from rucket.wire.s3.metering import COPY_SOURCE, OBJECT_UPLOADS, Metering
from rucket.wire.s3.minio_extensions import refuse_minio_extensions
from rucket.wire.s3.objects.leading_slashes import SOURCE_HEADERS, resolve_request
from rucket.wire.s3.objects.object_request import prefetch_rows, with_resolved_version
from rucket.wire.s3.protocol.body import (
    NO_BODY,
    RequestBody,
)
from rucket.wire.s3.protocol.event_origin import origin_of
from rucket.wire.s3.protocol.put_guard import PutGuard, may_skip_barrier
from rucket.wire.s3.protocol.request_observer import (
    WEBSITE_OPERATION,
)
from rucket.wire.s3.protocol.unsupported_headers import refuse_unsupported_headers
from rucket.wire.s3.requester_check import confirm_requester
from rucket.wire.s3.routing import PREFLIGHT, find_route
from rucket.wire.s3.slow_responses import respond_with_keepalive
from rucket.wire.s3.website.endpoint import serve_error, serve_page
from rucket.wire.sigv4.canonical_request import SignedRequest

if TYPE_CHECKING:
    from collections.abc import Awaitable, Mapping

    from rucket.policy.requester import Requester
    from rucket.service.context import GatewayContext, ServiceContext
    from rucket.service.limits.rate_limiter import RateLimiter
    from rucket.service.overload.admission_queue import AdmissionQueue
    from rucket.wire.error_responses import ErrorResponses
    from rucket.wire.http.request_target import QueryParameters
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.operation import S3Request, S3Response
    from rucket.wire.s3.request_audit import RequestAudit

_EXPECTED_OWNER = "x-amz-expected-bucket-owner"


def forget_attempt(exchange: Exchange, audit: RequestAudit | None) -> None:
    """Discards what a provisional attempt has recorded about a request."""
    exchange.access_key_id = exchange.requester_id = ""
    if exchange.trail is not None:
        exchange.trail.clear()
    if audit is not None:
        audit.begin(exchange)


class S3Requests:
    """Serves the S3 requests that a gateway has admitted."""

    def __init__(
        self,
        context: GatewayContext,
        queue: AdmissionQueue,
        limiter: RateLimiter,
        metering: Metering,
        errors: ErrorResponses,
        audit: RequestAudit | None,
        keepalive_interval_s: float,
    ) -> None:
        self._context = context
        self._queue = queue
        self._limiter = limiter
        self._metering = metering
        self._errors = errors
        self._audit = audit
        self._keepalive_interval_s = keepalive_interval_s
        self._gate = gate_of(context)
        self._region = context.settings.region.encode()
        self._records_origins = bool(
            context.settings.notification_targets or context.settings.record_requesters
        )

    async def serve(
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
        if method not in METHODS_WITHOUT_BODY:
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
        ) and route.name != "PostObject":
            await self._metering.admit(exchange, requester, headers, route.name)
            if exchange.meter is not None:
                context = exchange.meter.context_for(context)
        if method == "PUT" and exchange.ticket is not None and has_large_body(headers):
            await self._queue.await_upload_turn(exchange.ticket)
        refuse_unsupported_headers(method, route.name, headers)
        if _EXPECTED_OWNER in headers:
            self._check_expected_owner(headers[_EXPECTED_OWNER], target)
        if target.is_control and s3_control.ACCOUNT_ID in headers:
            self._check_expected_owner(headers[s3_control.ACCOUNT_ID], target)
        body = body_of(
            self._context,
            exchange,
            headers,
            authenticated.context,
            authenticated.requester,
            checksum_covers_body=route.checksum_covers_body,
        )
        # An upload is authorized a second time when it commits, or when its parts are completed.
        if epoch and route.name not in OBJECT_UPLOADS and isinstance(body, RequestBody):
            reauthenticate = partial(
                authenticate, context, signed, exchange.received_ms, exchange.host_bucket
            )
            body.on_complete = partial(
                confirm_requester, context, epoch, authenticated.requester, reauthenticate
            )
        request = request_of(
            self._context,
            exchange,
            target,
            query,
            headers,
            authenticated.requester,
            body,
            put_guard,
        )
        if route.name == "PostObject":
            request = replace(request, admit_form=partial(self._metering.admit_form, exchange))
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
                self._errors.response_for(exchange, work),
                self._keepalive_interval_s,
                partial(early_headers, request, context, route.name),
                exchange.scope.get(KEEP_HEAD_OPEN),
            )
        return await work

    async def put(self, exchange: Exchange, target: RequestTarget) -> S3Response:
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
                    return await self.serve(exchange, target, guard)
                except SlowDown:
                    raise  # A barrier would only add load.
                except S3Error:
                    if guard.is_accepted:
                        raise
                forget_attempt(exchange, self._audit)
            await cluster.read_barrier()
        return await self.serve(exchange, target, self._put_guard(exchange, is_provisional=False))

    async def serve_website(self, exchange: Exchange, target: RequestTarget) -> S3Response:
        """Serves a page of a bucket's website."""
        exchange.operation = WEBSITE_OPERATION
        exchange.bucket = target.bucket
        self._gate.require_open()
        context = self._context
        await self._metering.admit(exchange, ANONYMOUS, {}, WEBSITE_OPERATION)
        request = request_of(
            self._context, exchange, target, NO_PARAMETERS, exchange.headers, ANONYMOUS, NO_BODY
        )
        try:
            page = await serve_page(request, context, exchange.raw_query.decode(errors="replace"))
        except S3Error as error:
            exchange.error_code = error.code
            return await serve_error(request, context, error, self._errors.host_id)
        if exchange.meter is not None:  # A redirect needs no authorization.
            exchange.meter.authorized(target.bucket)
        return page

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

    async def _listen(
        self, exchange: Exchange, target: RequestTarget, query: QueryParameters, signer: Requester
    ) -> S3Response:
        """Starts an event stream. Streams have their own limit, and do not count as in flight."""
        exchange.operation = LISTEN_OPERATION
        await self._metering.admit(exchange, signer, {}, LISTEN_OPERATION)
        if _EXPECTED_OWNER in exchange.headers:
            self._check_expected_owner(exchange.headers[_EXPECTED_OWNER], target)
        request = request_of(
            self._context, exchange, target, query, exchange.headers, signer, NO_BODY
        )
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

    def _check_expected_owner(self, expected: str, target: RequestTarget) -> None:
        """Raises AccessDenied if the bucket's owner is not the owner that the client expects."""
        if target.bucket is None:
            return
        with self._context.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, target.bucket)
            if bucket is not None:
                check_expected_owner(self._context.settings, snapshot, bucket, expected)
