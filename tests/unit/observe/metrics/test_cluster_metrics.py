"""The figures of members that talk to each other."""

from __future__ import annotations

from rucket.net.cluster.refused_connections import Refusal
from rucket.observe.metrics.cluster_metrics import RefusedConnectionMetrics
from tests.unit.observe.exposition import register


def test_refused_connections_are_counted_by_reason() -> None:
    """Every reason is there from the start."""
    metrics = RefusedConnectionMetrics(Refusal)
    registry = register(metrics)

    metrics.refused("silent")

    name = "rucket_cluster_refused_connections_total"
    counts = {each: registry.get_sample_value(name, {"reason": each.value}) for each in Refusal}
    assert counts == {each: float(each is Refusal.SILENT) for each in Refusal}
