"""`rucket cluster list-nodes` explains why a placement setting has not taken effect."""

import pytest

from tests.unit.cli.admin_server import admin_server


@pytest.mark.parametrize(("agreed", "is_start_advised"), [(None, True), ("replicated", False)])
def test_a_start_is_advised_only_while_no_placement_is_agreed(
    command_line, monkeypatch, agreed, is_start_advised
):
    monkeypatch.setenv("RUCKET_ACCESS_KEY", "root")
    monkeypatch.setenv("RUCKET_SECRET_KEY", "secret")
    with admin_server({"root": "secret"}) as server:
        placement = {"agreed": agreed, "differing": {"two": "rack-aware"}}
        server.answer = {"nodes": [], "placement": placement}

        ran = command_line.run("cluster", "list-nodes", "--endpoint", server.endpoint)

    assert ran.exit_code == 0, ran.errors
    assert "node two is configured with the placement rack-aware" in ran.errors
    assert ("Start any node that has not reported" in ran.errors) == is_start_advised
