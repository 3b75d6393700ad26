"""Metrics for requests, the WAL, stored data and traces.

Gateways report on requests, the node process on the WAL, and the maintenance process on stored
data. Each process constructs its own metrics after calling `MetricMemory.join`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Literal

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from rucket.observe.metrics.metric_factory import counter, gauge, histogram
from rucket.ports.monitoring import LATENCY_BOUNDS_S

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from prometheus_client import Histogram


FOLD_INTERVAL_S: Final = 1.0
"""The interval at which `RequestMetrics.flush` should be called."""

REQUEST_DURATIONS_S: Final = LATENCY_BOUNDS_S
SYNC_DURATIONS_S: Final = (
    *(0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0),
)
BATCH_ENTRIES: Final = (1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0)


class RequestMetrics:
    """Request metrics for a gateway process.

    `observe` runs for every request and only updates plain dictionaries. `flush` transfers the
    totals to the Prometheus metrics. Call both methods from the same thread.

    Attributes:
        fallbacks: The reads that left the fast path since the last `flush`, by reason.
    """

    def __init__(self) -> None:
        self._requests_total = counter(
            "rucket_requests_total",
            "Requests served, by S3 operation and HTTP status.",
            "operation",
            "status",
        )
        self._duration_seconds = histogram(
            "rucket_request_duration_seconds",
            "Time from receiving the request headers to the end of the response, by S3 operation.",
            "operation",
            buckets=REQUEST_DURATIONS_S,
        )
        self._request_bytes_total = counter(
            "rucket_request_bytes_total", "Bytes received in request bodies."
        )
        self._response_bytes_total = counter(
            "rucket_response_bytes_total", "Bytes sent in response bodies."
        )
        self._errors_total = counter(
            "rucket_errors_total", "Error responses, by S3 error code.", "code"
        )
        self._fallbacks_total = counter(
            "rucket_read_fallbacks_total",
            "GetObject and HeadObject requests that did not take the fast path for small reads, by "
            "reason. The reason `unexpected` indicates a bug.",
            "reason",
        )
        self.fallbacks: Counter[str] = Counter()
        self._requests: dict[tuple[str, int], int] = {}
        self._durations: dict[str, _Durations] = {}
        self._errors: dict[str, int] = {}
        self._request_bytes = 0
        self._response_bytes = 0

    def observe(
        self,
        operation: str,
        status: int,
        duration_s: float,
        request_bytes: int,
        response_bytes: int,
        error_code: str,
    ) -> None:
        """Records a request. `error_code` is empty if the request succeeded."""
        requests = self._requests
        kind = (operation, status)
        requests[kind] = requests.get(kind, 0) + 1
        durations = self._durations.get(operation)
        if durations is None:
            durations = self._durations[operation] = _Durations()
        durations.counts[bisect_left(REQUEST_DURATIONS_S, duration_s)] += 1
        durations.sum_s += duration_s
        self._request_bytes += request_bytes
        self._response_bytes += response_bytes
        if error_code:
            self._errors[error_code] = self._errors.get(error_code, 0) + 1

    def flush(self) -> None:
        """Adds the observations since the last call to the Prometheus metrics."""
        for (operation, status), count in self._requests.items():
            self._requests_total.labels(operation, str(status)).inc(count)
        for operation, durations in self._durations.items():
            durations.add_to(self._duration_seconds.labels(operation))
        for code, count in self._errors.items():
            self._errors_total.labels(code).inc(count)
        for reason, count in self.fallbacks.items():
            self._fallbacks_total.labels(reason).inc(count)
        self.fallbacks.clear()
        self._request_bytes_total.inc(self._request_bytes)
        self._response_bytes_total.inc(self._response_bytes)
        self._requests, self._durations, self._errors = {}, {}, {}
        self._request_bytes = self._response_bytes = 0


class _Durations:
    """A histogram of request durations for one operation. The last bucket is for overflow."""

    __slots__ = ("counts", "sum_s")

    def __init__(self) -> None:
        self.counts = [0] * (len(REQUEST_DURATIONS_S) + 1)
        self.sum_s = 0.0

    def add_to(self, histogram: Histogram) -> None:
        # The library has no API for bulk observations. A test checks these private attributes.
        for bucket, count in zip(histogram._buckets, self.counts, strict=True):  # noqa: SLF001
            if count:
                bucket.inc(count)
        histogram._sum.inc(self.sum_s)  # noqa: SLF001


class WalMetrics:
    """Metrics for the write-ahead log. Each method is called by a single thread at a time."""

    def __init__(self) -> None:
        self._appends_total = counter(
            "rucket_wal_appends_total", "Entries written to the write-ahead log."
        )
        self._bytes_total = counter(
            "rucket_wal_bytes_total", "Bytes written to the write-ahead log."
        )
        self._fsync_duration_seconds = histogram(
            "rucket_wal_fsync_duration_seconds",
            "Duration of write-ahead log syncs.",
            buckets=SYNC_DURATIONS_S,
        )
        self._batch_entries = histogram(
            "rucket_wal_batch_entries",
            "Number of entries per write-ahead log batch.",
            buckets=BATCH_ENTRIES,
        )

        self._pending = gauge(
            "rucket_wal_pending_entries",
            "Commands waiting for the next write-ahead log batch.",
            mode="livemostrecent",
        )
        self._unsynced_entries = gauge(
            "rucket_wal_unsynced_entries",
            "Unsynced write-ahead log entries that could be lost in a power failure.",
            mode="livemostrecent",
        )
        self._unsynced_bytes = gauge(
            "rucket_wal_unsynced_bytes",
            "Unsynced bytes in the write-ahead log.",
            mode="livemostrecent",
        )
        self._segments = gauge(
            "rucket_wal_segments", "Number of write-ahead log segments.", mode="livemostrecent"
        )
        self._size_bytes = gauge(
            "rucket_wal_size_bytes",
            "Approximate total size of the write-ahead log segments.",
            mode="livemostrecent",
        )

    def batch_written(self, entry_count: int, size_bytes: int, pending_count: int) -> None:
        """Records a written batch and the number of commands waiting for the next batch."""
        self._appends_total.inc(entry_count)
        self._bytes_total.inc(size_bytes)
        self._batch_entries.observe(entry_count)
        self._pending.set(pending_count)

    def synced(self, duration_s: float) -> None:
        """Records the duration of a WAL sync."""
        self._fsync_duration_seconds.observe(duration_s)

    def unsynced(self, entry_count: int, size_bytes: int) -> None:
        """Sets the number of entries and bytes that are written but not yet synced."""
        self._unsynced_entries.set(entry_count)
        self._unsynced_bytes.set(size_bytes)

    def segments(self, count: int, size_bytes: int) -> None:
        """Sets the number of WAL segments and their approximate total size."""
        self._segments.set(count)
        self._size_bytes.set(size_bytes)


class TraceMetrics:
    """Counts this process's trace spans by the result of their export."""

    def __init__(self) -> None:
        self._spans_total = counter(
            "rucket_trace_spans_total",
            "Trace spans by outcome: sent to the collector, refused by the collector, or "
            "dropped because the queue was full.",
            "outcome",
        )

    def add(self, outcome: Literal["sent", "refused", "dropped"], count: int) -> None:
        """Adds `count` spans to the counter for the given export result."""
        if count:
            self._spans_total.labels(outcome).inc(count)


