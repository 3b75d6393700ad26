"""Records a gateway process's requests in the metrics, the access logs and the error log."""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import TYPE_CHECKING, NoReturn, override

from rucket.daemon.telemetry.access_log import FLUSH_INTERVAL_S, AccessLog
from rucket.daemon.telemetry.rejected_requests import AuthFailureLog
from rucket.model.algorithms.latency_histogram import bucket_of
from rucket.observe.log import process_name
from rucket.observe.metrics.metric_memory import process_metrics
from rucket.observe.metrics.server_metrics import FOLD_INTERVAL_S, RequestMetrics
from rucket.observe.problems.readings import INTERNAL_OPERATIONS
from rucket.ports.tasks import next_poll
from rucket.runtime.activity import ACTIVITY
from rucket.wire.s3.protocol.request_observer import RequestObserver

if TYPE_CHECKING:
    from rucket.daemon.telemetry.bucket_logs import BucketAccessLogs
    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Promise, Tasks
    from rucket.wire.s3.protocol.request_observer import RequestReport

QUIET_OPERATIONS = frozenset({"Health"})
"""Operations that are neither logged nor traced, because load balancers send them constantly."""

_READ_OPERATIONS = frozenset(
    {"GetObject", "HeadObject", "HeadBucket", "ListBuckets", "ListObjects", "ListObjectsV2"}
)
"""Operations that leave work for a job only through a commit or a bucket's access log."""

_SERVER_ERROR = 500
_BATCH_SIZE = 64

_logger = logging.getLogger(__name__)


class RequestRecorder(RequestObserver):
    """The `RequestObserver` of a gateway process.

    Args:
        log_requests: whether to write the request log. Health checks are never logged.
        bucket_logs: the writer for bucket access logs.
    """

    def __init__(
        self, clock: Clock, *, log_requests: bool, pretty: bool, bucket_logs: BucketAccessLogs
    ) -> None:
        self._clock = clock
        self._metrics = RequestMetrics()
        self._latencies = process_metrics().own_latencies
        self._access_log = AccessLog(clock, process_name(), pretty=pretty) if log_requests else None
        self._bucket_logs = bucket_logs
        self._auth_failures = AuthFailureLog()
        self._reports: list[RequestReport] = []
        self._next_request: Promise[None] | None = None

    @override
    def finished(self, report: RequestReport) -> None:
        self._reports.append(report)
        if report.operation in _READ_OPERATIONS and report.status < _SERVER_ERROR:
            ACTIVITY.note_read()
        elif report.operation not in QUIET_OPERATIONS:
            ACTIVITY.note()
        if self._next_request is not None:
            self._next_request.set_result(None)
            self._next_request = None
        if len(self._reports) >= _BATCH_SIZE:
            self._record()

    def _record(self) -> None:
        """Counts and logs the buffered requests. Processing them in a batch is cheaper than doing
        so between requests, because the code and data stay in the CPU cache.
        """
        reports, self._reports = self._reports, []
        for report in reports:
            self._metrics.observe(
                report.operation,
                report.status,
                report.duration_s,
                report.request_bytes,
                report.response_bytes,
                report.error_code,
            )
            if report.fallback:
                self._metrics.fallbacks[report.fallback] += 1
            if report.operation not in INTERNAL_OPERATIONS:
                size_bytes = report.request_bytes + report.response_bytes
                self._latencies[bucket_of(report.method, report.duration_s, size_bytes)] += 1
            if report.error_code:
                self._auth_failures.record(report)
            if self._access_log is not None and report.operation not in QUIET_OPERATIONS:
                self._access_log.write(report)
        self._bucket_logs.record(reports)

    @override
    def crashed(self, request_id: str, operation: str, error: Exception) -> None:
        _logger.error("%s failed, request id %s", operation, request_id, exc_info=error)

    async def run(self, tasks: Tasks) -> NoReturn:
        """Periodically flushes the buffered requests, until cancelled."""
        folded_s = self._clock.monotonic_s()
        while True:
            await next_poll(tasks, FLUSH_INTERVAL_S)
            if (next_request := self._next_request) is not None:
                with suppress(TimeoutError):  # Metrics and spool files need occasional flushes.
                    await tasks.within(FOLD_INTERVAL_S - FLUSH_INTERVAL_S, next_request)
            self._next_request = tasks.promise()
            self._record()
            if self._clock.monotonic_s() - folded_s >= FOLD_INTERVAL_S:
                folded_s = self._clock.monotonic_s()
                self._metrics.flush()
            await tasks.run_blocking(self._flush)
            if self._bucket_logs.has_open_file:  # The file must be completed on time.
                tasks.note_activity()

    def _flush(self) -> None:
        if self._access_log is not None:
            self._access_log.flush()
        self._bucket_logs.flush()

    def close(self) -> None:
        """Flushes the remaining requests."""
        self._record()
        self._metrics.flush()
        if self._access_log is not None:
            self._access_log.flush()
        self._bucket_logs.close()
