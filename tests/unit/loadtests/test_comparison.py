"""A comparison says "slower" or "unchanged" only with evidence."""

import json
import math
import random
import time

import pytest

from loadtests.comparison.changes import Change, Trend, compare_spreads
from loadtests.comparison.intervals import critical_rank, estimate_shift
from loadtests.comparison.runs import Comparison
from loadtests.outcome import Outcome
from loadtests.recording import Recording
from loadtests.spread import Spread
from tests.support.load_command import run_load
from tests.support.memory_store import memory_store


def run(write_ms, write_count):
    recording = Recording(verified_reads=1)
    for second in range(1, 20):
        for _ in range(20):
            recording.record(second, "GetObject", 5, 1, "")
    for second in range(1, 1 + write_count):
        recording.record(second, "PutObject", write_ms, 1, "")
    settings = {"load": "steady, 20 s, 20 operations per second"}
    return Outcome("a", "small", "steady", "today", 20, 1, 1, "here", recording, settings=settings)


def test_rare_writes_that_become_much_slower_fail_the_gate():
    judgment = Comparison(run(50, 12), run(1500, 12), 10).judgment
    assert judgment.exit_code == 1
    assert judgment.summary.startswith("The PutObject p50_ms changed by +2,9")
    assert "throughput" not in judgment.summary


@pytest.mark.parametrize(("first_count", "second_count"), [(3, 3), (12, 0), (0, 12)])
def test_an_operation_without_evidence_never_passes_silently(first_count, second_count):
    runs = run(50, first_count), run(1500, second_count)
    strict, lenient = Comparison(*runs, 10), Comparison(*runs, 10, allows_skips=True)

    assert (strict.judgment.exit_code, lenient.judgment.exit_code) == (2, 0)
    for comparison in (strict, lenient):
        files = comparison.files()
        assert "Not enough evidence: PutObject." in comparison.judgment.summary
        assert b"not judged: PutObject" in files["junit.xml"]
        change = json.loads(files["results.json"])["changes"][-1]
        assert (change["verdict"], change["interval"]) == ("not enough evidence", None)


@pytest.mark.parametrize(
    ("figure", "percent", "interval", "trend", "may_be_slower"),
    [
        ("p50_ms", 25, (5, 40), Trend.SLOWER, True),
        ("p50_ms", 25, (-5, 40), Trend.UNKNOWN, True),
        ("p50_ms", 8, (5, 12), Trend.UNKNOWN, True),
        ("p50_ms", 4, (2, 6), Trend.UNCHANGED, False),
        ("p50_ms", -8, (-30, 6), Trend.UNKNOWN, False),
        ("p50_ms", -25, (-40, -5), Trend.FASTER, False),
        ("throughput", -25, (-40, -5), Trend.SLOWER, True),
        ("throughput", 25, (5, 40), Trend.FASTER, False),
    ],
)
def test_each_change_has_one_verdict(figure, percent, interval, trend, may_be_slower):
    change = Change("GetObject", figure, 1, 1, percent, interval, 10)
    assert (change.trend, change.may_be_slower) == (trend, may_be_slower)


@pytest.mark.parametrize(
    ("count", "error_rate", "largest_significant_sum"),
    [(5, 0.05, -1), (6, 0.05, 0), (10, 0.05, 8), (10, 0.01, 3), (20, 0.05, 52), (30, 0.01, 109)],
)
def test_the_critical_values_are_those_of_wilcoxons_table(
    count, error_rate, largest_significant_sum
):
    assert critical_rank(count, error_rate) == largest_significant_sum + 1


def test_intervals_cover_the_true_shift_despite_heavy_tails():
    rng = random.Random(1)
    shifts = [
        estimate_shift([1 + math.tan(math.pi * (rng.random() - 0.5)) for _ in range(15)], 0.05)
        for _ in range(1000)
    ]
    assert 930 <= sum(it.low <= 1 <= it.high for it in shifts) <= 975


def test_a_disturbance_of_both_stores_hides_no_slowdown_and_raises_no_alarm():
    rng = random.Random(2)

    def trends(factor):
        disturbance = [rng.choice([1, 1, 3, 10]) for _ in range(40)]

        def spread(factors):
            return Spread({}, {
                name: {"p50_ms": [own * it * rng.lognormvariate(0, 0.15) for it in disturbance]}
                for name, own in factors.items()
            })  # fmt: skip

        changes = compare_spreads(spread({"a": 1, "b": 1}), spread({"a": 1, "b": factor}), 10)
        return [change.trend for change in changes]

    assert sum(Trend.SLOWER in trends(1) for _ in range(100)) <= 2
    assert sum(trends(1.25)[1] is Trend.SLOWER for _ in range(100)) >= 95


@pytest.mark.slow
def test_alternating_rounds_find_the_slow_operation_and_leave_no_data(tmp_path):
    with memory_store() as first, memory_store() as second:
        second.intercept = lambda request: request.command == "HEAD" and time.sleep(0.15)
        load = "--mix get=3,head=1 --objects 4 --rate 40 --rounds 14 --fail-on-regression 200"
        output = run_load(f"alternate small {first.url} {second.url} {load} --report {tmp_path}", 1)
        assert not first.objects
        assert not second.objects

    assert "Slower: HeadObject." in output
    assert "holds a comparison" in run_load(f"compare {tmp_path} {tmp_path}", 2)


def test_a_missing_program_is_named_before_anything_starts():
    assert "./old/rucket is not a program" in run_load("alternate small ./old/rucket prod", 2)
