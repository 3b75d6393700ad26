"""The ``[database]`` table."""

import pytest

from rucket.config.settings import Settings


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("postgresql://user:hunter2@localhost/rucket", "must not contain a password"),
        ("postgresql://localhost/rucket?port=1&password=hunter2", "must not contain a password"),
        ("host=localhost password=hunter2", "must have the form"),
        ("postgresql://user@localhost:1,[::1]:2/rucket", "needs a cluster"),
    ],
)
def test_an_invalid_url_is_refused_without_revealing_a_password(url, message):

    with pytest.raises(ValueError, match=message) as failure:
        Settings(database={"url": url})
    assert "hunter2" not in str(failure.value)
