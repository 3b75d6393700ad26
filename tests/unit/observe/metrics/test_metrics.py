"""What is measured, across processes that come and go."""

import pytest
from prometheus_client import CollectorRegistry

from rucket.observe.metrics.server_metrics import (
    REQUEST_DURATIONS_S,
    RequestMetrics,
    StoredCounts,
    StoredMetrics,
    WalMetrics,
)
from tests.unit.observe.exposition import expose, register


def value(registry: CollectorRegistry, name: str, **labels: str) -> float | None:
    return registry.get_sample_value(name, labels)


def test_requests_are_counted_when_folded() -> None:
    """By operation and status, with their bytes and errors."""
    metrics = RequestMetrics()
    registry = register(metrics)
    for _ in range(3):
        metrics.observe("PutObject", 200, 0.01, 100, 0, "")
    metrics.observe("GetObject", 404, 0.01, 0, 50, "NoSuchKey")
    metrics.fallbacks["error"] += 1
    assert value(registry, "rucket_request_bytes_total") == 0

    metrics.flush()
    metrics.flush()

    assert value(registry, "rucket_requests_total", operation="PutObject", status="200") == 3
    assert value(registry, "rucket_requests_total", operation="GetObject", status="404") == 1
    assert value(registry, "rucket_read_fallbacks_total", reason="error") == 1
    assert value(registry, "rucket_errors_total", code="NoSuchKey") == 1
    assert value(registry, "rucket_request_bytes_total") == 300
    assert value(registry, "rucket_response_bytes_total") == 50


@pytest.mark.parametrize("duration_s", [0.0, *REQUEST_DURATIONS_S, 0.0004, 0.0006, 7.0, 1e6])
def test_folded_durations_are_what_the_library_would_have_observed(duration_s: float) -> None:
    """The bounds of buckets belong to them: `flush` writes into the histogram's inside."""
    metrics, reference = RequestMetrics(), RequestMetrics()
    metrics.observe("GetObject", 200, duration_s, 0, 0, "")
    metrics.flush()
    reference._duration_seconds.labels("GetObject").observe(duration_s)

    def durations(metrics: RequestMetrics) -> list[str]:
        text = expose(metrics).splitlines()
        return [line for line in text if "duration_seconds_" in line and "_created" not in line]

    assert durations(metrics) == durations(reference)
    assert len(durations(metrics)) == len(REQUEST_DURATIONS_S) + 3


def test_the_log_is_measured() -> None:
    """Entries, bytes, batches, syncs."""
    metrics = WalMetrics()
    registry = register(metrics)

    metrics.batch_written(5, 1000, 0)
    metrics.batch_written(1, 200, 7)
    metrics.synced(0.002)
    metrics.unsynced(6, 1200)
    metrics.segments(2, 128)

    assert value(registry, "rucket_wal_appends_total") == 6
    assert value(registry, "rucket_wal_bytes_total") == 1200
    assert value(registry, "rucket_wal_fsync_duration_seconds_count") == 1
    assert value(registry, "rucket_wal_batch_entries_bucket", le="1.0") == 1
    assert value(registry, "rucket_wal_pending_entries") == 7
    assert value(registry, "rucket_wal_unsynced_entries") == 6
    assert value(registry, "rucket_wal_unsynced_bytes") == 1200
    assert value(registry, "rucket_wal_segments") == 2
    assert value(registry, "rucket_wal_size_bytes") == 128


def test_what_is_stored_is_asked_when_read() -> None:
    """Gauges, under the names that dashboards know."""
    registry = CollectorRegistry()
    registry.register(StoredMetrics(lambda: StoredCounts(1, 2, 3, 4)))

    names = ("buckets_total", "objects_total", "storage_bytes_total", "multipart_uploads_active")
    assert [value(registry, f"rucket_{name}") for name in names] == [1, 2, 3, 4]
