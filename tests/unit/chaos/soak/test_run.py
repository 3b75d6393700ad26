"""The duration of the soak test."""

from chaos.soak.run import lengthened_s, wait_for_work

GIB = 1024**3


def test_only_a_slow_machine_gets_more_time_and_that_time_is_limited():
    fast_s, slow_s, stalled_s = (lengthened_s(600, rate, GIB) for rate in (100, 15, 0.1))

    assert fast_s == 600 < slow_s < stalled_s == 1800


def test_garbage_that_appears_after_an_empty_reading_gets_time_to_be_collected():
    readings = iter([[], ["One garbage blob"], [], []])

    assert wait_for_work(lambda: next(readings), quiet_s=0) == []
    assert next(readings, None) is None


def test_work_that_outlasts_the_timeout_is_reported():
    assert wait_for_work(lambda: ["One garbage blob"], timeout_s=0.01) == ["One garbage blob"]


def test_a_gauge_may_lag_behind_for_several_readings():
    readings = iter([[], [], []])

    assert wait_for_work(lambda: next(readings, ["Garbage"]), timeout_s=0, quiet_s=60) == [
        "Garbage"
    ]
