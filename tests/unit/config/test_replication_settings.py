"""The targets of replication: what is taken for one."""

from __future__ import annotations

import pytest
from pydantic import ValidationError

from rucket.config.tables.replication import ReplicationSettings

_GOOD = {
    "name": "backup",
    "url": "https://s3.example.com",
    "access_key": "AKIDEXAMPLE",
    "secret_key": "a-secret-of-some-length",
}


def test_a_target_is_for_the_root_user_unless_it_says_more() -> None:
    """Its secret isn't shown."""
    settings = ReplicationSettings.model_validate(
        {"targets": [_GOOD, {**_GOOD, "name": "open", "users": ["*"]}]}
    )

    assert settings.users_by_target() == {"backup": frozenset(), "open": frozenset("*")}
    assert "a-secret" not in repr(settings)


@pytest.mark.parametrize(
    "wrong",
    [
        {"name": "Backup"},
        {"name": "local"},
        {"name": ""},
        {"url": "s3.example.com"},
        {"url": "https://user@s3.example.com"},
        {"url": "https://s3.example.com/bucket"},
        {"url": "http://169.254.169.254"},
        {"access_key": "a b c"},
        {"secret_key": "short"},
        {"fallback_urls": ["http://other.example.com"]},
        {"fallback_urls": ["https://other.example.com/bucket"]},
        {"ca_pem": "/etc/ca.pem"},
        {"unknown": 1},
    ],
    ids=str,
)
def test_what_is_no_target_is_refused(wrong: dict[str, object]) -> None:
    """When the server starts, not when the first object is to go there."""
    with pytest.raises(ValidationError):
        ReplicationSettings.model_validate({"targets": [{**_GOOD, **wrong}]})


def test_two_targets_have_two_names() -> None:
    """Rules couldn't tell them apart."""
    with pytest.raises(ValidationError, match="two targets have the same name, 'backup'"):
        ReplicationSettings.model_validate({"targets": [_GOOD, _GOOD]})
