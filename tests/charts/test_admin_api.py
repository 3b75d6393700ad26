"""The admin API client, while the last pod of a rolling update has an outdated root key."""

from types import SimpleNamespace

import pytest
from admin_api import OK_TO_STOP, SAFE_TO_DESTROY, AdminApi
from signing import Credentials

from rucket.service.settings_standing import unavailable_setting
from rucket.state.keys.shared_settings import ROOT_KEY

OUTDATED_KEY = 503, str(unavailable_setting(ROOT_KEY)).encode()
NO_QUORUM = 503, b"The cluster has no majority."
FORBIDDEN = 403, b"AccessDenied"


@pytest.mark.parametrize(
    ("check", "others", "last", "is_safe"),
    [
        (OK_TO_STOP, (200, b'{"is_safe": true, "reasons": []}'), OUTDATED_KEY, True),
        (OK_TO_STOP, (200, b'{"is_safe": false, "reasons": []}'), OUTDATED_KEY, False),
        (OK_TO_STOP, FORBIDDEN, OUTDATED_KEY, True),
        (OK_TO_STOP, FORBIDDEN, NO_QUORUM, False),
        (SAFE_TO_DESTROY, FORBIDDEN, OUTDATED_KEY, False),
    ],
)
def test_an_outdated_root_key_does_not_block_a_restart(check, others, last, is_safe, monkeypatch):
    pods = [SimpleNamespace(name=f"store-{number}", is_serving=True) for number in range(3)]
    admin = AdminApi("test", Credentials("root", "secret"))
    monkeypatch.setattr(admin, "_send", lambda pod, *_: last if pod is pods[0] else others)

    assert admin.check(pods, check, ["store-0"]).is_safe == is_safe
