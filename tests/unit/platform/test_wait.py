import pytest

from rucket_platform.errors import WaitTimeout
from rucket_platform.wait import poll, wait_until


def test_polling_stops_at_the_first_success():
    results = [False, False, True, False]

    assert poll(lambda: results.pop(0), timeout_s=60)
    assert results == [False]


@pytest.mark.parametrize("result", [True, False])
def test_a_timeout_of_zero_checks_the_condition_once(result):
    results = [result]

    assert poll(results.pop, timeout_s=0) is result
    assert results == []


def test_an_error_in_the_condition_is_not_reported_as_a_timeout():
    def condition():
        raise ConnectionRefusedError

    with pytest.raises(ConnectionRefusedError):
        poll(condition, timeout_s=60)


def test_the_timeout_error_names_the_duration_and_the_condition():
    with pytest.raises(WaitTimeout, match=r"^timed out after 0\.05 s waiting for a leader$"):
        wait_until(lambda: False, timeout_s=0.05, description="a leader")
