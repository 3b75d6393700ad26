"""The safety check before a restart, on nodes that refuse the root key."""

from types import SimpleNamespace

import pytest

from rucket.service.settings_standing import unavailable_setting
from rucket.state.keys.shared_settings import ROOT_KEY
from rucket_platform.errors import AdminApiError
from rucket_platform.substrates.cluster_checks import stop_blocker

OUTDATED_KEY = AdminApiError(503, "ServiceUnavailable", str(unavailable_setting(ROOT_KEY)))
NO_QUORUM = AdminApiError(503, "ServiceUnavailable", "The cluster has no majority.")
FORBIDDEN = AdminApiError(403, "AccessDenied", "This network is not allowed.")


@pytest.mark.parametrize(
    ("others", "last", "may_stop"),
    [
        ((), OUTDATED_KEY, True),
        (("A blob has no other replica.",), OUTDATED_KEY, False),
        (FORBIDDEN, OUTDATED_KEY, True),
        (FORBIDDEN, NO_QUORUM, False),
    ],
)
def test_an_outdated_root_key_does_not_block_the_restart_of_the_last_node(others, last, may_stop):
    def admin(name):
        def run_check(*_):
            result = last if name == "c" else others
            if isinstance(result, Exception):
                raise result
            return result

        return SimpleNamespace(run_check=run_check, backlogs=dict)

    peers = SimpleNamespace(ready=list, admin=admin)

    assert (stop_blocker("c", ["a", "b", "c"], peers) is None) == may_stop
