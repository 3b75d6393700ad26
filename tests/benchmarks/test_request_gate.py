"""Every kind of request can fail the cost gate."""

from tests.benchmarks.request_gate import compare, earliest_counts, lowest_counts


def _failed(before, now):
    result = compare(before, now, 0.2)
    (table,) = result.tables
    assert result.exit_code == (3 if table.failed_rows else 0)
    return [table.rows[number][0] for number in sorted(table.failed_rows)]


def test_a_request_without_a_baseline_fails():
    assert _failed({"GET": 100}, {"GET": 100, "PUT": 1}) == ["PUT"]


def test_a_request_that_is_no_longer_measured_fails():
    assert _failed({"GET": 100, "PUT": 100}, {"GET": 100}) == ["PUT"]


def test_each_request_is_compared_with_the_first_release_that_measured_it():
    baseline = earliest_counts([{"GET": 100}, {"GET": 119, "PUT": 200}])

    assert _failed(baseline, {"GET": 119, "PUT": 239}) == []
    assert _failed(baseline, {"GET": 121, "PUT": 241}) == ["GET", "PUT"]


def test_each_request_keeps_its_lowest_count():
    assert lowest_counts([{"GET": 9, "PUT": 1}, {"GET": 2, "PUT": 9}]) == {"GET": 2, "PUT": 1}
