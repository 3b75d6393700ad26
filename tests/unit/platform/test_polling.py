"""Tests for waiting with a timeout."""

import pytest

from rucket_platform.errors import WaitTimeout
from rucket_platform.wait import poll, wait_until


def test_polling_stops_at_the_first_success():
    results = iter([False, False, True, False])

    assert poll(lambda: next(results), timeout_s=60)
    assert list(results) == [False]


@pytest.mark.parametrize("result", [False, True])
def test_the_condition_is_checked_even_with_a_zero_timeout(result):
    assert poll(lambda: result, timeout_s=0) is result


def test_wait_until_reports_the_unmet_condition():
    with pytest.raises(WaitTimeout, match="timed out after 0 s waiting for a leader"):
        wait_until(lambda: False, timeout_s=0, description="a leader")
