"""Every kind of request can fail the cost gate."""

from tests.benchmarks.request_gate import compare, earliest_counts


def test_a_request_without_a_baseline_fails():
    assert compare({"GET": 100}, {"GET": 100, "PUT": 1}, 0.2)[1] == ["PUT"]


def test_a_request_that_is_no_longer_measured_fails():
    assert compare({"GET": 100, "PUT": 100}, {"GET": 100}, 0.2)[1] == ["PUT"]


def test_each_request_is_compared_with_the_first_release_that_measured_it():
    baseline = earliest_counts([{"GET": 100}, {"GET": 119, "PUT": 200}])

    assert compare(baseline, {"GET": 119, "PUT": 239}, 0.2)[1] == []
    assert compare(baseline, {"GET": 121, "PUT": 241}, 0.2)[1] == ["GET", "PUT"]
