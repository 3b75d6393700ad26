"""Comparing stores in alternating rounds, with each of the load generators."""

import json
import subprocess
import sys
from argparse import Namespace
from collections import Counter
from compression import zstd

import pytest

from loadtests.bench import random_reads, sdk
from loadtests.bench.program import BASELINE
from loadtests.bench.rounds import (
    TIMES,
    Round,
    percentile,
    requests_table,
    rounds_result,
    turns,
)
from loadtests.bench.warp import Turn
from loadtests.errors import LoadTestError
from loadtests.warp import read_warp_log
from loadtests.workload_file import load_workload
from rucket_platform.installation import scripts_directory
from tests.support.paths import REPOSITORY
from tests.unit.loadtests.bench.reports import render

OPTIONS = Namespace(rounds=6, seconds=1, tolerance=25)


def rounds(*counts, cost_s=0.001, **fields):
    return [Round(count, 1, count * cost_s, 5.0, **fields) for count in counts]


def result_of(**row):
    rows = {"GET": row}
    return rounds_result("Title", rows, [requests_table(rows)], "A client.", OPTIONS)


def test_each_store_has_one_warm_up_and_one_turn_in_each_round():
    order = list(turns("abc", 30))

    assert Counter(order[:3]) == {(store, False): 1 for store in "abc"}
    assert all(sorted(order[n : n + 3]) == [(s, True) for s in "abc"] for n in range(3, 93, 3))
    assert len({store for store, _ in order[::3]}) > 1


def test_a_ratio_pairs_the_rounds_so_that_a_slow_period_cancels_out():
    peer = (100, 100, 10, 100, 100, 100)
    own = (200, 200, 20, 200, 190, 210)

    (table,) = result_of(Rucket=rounds(*own), MinIO=rounds(*peer)).published

    assert table.columns[-1] == f"{TIMES} MinIO"
    assert table.rows == (("GET", 200, 5, 1000, "2.00 (1.90..2.10)"),)


def test_five_rounds_have_no_interval():
    (table,) = result_of(Rucket=rounds(*[200] * 5), MinIO=rounds(*[100] * 5)).published

    assert table.rows[0][-1] == "2.00 (too few rounds)"


def test_a_ratio_that_the_client_limited_is_marked_and_explained():
    fast, slow = rounds(*[100] * 6, is_client_bound=True), rounds(*[50] * 6)

    result = result_of(Rucket=slow, Garage=fast, MinIO=slow)

    assert result.published[0].rows[0][-2:] == ("0.50 (0.50..0.50) †", "1.00 (1.00..1.00)")
    assert "†" in result.data["method"]
    assert "†" not in result_of(Rucket=slow, MinIO=slow).data["method"]


@pytest.mark.parametrize(
    ("own", "exit_code", "words"),
    [
        (rounds(*[95] * 6, cost_s=0.0011), 0, "No rate or CPU time is more than 25% worse"),
        (rounds(*[100] * 6, cost_s=0.0013), 3, "regression: GET cpu_ms changed by +30%"),
        (rounds(*[70] * 6), 3, "regression: GET throughput changed by -30%"),
        (rounds(50, 100, 100, 100, 100, 150), 2, "not judged: GET throughput"),
    ],
)
def test_a_baseline_makes_the_result_a_gate(own, exit_code, words):
    result = result_of(Rucket=own, **{BASELINE: rounds(*[100] * 6)})

    assert result.exit_code == exit_code
    assert words in result.verdict.sentence
    assert not any(BASELINE in column for column in result.published[0].columns)


def test_a_report_has_three_formats_with_the_command_and_the_machine(tmp_path):
    render(result_of(Rucket=rounds(2000)), tmp_path / "new", "bench")

    page = (tmp_path / "new/bench.md").read_text()
    assert "Commit abc1234, 2026-01-02 03:04 UTC.\n" in page
    assert "| cores | 2 |\n| cores used by other programs | 0.25 |" in page
    assert "| GET | 2,000 | 5 | 1,000 |" in page
    assert "<table" in (tmp_path / "new/index.html").read_text()
    saved = json.loads((tmp_path / "new/bench.json").read_text())
    assert saved["rounds"]["GET"]["Rucket"][0]["count"] == 2000


def test_a_percentile_is_the_value_at_the_nearest_rank():
    assert [percentile(range(100, 0, -1), share) for share in (0, 0.5, 0.99, 1)] == [1, 50, 99, 100]


def warp_log(folder, *requests):
    lines = ["op\tendpoint\terror\tend\tduration_ns"]
    lines += [
        f"GET\thttp://store\t{error}\t1970-01-01T00:00:{end_s:012.9f}Z\t{round(duration_s * 1e9)}"
        for end_s, duration_s, error in requests
    ]
    with zstd.open(folder / "log.csv.zst", "wt") as file:
        file.write("\n".join([*lines, "# warp get --concurrent 16"]))
    return folder / "log"


def test_a_turn_of_warp_counts_only_its_own_requests_and_not_the_suspension(tmp_path):
    requests = (9.9, 0.01, ""), (10.1, 4.0, ""), (10.2, 0.05, ""), (10.4, 0.02, ""), (11, 0.1, "")

    measured = Turn(10, 10.5, 0.3).round_of(read_warp_log(warp_log(tmp_path, *requests)))

    assert (measured.rate, measured.p99_ms) == (6, pytest.approx(50))
    assert measured.cost_s == pytest.approx(0.1)


def test_a_failed_request_invalidates_the_log_of_warp(tmp_path):
    with pytest.raises(LoadTestError, match="1 failed requests, such as GET at http://store: Slow"):
        read_warp_log(warp_log(tmp_path, (1, 0.1, ""), (2, 0.1, "SlowDown")))


def test_every_workload_file_is_valid_and_sends_the_requests_of_boto3():
    files = list((REPOSITORY / "loadtests/workloads").iterdir())

    assert {load_workload(str(file), {}).client for file in files} == {"boto3"}


def published_rows(folder):
    tables = json.loads(next(folder.glob("*.json")).read_text())["published"]
    return {row[0]: row[1:] for table in tables for row in table["rows"]}


@pytest.mark.slow
def test_an_iam_user_reads_random_objects(tmp_path):
    arguments = ["--rounds=1", "--seconds=0.2", "--objects=70", f"--report={tmp_path}"]

    assert random_reads.main(arguments) == 0
    assert published_rows(tmp_path)["Random GET 1 KiB of 70, IAM user"][0] > 0


@pytest.mark.slow
def test_boto3_uploads_and_downloads_over_tls(tmp_path):
    assert sdk.main(["--rounds=1", "--mib=9", "--disks=1", f"--report={tmp_path}"]) == 0
    assert published_rows(tmp_path).keys() == {"Upload, one disk", "Download, one disk"}


@pytest.mark.slow
def test_one_round_of_a_workload_file_cannot_pass_the_gate(tmp_path):
    command = [sys.executable, "-m", "loadtests.bench.kit", "single", "--rows=put-1KiB"]
    command += [
        "--rounds=1",
        f"--baseline={scripts_directory() / 'rucket'}",
        f"--report={tmp_path}",
    ]

    done = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=False)

    assert done.returncode == 2, done.stderr
    assert "not judged: PUT 1 KiB cpu_ms" in done.stdout
    assert published_rows(tmp_path)["PUT 1 KiB"][0] > 0
