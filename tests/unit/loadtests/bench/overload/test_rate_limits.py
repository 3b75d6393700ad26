"""The verdict of the benchmark for rate limits."""

from collections import Counter
from dataclasses import replace

import pytest

from loadtests.bench.overload.open_loop import Load, Outcome
from loadtests.bench.overload.rate_limits import CASES, Measurement, result_of


@pytest.mark.parametrize(
    ("served_count", "p99_s", "failures", "passes"),
    [
        (109, 0.019, {}, True),
        (112, 0.01, {}, False),
        (88, 0.01, {}, False),
        (100, 0.021, {}, False),
        (100, 0.01, {"TimeoutError": 1}, False),
    ],
)
def test_the_verdict_needs_the_rate_and_the_latency(served_count, p99_s, failures, passes):
    flood = Outcome([0.01] * served_count, [0.001] * 900, Counter(failures), elapsed_s=1)
    measurement = Measurement(CASES[0], flood, Outcome([0.01]), Outcome([p99_s]))
    assert measurement.meets_targets == passes
    result = result_of([measurement])
    assert result.verdict.passed == (result.exit_code == 0) == passes


def test_jitter_spreads_the_requests_without_changing_their_rate():
    load = Load(None, "bucket", 0, seconds=2, rate_per_s=100)
    assert list(load.due_times_s()) == [number / 100 for number in range(200)]
    intervals = [100 * each for each in replace(load, jitter_seed=1).due_times_s()]
    assert [int(each) for each in intervals] == list(range(200))
    assert {int(each % 1 * 10) for each in intervals} == set(range(10))
