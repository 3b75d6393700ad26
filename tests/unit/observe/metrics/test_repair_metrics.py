"""What is told of missing copies."""

from __future__ import annotations

from rucket.observe.metrics.repair_metrics import RepairMetrics
from rucket.ports.cluster import NodeWork
from tests.unit.observe.exposition import expose


def test_what_is_missing_and_what_was_fetched_is_told() -> None:
    """Gauges show what is so now, counters add up."""
    metrics = RepairMetrics()

    metrics.is_missing(9, 900)
    metrics.is_missing(2, 200)
    metrics.is_behind_by(7)
    metrics.fetched(100)
    metrics.fetched(1)
    metrics.lost()

    text = expose(metrics)
    assert "rucket_repair_missing_blobs 2.0" in text
    assert "rucket_repair_missing_bytes 200.0" in text
    assert "rucket_repair_backlog_records 7.0" in text
    assert "rucket_repair_fetched_blobs_total 2.0" in text
    assert "rucket_repair_fetched_bytes_total 101.0" in text
    assert "rucket_repair_lost_blobs_total 1.0" in text


def test_an_incomplete_count_is_marked() -> None:
    """A dashboard can then tell an unknown number of missing blobs from none."""
    metrics = RepairMetrics()
    assert "rucket_repair_counting 1.0" in expose(metrics)

    metrics.is_missing(0, 0, counted_placement=7)
    assert "rucket_repair_counting 0.0" in expose(metrics)


def test_what_is_to_be_written_anew_is_work_like_what_is_missing() -> None:
    """Who waits until nothing is missing waits for both."""
    told = list[NodeWork]()
    metrics = RepairMetrics(lambda report: told.append(report.work))
    metrics.is_behind_by(0)
    told.clear()

    metrics.is_unfit(3)
    metrics.is_missing(2, 200)
    metrics.refitted(50)
    metrics.is_unfit(0)
    metrics.is_missing(0, 0)

    assert told == [NodeWork(3), NodeWork(5, 200), NodeWork(2, 200), NodeWork()]
    text = expose(metrics)
    assert "rucket_repair_unfit_blobs 0.0" in text
    assert "rucket_repair_refitted_bytes_total 50.0" in text
