"""A Rucket of a run's own, started for real."""

from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import TargetError
from rucket_platform.targets.local_server import UserSpec, local_server
from rucket_platform.targets.reachability import check_reachable, connection_problem


def test_a_run_s_server_has_its_users_and_keeps_its_data_until_the_run_ends(
    tmp_path: Path,
) -> None:
    """Stopped and started it goes on; afterwards neither process nor folder is left."""
    folder = tmp_path / "own"
    with local_server(users=(UserSpec("alt", "Alt", "alt@example.com"),), directory=folder) as own:
        target = own.start()
        root, alt = target.accounts
        assert (alt.name, alt.display_name, alt.email) == ("alt", "Alt", "alt@example.com")
        assert len({root.canonical_id, alt.canonical_id}) == 2
        check_reachable(target)
        assert not connection_problem(target)
        with Buckets(target.connection(alt)) as buckets:
            buckets.create("kept")
        own.stop()
        with pytest.raises(TargetError, match="cannot connect to a server"):
            check_reachable(target)
        assert "cannot connect to a server" in connection_problem(target)
        again = own.start()
        assert again.accounts == target.accounts
        with Buckets(again.connection(alt)) as buckets:
            assert buckets.names() == ["kept"]
        wrong = replace(root, secret_access_key="not-" + root.secret_access_key)
        with pytest.raises(TargetError, match="rejected the credentials of root"):
            check_reachable(replace(again, accounts=(wrong,)))
    assert not any(psutil.pid_exists(pid) for pid in again.pids)
    assert not folder.exists()
