"""The search for the highest rate that meets a latency target."""

from dataclasses import replace

from hypothesis import given
from hypothesis import strategies as st

from loadtests.rate_search import RateSearch, Trial


def search(capacity, rate_max=1e7, unlucky_trial=None):
    found = RateSearch("99", 50, 100, rate_max)
    while (rate := found.next_rate()) is not None:
        fails = rate > capacity or len(found.trials) == unlucky_trial
        found = replace(found, trials=(*found.trials, Trial(rate, rate, 1, "slow" * fails)))
        assert len(found.trials) < 30
    return found


@given(st.floats(1, 1e6), st.integers(0, 10))
def test_the_capacity_is_found_within_five_percent_despite_one_pause(capacity, unlucky_trial):
    assert capacity / 1.05 <= search(capacity, unlucky_trial=unlucky_trial).best_rate <= capacity


def test_a_search_that_reaches_the_maximum_has_found_no_limit():
    found = search(1000, rate_max=300)
    assert (found.best_rate, found.limit) == (300, None)


def test_an_unreachable_target_ends_the_search():
    assert search(0).best_rate == 0