@dataclass(frozen=True, slots=True)
class StoredCounts:
    """Aggregate counts and sizes for a store.

    Attributes:
        object_count: the number of readable versions.
        upload_count: the number of multipart uploads in progress.
    """

    bucket_count: int
    object_count: int
    object_size_bytes: int
    upload_count: int
    noncurrent_size_bytes: int = 0
    compression_saved_bytes: int = 0


class StoredMetrics(Collector):
    """Collects the storage totals on each scrape.

    Args:
        count: returns the totals. Runs on the metrics thread and must be cheap.
    """

    def __init__(self, count: Callable[[], StoredCounts]) -> None:
        self._count = count

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yields the bucket, object, byte and upload totals."""
        counts = self._count()
        yield GaugeMetricFamily("rucket_buckets_total", "Number of buckets.", counts.bucket_count)
        yield GaugeMetricFamily(
            "rucket_objects_total", "Number of stored objects.", counts.object_count
        )
        yield GaugeMetricFamily(
            "rucket_storage_bytes_total",
            "Total size of stored objects, in bytes.",
            counts.object_size_bytes,
        )
        yield GaugeMetricFamily(
            "rucket_storage_noncurrent_bytes",
            "Total size of noncurrent versions, which rucket_storage_bytes_total excludes.",
            counts.noncurrent_size_bytes,
        )
        yield GaugeMetricFamily(
            "rucket_storage_compression_saved_bytes",
            "Bytes by which compression has reduced the stored data, before redundancy.",
            counts.compression_saved_bytes,
        )
        yield GaugeMetricFamily(
            "rucket_multipart_uploads_active",
            "Multipart uploads in progress.",
            counts.upload_count,
        )
