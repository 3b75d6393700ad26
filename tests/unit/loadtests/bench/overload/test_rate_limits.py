"""The verdict of the benchmark for rate limits."""

from collections import Counter

import pytest

from loadtests.bench.overload.open_loop import Outcome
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
    assert result_of([measurement]).verdict.passed == passes
