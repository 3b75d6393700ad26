from dataclasses import replace

import pytest

from chaos.soak.limits import GAUGES, MEMORY
from chaos.soak.verdict import Record, judge

AT_THE_LIMITS = {gauge: gauge.limit for gauge in GAUGES}
GOOD = Record(
    disks_bytes=100,
    planned_count=1000,
    operation_count=1000,
    acknowledged_bytes=300,
    samples=[(0, AT_THE_LIMITS)],
    failures=["a timeout"] * 9,
)


def test_a_run_at_the_limits_passes():
    result = judge("Soak", GOOD)

    assert (result.verdict.passed, result.exit_code) == (True, 0)


@pytest.mark.parametrize(
    ("changes", "check"),
    [
        ({"acknowledged_bytes": 299}, "Acknowledged bytes"),
        ({"planned_count": 1200}, "Planned operations"),
        ({"failures": ["a timeout"] * 10}, "Operations that failed"),
        ({"wrong_objects": ["a key"]}, "Wrong objects"),
        ({"unfinished": ["Expired objects remain."]}, "Kinds of work"),
        *(
            ({"samples": [(0, {gauge: gauge.limit + 1}), (5, AT_THE_LIMITS)]}, gauge.title)
            for gauge in GAUGES
        ),
    ],
)
def test_one_exceeded_limit_fails_the_run(changes, check):
    result = judge("Soak", replace(GOOD, **changes))

    assert (result.verdict.passed, result.exit_code) == (False, 1)
    assert check in result.verdict.sentence


def test_a_gauge_that_was_never_reported_fails_the_run():
    values = {gauge: 0 for gauge in GAUGES if gauge != MEMORY}

    assert MEMORY.title in judge("Soak", replace(GOOD, samples=[(0, values)])).verdict.sentence
