"""The end of an upgrade on hosts."""

from pathlib import Path

import pytest

from tests.deploy.project import create_bucket
from tests.hosts.deployment import FAILED, declared, is_one_store

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_an_upgrade_that_is_finished_has_no_way_back(tmp_path: Path) -> None:
    """The node goes on as it is, and `make rollback` says what is left."""
    with declared(tmp_path) as deployment:
        terminal, whole = deployment.terminal, deployment.topology()
        (region,) = whole["regions"]
        # As it is unless a release is named.
        region["settings"]["storage"] = {"finish_upgrades": "manual"}
        deployment.project.declare({**whole, "regions": [{**region, "nodes": region["nodes"][:1]}]})
        del deployment.host["eu-2"], deployment.host["eu-3"]
        terminal.type("make up")
        told = terminal.type(f"RUCKET_RELEASE={deployment.plant_next_release()} make up").out
        assert "upgrade of eu is not finalized" in told

        told = terminal.type("make finish STACK=hosts").out

        assert "eu: the upgrade is finalized" in told
        before = deployment.pids()
        refused = terminal.type("make rollback STACK=hosts", expect=FAILED).err
        assert "restore a backup from before the upgrade" in refused
        assert deployment.pids() == before
        clients = deployment.clients()
        create_bucket(clients[0], "photos")
        assert is_one_store(clients, "photos")
