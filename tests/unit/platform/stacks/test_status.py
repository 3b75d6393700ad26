"""What `make status` says of a region's members."""

from typing import Any

import pytest

from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.stacks.status import check_nodes
from rucket_platform.substrates.substrate import ConfigStatus, NodeStatus, Observation
from tests.unit.platform.provider.fake_nodes import FakeSubstrate
from tests.unit.platform.stacks.status_endpoints import Region, endpoint, nobody

__all__ = ["endpoint"]  # a fixture


def resources(*endpoints: str) -> list[dict[str, Any]]:
    """Nodes as the engine exports them."""
    shared = {
        "region": "eu",
        "s3_region": "eu",
        "access_key_id": "root",
        "secret_access_key": {"4dabf18193072939515e22adb298388d": "1b", "plaintext": '"hush"'},
    }
    return [
        {
            "type": "rucket:platform:Node",
            "outputs": {
                **shared,
                "node": f"eu-{number}",
                "endpoint": endpoint,
                "directory": "/none",
                "data_dir": "/none/data",
            },
        }
        for number, endpoint in enumerate(endpoints, 1)
    ]


def test_roles_are_told_by_whichever_member_answers(
    endpoint: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One that is behind says by how much."""
    members = [
        {"name": "eu-1", "role": "unreachable", "behind_entries": 750},
        {"name": "eu-2", "role": "leader", "behind_entries": 0},
        {"name": "eu-3", "role": "follower", "behind_entries": 7},
    ]
    monkeypatch.setattr(Region, "members", members)

    nodes = check_nodes(resources(nobody(), endpoint, endpoint), FakeSubstrate())

    assert [node.role for node in nodes] == ["unreachable", "leader", "follower, 7 behind"]


def test_a_server_that_knows_no_roles_has_none(endpoint: str) -> None:
    """The column stays empty."""
    nodes = check_nodes(resources(endpoint, endpoint), FakeSubstrate())

    assert [node.role for node in nodes] == ["", ""]


def test_dead_nodes_are_asked_nothing() -> None:
    """Nobody is there to say what they do."""
    substrate = FakeSubstrate()
    substrate.seen = Observation(NodeStatus.DEAD, ConfigStatus.AS_DECLARED, None)

    nodes = check_nodes(resources(nobody(), nobody()), substrate)

    assert [(node.status, node.role) for node in nodes] == [(NodeStatus.DEAD, "")] * 2


def test_a_chart_value_named_plaintext_is_not_taken_for_a_secret():
    secret = resources("http://eu")[0]["outputs"]["secret_access_key"]
    values = {"podLabels": {"plaintext": "no", "team": "a"}, "auth": [secret]}

    assert plaintext(values) == {**values, "auth": ["hush"]}
