"""The figures of a rotation."""

from __future__ import annotations

from rucket.observe.metrics.job_metrics import RotationMetrics
from tests.unit.observe.exposition import register


def test_figures_of_a_rotation_add_up() -> None:
    """Under the names that the manual has."""
    metrics = RotationMetrics()
    registry = register(metrics)

    metrics.record_scan(500, 3)
    metrics.record_scan(20, 0)

    rows = registry.get_sample_value("rucket_encryption_rotation_rows_total")
    rewrapped = registry.get_sample_value("rucket_encryption_data_keys_rewrapped_total")
    assert (rows, rewrapped) == (520, 3)
