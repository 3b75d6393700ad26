"""Runs and comparisons pass only on evidence."""

import json
from dataclasses import replace

import pytest

from loadtests.comparison.runs import Comparison
from loadtests.outcome import Outcome, read_outcome, to_json
from loadtests.rate_search import RateSearch, Trial
from loadtests.recording import Recording, Stall, WorkerLoad
from loadtests.verdict import judge


def run(count=1000, latency_ms=10, cpu_s=1, verified_reads=1, **changes):
    recording = Recording(verified_reads=verified_reads, workers=[WorkerLoad(9, cpu_s, 0)])
    recording.stalls["http://a"] = Stall(0.1, 2)
    for number in range(count):
        recording.record(1 + number % 9, "GetObject", latency_ms, 1, "")
    outcome = Outcome("target", "small", "steady", "today", 10, 1, 1, "here", recording)
    return replace(outcome, **{"settings": {"concurrency": "16"}} | changes)


def searched(rate):
    return run(search=RateSearch("99", 50, 100, 1000, (Trial(rate, rate, 10),)))


@pytest.mark.parametrize(
    ("changes", "exit_code", "problem"),
    [
        ({"required": ("ListObjectsV2",)}, 2, "no ListObjectsV2 succeeded"),
        ({"verified_reads": 0}, 2, "no write was read back"),
        ({"warm_up_s": 10}, 2, "no request succeeded"),
        ({"aborted": "lost worker"}, 2, "lost worker"),
        ({"wrong_features": ("range reads: wrong",)}, 1, "range reads: wrong"),
    ],
)
def test_a_run_without_evidence_does_not_pass(changes, exit_code, problem):
    judgment = judge(run(**changes))
    assert judgment.exit_code == exit_code
    assert problem in judgment.problems[0]


def test_errors_during_the_preload_and_the_warm_up_count():
    outcome = run()
    for second in (-1, 0):
        outcome.recording.record(second, "PutObject", 1, 0, "SlowDown")
    assert outcome.figures()["total"]["errors"] == 2


def test_a_busy_generator_causes_a_warning():
    assert judge(run()).warnings == ()
    assert "generator was the bottleneck" in judge(run(cpu_s=8.5)).warnings[0]


@pytest.mark.parametrize(
    ("changes", "exit_code", "text"),
    [
        ({"count": 950}, 0, "Unchanged: total throughput, GetObject."),
        ({"count": 630}, 1, "regression: total throughput changed by -37%"),
        ({"count": 3}, 1, "regression: total throughput"),
        ({"latency_ms": 12}, 1, "regression: GetObject p50_ms"),
        ({"gone": "no response"}, 1, "the second run failed"),
        ({"count": 630, "settings": {"concurrency": "1"}}, 2, "differ in concurrency, with 16"),
        ({"cpu_s": 9}, 2, "bottleneck of the second run"),
        ({"count": 0}, 2, "the second run is incomplete"),
        ({"settings": {}}, 2, "earlier release"),
    ],
)
def test_the_regression_gate(changes, exit_code, text):
    judgment = Comparison(run(), run(**changes), tolerance=10).judgment
    assert judgment.exit_code == exit_code
    assert text in " ".join((judgment.summary, *judgment.problems))


def test_a_comparison_without_a_gate_never_says_passed():
    comparison = Comparison(run(), run(count=630))
    assert (comparison.judgment.exit_code, comparison.judgment.verdict.label) == (0, "Measured")
    assert "concurrency" in comparison.files()["index.html"]


def test_searches_are_compared_by_their_highest_rate(tmp_path):
    (tmp_path / "results.json").write_text(to_json(searched(500)))
    (problem,) = Comparison(read_outcome(tmp_path), searched(400), 10).judgment.problems
    assert "highest rate changed by -20%" in problem


def test_results_of_earlier_releases_can_be_compared(tmp_path):
    content = json.loads(to_json(run()))
    newer = "verdict figures spread round_s product settings required wrong_features aborted search"
    for name in newer.split():
        del content[name]
    by_second = [[second, "GetObject", [[400, 200]], [], 9] for second in range(10)]
    content["recording"] = {"by_second": by_second, "wrong_bytes": []}
    (tmp_path / "results.json").write_text(json.dumps(content))
    assert Comparison(read_outcome(tmp_path), read_outcome(tmp_path), 10).judgment.exit_code == 0


def test_a_search_warns_if_it_runs_out_of_users():
    assert judge(replace(searched(1000), users=((0, 128),))).warnings == ()
    assert "--concurrency" in judge(replace(searched(12_000), users=((0, 128),))).warnings[0]
