"""What the benchmark of a region of several nodes says."""

import json
import re
from pathlib import Path

import pytest

from loadtests.bench.cluster.__main__ import main, throughput_workloads
from loadtests.bench.cluster.clients import READ, WRITE, Request
from loadtests.bench.cluster.figures import (
    FailoverResults,
    NodeLossResult,
    RecoveryAction,
    p99_by_second,
    p99_ms,
)
from loadtests.bench.cluster.repair import ObjectCounts, RepairTotals, plan_objects, repair_totals
from loadtests.bench.cluster.report import failover_result, loss_result
from loadtests.bench.reporting.figures import Sample, summarize_samples
from loadtests.bench.reporting.results import combine
from loadtests.bench.reporting.throughput import throughput_result
from loadtests.bench.runner import select
from tests.unit.loadtests.bench.reports import render

MIB = 1024 * 1024


def loss(remedy: RecoveryAction, put_p99_ms: float) -> NodeLossResult:
    """Of 60 MB, got within 5 s."""
    return NodeLossResult(
        remedy=remedy,
        member_count=4,
        failed_after_s=1.5,
        whole_after_s=5.0,
        size_bytes=60_000_000,
        before_p99_ms={READ: 10.0, WRITE: 10.0},
        during_p99_ms={READ: 15.0, WRITE: put_p99_ms},
        course=((0.0, 0), (5.0, 60_000_000)),
        waits={READ: ((-1, 10.0), (0, 15.0)), WRITE: ((0, put_p99_ms),)},
    )


def test_aims_that_are_missed_are_marked(tmp_path: Path) -> None:
    """And all figures go onto the page and into the file for programs."""
    stores = ("3 nodes", "one node", "MinIO")
    samples = [
        Sample(store, "PUT", turn, (0.1,) * count, MIB, 1.0, 0.1, None, None)
        for turn in range(2)
        for store, count in zip(stores, (5, 10, 4), strict=True)
    ]
    deaths = [
        FailoverResults("leader", (1.0, 4.0), 3, 0),
        FailoverResults("follower", (0.2, 0.3), 1, 2),
    ]
    losses = [loss(RecoveryAction.REPLACED, 25.0), loss(RecoveryAction.REMOVED, 12.0)]
    throughput = throughput_result("", *summarize_samples(samples))
    result = combine("", [failover_result(deaths), loss_result(losses), throughput])

    lines = render(result, tmp_path / "new", "cluster")

    assert result.verdict.passed is False
    assert [line for line in lines if "missed" in line] == [
        "leader 2 1 4 0 3 missed",
        "follower 2 0.2 0.3 2 1 missed",
        "replaced 4 1.5 5 60 12 10 10 1.5 2.5 missed",
    ]
    assert "removed 4 1.5 5 60 12 10 10 1.5 1.2 met" in lines
    assert [line for line in lines if " 100 100 " in line] == [
        "PUT 3 nodes 5 0 1 100 100 - 20,000 - -",
        "one node 10 0 1 100 100 - 10,000 - 0.50 (0.50..0.50)",
        "MinIO 4 0 1 100 100 - 25,000 - 1.25 (1.25..1.25)",
    ]
    page = " ".join((tmp_path / "new" / "index.html").read_text().split())
    assert "p99 latency at least doubles while a lost node is replaced" in page
    assert "when a leader or follower dies" in page
    assert "PUT: cumulative distribution of request latency" in page
    data = json.loads((tmp_path / "new" / "cluster.json").read_text())
    assert data["losses"][0]["whole_after_s"] == 5.0


def test_cpu_time_is_compared_per_request_and_round() -> None:
    samples = [
        Sample(store, "PUT", turn, (0.1,) * count, 1, 1.0, 0.1, cpu_s, None)
        for turn, new_cpu_s in enumerate((1.0, 1.3, 9.0))
        for store, count, cpu_s in (("new", 20, new_cpu_s), ("baseline", 10, 1.0))
    ]

    _, (ratio,) = summarize_samples(samples)

    assert (ratio.median, ratio.cpu_median) == (2.0, pytest.approx(0.65))


def test_throughput_is_measured_for_each_number_of_clients() -> None:
    names = [
        each.name for each in select(throughput_workloads([16, 256]), re.compile("PUT 1 KiB"), "")
    ]

    assert names == ["16 clients PUT 1 KiB", "256 clients PUT 1 KiB"]


def test_users_waits_are_by_method_and_second() -> None:
    """Each request counts in the second in which it ended."""
    requests = [
        Request(method, ended_s - taken_s, ended_s, 0, is_done=True)
        for method, ended_s, taken_s in (
            (READ, 9.5, 0.25),
            (READ, 10.5, 0.5),
            (READ, 10.75, 0.125),
            (WRITE, 12.0, 1.0),
        )
    ]

    assert p99_ms(requests) == {READ: 500.0, WRITE: 1000.0}
    assert p99_by_second(requests, since_s=10.0) == {
        READ: ((-1, 250.0), (0, 500.0)),
        WRITE: ((2, 1000.0),),
    }


def test_each_node_is_to_keep_as_much_as_was_asked_for() -> None:
    """Three nodes keep copies of all, more keep fragments of what is large."""
    assert plan_objects(3, 64 * MIB) == ObjectCounts(small_count=128, large_count=32)
    assert plan_objects(4, 96 * MIB) == ObjectCounts(small_count=256, large_count=96)


def test_what_a_node_lacks_is_read_from_its_metrics() -> None:
    """Once it says so: before, nobody knows."""
    fetched = 'rucket_repair_fetched_bytes_total{pid="7"} 1.5e+06\n'

    assert repair_totals([f"{fetched}rucket_repair_missing_blobs 3.0\n"]) == RepairTotals(
        1_500_000, 3
    )
    assert repair_totals([fetched]) is None


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--repair-mib", "1000000000"], "reduce --repair-mib"),
        (["--members", "2"], "argument --members"),
        (["--minio", "/nowhere/minio"], "--minio /nowhere/minio"),
        (["--garage", "/nowhere/garage"], "--garage /nowhere/garage"),
        (["--baseline", "/nowhere/rucket"], "--baseline /nowhere/rucket"),
        (["--workloads", "COPY"], "--workloads matches no workload"),
    ],
)
def test_what_cannot_be_done_is_refused_before_anything_runs(
    arguments: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """With what is wrong about it."""
    try:
        code = main(arguments)
    except SystemExit as error:
        code = int(str(error.code))

    assert code == 2
    assert said in " ".join(capsys.readouterr().err.split())
