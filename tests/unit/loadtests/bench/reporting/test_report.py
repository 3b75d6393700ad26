"""The benchmark's report."""

import json

import pytest

from loadtests.bench.coded import coded_result
from loadtests.bench.limits.client_limits import ClientLimit
from loadtests.bench.limits.machine_limits import LimitSummary, limits_table
from loadtests.bench.reporting.figures import Ratio, Sample, summarize_samples
from loadtests.bench.reporting.rendering import markdown_table
from loadtests.bench.reporting.throughput import BASELINE, throughput_result
from loadtests.bench.workloads.large_workloads import GetRanges
from tests.unit.loadtests.bench.reports import render
from tests.unit.loadtests.bench.samples import summary

RESULT = throughput_result(
    "Benchmark",
    [summary("rucket", 2000, 300), summary("other", 1000, None)],
    [Ratio("GET 1 KiB", "rucket", "other", 2.0, 1.9, 2.1)],
)


def test_markdown_has_the_command_the_machine_and_a_ratio_for_the_peer(tmp_path):
    render(RESULT, tmp_path, "bench")
    page = (tmp_path / "bench.md").read_text().replace("\N{EN DASH}", "-")

    assert "`python -m loadtests.bench`" in page
    assert "Commit abc1234, 2026-01-02 03:04 UTC.\n" in page
    assert "| cores | 2 |\n| cores used by other programs | 0.25 |" in page
    assert "| GET 1 KiB | rucket | 2,000 | 0.1 | 1.25 | 0.5 | 2.12 | 300 | 50 | - | - |" in page
    assert "| other | 1,000 | 0.2 | 1.25 | 0.5 | 2.12 | - | 50 | - | 2.00 (1.90..2.10) |" in page


def test_json_reads_back(tmp_path):
    render(RESULT, tmp_path, "bench")
    read = json.loads((tmp_path / "bench.json").read_text())

    assert read["format_version"] == 2
    assert [row["store"] for row in read["summaries"]] == ["rucket", "other"]
    assert read["ratios"][0]["median"] == 2.0


def test_report_is_written_in_three_formats(tmp_path):
    render(RESULT, tmp_path / "new", "bench")

    names = sorted(path.name for path in (tmp_path / "new").iterdir())
    assert names == ["bench.json", "bench.md", "index.html"]


def test_table_names_a_workload_once(tmp_path):
    text = "\n".join(render(RESULT, tmp_path, "bench"))

    assert text.count("GET 1 KiB") == 1
    assert "2.00 (1.90..2.10)" in text


@pytest.mark.parametrize(("rate", "passed"), [(200, True), (91, True), (89, False)])
def test_a_regression_is_a_loss_beyond_the_spread_of_the_baseline(rate, passed):
    samples = [
        Sample(store, "PUT", number, (0.1,) * count, 1, 1.0, 0.1, 1.0, None)
        for number, old_rate in enumerate((95, 100, 100, 100, 105))
        for store, count in (("new", rate), (BASELINE, old_rate))
    ]

    result = throughput_result("", *summarize_samples(samples))

    assert result.verdict.passed is passed
    assert result.tables[1].rows[0][2] == 10
    assert BASELINE not in markdown_table(result.published[0])


def test_coded_report_has_rates_range_costs_and_idle_cpu():
    samples = [
        Sample("Rucket", GetRanges().name, 0, (0.1,) * 2, 8192, 1.0, 0.1, 0.001, None, 3 * 8192),
        Sample("Rucket", "GET", 0, (0.1,), 16 << 20, 0.5, 0.1, 1.0, None),
        Sample("MinIO", "GET", 0, (0.1,), 16 << 20, 0.25, 0.1, 1.0, None),
    ]

    rates, costs = coded_result(samples, {"Rucket": 0.01}).published

    assert rates.rows == (("GET", 32, 64, "0.50 (0.50..0.50)"),)
    assert [row[1] for row in costs.rows] == [3, 500, 1]


def test_limits_stand_below_the_table_when_they_were_measured() -> None:
    """What is missed says so; a client near its limit is named with what it spends its time on."""
    limits = [
        LimitSummary("GET", "nginx", 4000, 10000, 0.4, 0.3, 0.5, wanted=0.3),
        LimitSummary("PUT", "fdatasync", 40, 100, 0.4, 0.3, 0.5, wanted=0.6),
    ]
    near = ClientLimit("GET 1 KiB", 50.0, 20000, 0.5, {"other": 5.0}, ("30% recv_into",))

    page = markdown_table(limits_table(limits)) + near.describe()

    assert "| GET | nginx | 4,000 | 10,000 | 0.40 (0.30..0.50) | 0.3 |" in page
    assert "| 0.40 (0.30..0.50) | 0.6, missed |" in page
    assert (
        "GET 1 KiB: the client uses 50.0 µs of CPU time per request, "
        "which allows at most 20,000 requests per second."
    ) in page
    assert "speedup is 5.0 over other. The client spends this time in 30% recv_into." in page
