from dataclasses import replace

import pytest

from chaos.soak.database import DATABASE_GAUGES, crash_times_s, share_garbage
from chaos.soak.limits import GARBAGE, GAUGES, MEMORY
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


@pytest.mark.parametrize("gauge", DATABASE_GAUGES)
def test_a_run_with_a_database_is_also_judged_by_the_database(gauge):
    values = AT_THE_LIMITS | dict.fromkeys(DATABASE_GAUGES, 0) | {gauge: gauge.limit + 1}
    record = replace(GOOD, gauges=(*GAUGES, *DATABASE_GAUGES), samples=[(0, values)])

    assert judge("Soak", record).verdict.sentence == f"These checks failed: {gauge.title}."


def test_the_database_crashes_between_the_restarts_of_nodes():
    assert crash_times_s(800, 7) == [150, 450, 750]


def test_one_node_reports_the_garbage_of_a_database_for_all_nodes():
    assert share_garbage([{}, {GARBAGE: 0}]) == [{GARBAGE: 0}] * 2
    assert share_garbage([{}, {}]) == [{}, {}]


@pytest.mark.parametrize(
    ("size_mib", "has_passed"),
    [
        (lambda at_s: min(at_s / 15, 200), True),
        (lambda at_s: 400 if at_s % 60 == 0 else 200, True),
        (lambda at_s: 200 + 3.9 * at_s / 3600, True),
        (lambda at_s: 200 + 4.2 * at_s / 3600, False),
    ],
    ids=["caches that fill early", "short peaks", "under the limit", "a leak"],
)
def test_memory_must_level_off_in_the_second_half(size_mib, has_passed):
    memory = [(at_s, size_mib(at_s)) for at_s in range(0, 7200, 10)]

    result = judge("Soak", replace(GOOD, memory=memory, levelling_s=7200))

    assert result.verdict.passed == has_passed


def test_memory_samples_that_end_early_fail_the_run():
    memory = [(at_s, 200) for at_s in range(0, 6000, 10)]

    result = judge("Soak", replace(GOOD, memory=memory, levelling_s=7200))

    assert "Growth of memory" in result.verdict.sentence
