"""Edits of a stack on hosts, whose ledger and contents are read over SSH."""

import pytest

from tests.deploy.pulumi_world import EVERY_SUBSTRATE, PulumiWorld, edit
from tests.hosts.deployment import declared

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


def test_edits_lose_nothing_and_leave_no_removed_access(tmp_path):
    with declared(tmp_path) as deployment:
        base = deployment.topology(data="keep")
        base["regions"] = [{"name": it["name"], "nodes": it["nodes"][:1]} for it in base["regions"]]

        edit(PulumiWorld(deployment.project, deployment.terminal, base), 1, EVERY_SUBSTRATE)
