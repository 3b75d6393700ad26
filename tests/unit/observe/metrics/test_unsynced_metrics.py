"""What is told of blobs that aren't synced yet."""

from __future__ import annotations

from rucket.observe.metrics.device_metrics import UnsyncedMetrics
from tests.unit.observe.exposition import expose


def test_unsynced_blobs_are_told_by_device() -> None:
    """What there is now, and zero from the start."""
    metrics = UnsyncedMetrics()
    metrics.for_device(0)
    device = metrics.for_device(3)

    device.unsynced(2, 100)
    device.unsynced(1, 60)

    text = expose(metrics)
    assert 'rucket_storage_unsynced_blobs{device="0"} 0.0' in text
    assert 'rucket_storage_unsynced_blobs{device="3"} 1.0' in text
    assert 'rucket_storage_unsynced_bytes{device="3"} 60.0' in text
