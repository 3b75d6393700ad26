"""Request tracing in a gateway process.

::

    client ──> `trace_clients` ── application ── `TracedCommits` ──> node, and the cluster's log
                                              ├─ `ReplicaClient`  ──> `trace_nodes` of another node
                                              └─ `RegionClient`  ──> another region

Each arrow is a child span of the request's span. `rucket.daemon.telemetry.span_export` exports the
spans. None of this is installed without a ``[tracing]`` section.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Final, override

import msgspec
from structlog.contextvars import bound_contextvars

from rucket.daemon.telemetry.request_recorder import QUIET_OPERATIONS
from rucket.daemon.telemetry.span_export import build_tracer
from rucket.model.messages.region_messages import FORWARDED_HEADER, FORWARDED_TRACE_HEADER
from rucket.observe.tracing.traces import TRACE_PARENT, RecordedSpan
from rucket.ports.asgi import IS_FORWARDED
from rucket.ports.cluster import Cluster
from rucket.ports.commits import Commits
from rucket.ports.spans import CURRENT_SPAN, NO_SPAN, Span, begin_span
from rucket.wire.s3.protocol.request_observer import RequestObserver

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.model.records import Record
    from rucket.net.commits.remote_commits import RemoteCommits
    from rucket.ports.asgi import Application, Message, Receive, Scope, Send
    from rucket.ports.cluster import ClusterView
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.request_observer import RequestReport

_TRACE_PARENT: Final = TRACE_PARENT.encode()
_FORWARDED: Final = FORWARDED_HEADER.encode()
_FORWARDED_TRACE: Final = FORWARDED_TRACE_HEADER.encode()
_SERVER_ERROR: Final = 500


class RequestTracing:
    """Adds tracing to the applications and the request observer of a gateway process."""

    def __init__(self, settings: Settings, context: ServiceContext) -> None:
        self._include_keys = settings.tracing.include_keys
        self._tracer, self.exporter = build_tracer(settings, context)

    def observe(self, observer: RequestObserver) -> RequestObserver:
        """Wraps `observer` so that each report includes the request's trace ID."""
        return _TracedRequests(observer, include_keys=self._include_keys)

    def trace_clients(self, application: Application) -> Application:
        """Wraps the client-facing application. Its observer must be wrapped by `observe`."""

        async def traced_application(scope: Scope, receive: Receive, send: Send) -> None:
            is_forwarded = scope.get(IS_FORWARDED, False)
            name = _FORWARDED_TRACE if is_forwarded else _TRACE_PARENT
            span = self._tracer.begin_request(
                "request", _header(scope, name), may_start_trace=not is_forwarded
            )
            if span is None:
                await application(scope, receive, send)
                return
            token = CURRENT_SPAN.set(span)
            try:
                await application(scope, receive, send)
            finally:
                CURRENT_SPAN.reset(token)

        return traced_application

    def begin_node_span(self, name: str, parent: str) -> Span:
        """Starts a span for a non-HTTP request from a peer."""
        return self._tracer.begin_request(name, parent, may_start_trace=False) or NO_SPAN

    def trace_nodes(self, application: Application, name: str) -> Application:
        """Wraps the application for peer nodes or regions. Each call that is part of a remote trace
        becomes a span named `name`.
        """

        async def traced_application(scope: Scope, receive: Receive, send: Send) -> None:
            parent = _header(scope, _TRACE_PARENT)
            if not parent or _header(scope, _FORWARDED):
                await application(scope, receive, send)
                return
            span = self._tracer.begin_request(name, parent, may_start_trace=False)
            if span is None:
                await application(scope, receive, send)
                return
            status = 0

            async def send_and_record_status(message: Message) -> None:
                nonlocal status
                status = message.get("status", status)
                await send(message)

            try:
                await application(scope, receive, send_and_record_status)
            finally:
                span.attributes["http.request.method"] = scope["method"]
                span.attributes["http.response.status_code"] = int(status)
                span.end("" if 0 < status < HTTPStatus.BAD_REQUEST else str(int(status)))

        return traced_application


def build_request_tracing(settings: Settings, context: ServiceContext) -> RequestTracing | None:
    """Builds request tracing, or returns None if tracing is disabled."""
    return RequestTracing(settings, context) if settings.tracing.is_enabled else None


def _header(scope: Scope, name: bytes) -> str:
    """Returns a header's value. Repeated headers are joined, which makes the value invalid."""
    return ",".join(str(value, "latin-1") for found, value in scope["headers"] if found == name)


class _TracedRequests(RequestObserver):
    """Ends the span of each request and adds the trace ID to its log lines."""

    def __init__(self, observer: RequestObserver, *, include_keys: bool) -> None:
        self._observer = observer
        self._include_keys = include_keys

    @override
    def finished(self, report: RequestReport) -> None:
        span = CURRENT_SPAN.get()
        if not isinstance(span, RecordedSpan) or report.operation in QUIET_OPERATIONS:
            self._observer.finished(report)
            return
        span.name = report.operation
        span.attributes = {
            "http.request.method": report.method,
            "http.response.status_code": report.status,
            "http.request.body.size": report.request_bytes,
            "http.response.body.size": report.response_bytes,
            "aws.request_id": report.request_id,
        }
        if report.bucket:
            span.attributes["aws.s3.bucket"] = report.bucket
        if self._include_keys:
            span.attributes["url.path"] = report.target.partition("?")[0]
        is_failure = report.status >= _SERVER_ERROR or not report.status
        if report.error_code and not is_failure:  # a client error
            span.attributes["error.type"] = report.error_code
        span.end(report.error_code or str(report.status) if is_failure else "")
        self._observer.finished(msgspec.structs.replace(report, trace_id=span.trace_id))

    @override
    def crashed(self, request_id: str, operation: str, error: Exception) -> None:
        span = CURRENT_SPAN.get()
        if isinstance(span, RecordedSpan):
            with bound_contextvars(trace_id=span.trace_id):
                self._observer.crashed(request_id, operation, error)
        else:
            self._observer.crashed(request_id, operation, error)


class TracedCommits(Commits, Cluster):
    """Wraps the connection to the node process and records a span for each call."""

    def __init__(self, commits: RemoteCommits) -> None:
        self._commits = commits

    @override
    async def commit(self, command: Record) -> Record:
        with begin_span("commit", **{"rucket.command": type(command).__name__}):
            return await self._commits.commit(command)

    @override
    async def sync(self) -> None:
        with begin_span("sync"):
            await self._commits.sync()

    @override
    async def ready(self) -> bool:
        return await self._commits.ready()

    @override
    async def read_barrier(self) -> None:
        with begin_span("read barrier"):
            await self._commits.read_barrier()

    @override
    async def view(self) -> ClusterView:
        return await self._commits.view()
