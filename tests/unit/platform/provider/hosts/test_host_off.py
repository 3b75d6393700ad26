"""A host that is off is skipped, and its node's changes stay pending."""

from typing import Any

import pytest

from rucket_platform.errors import HostOff, ResourceRefused
from rucket_platform.hosts import checks, peers
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.provider.hosts.host_check import HostCheckKind
from rucket_platform.provider.hosts.host_node import HostNodeKind
from rucket_platform.topology import Host
from tests.unit.platform.hosts.fake_hosts import facts
from tests.unit.platform.provider.fake_nodes import inputs

HOSTS = {name: {"name": name, "address": f"{name}.test"} for name in ("eu-1", "eu-2", "eu-3")}
NODE = inputs(stack="test", hosts=HOSTS, release="1", data="delete")


@pytest.fixture
def off(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The names of the hosts that are off."""
    names = {"eu-1"}

    def call(host: Host, *_: object) -> dict[str, Any]:
        if host.name in names:
            raise HostOff(f"host {host.name} is off")
        return {**facts(host, releases=["1"]).facts, "settings": {}, "is_ready": True}

    for module in (checks, peers):
        monkeypatch.setattr(module, "call", call)
    return names


def test_a_skipped_node_is_updated_by_a_later_up(
    off: set[str], caplog: pytest.LogCaptureFixture
) -> None:
    kind, changed = HostNodeKind(HostNodes()), {**NODE, "port": 5, "data": "keep"}

    state = kind.update("id", NODE, changed)

    assert kind.diff(state, changed).keys() == {"port", "status"}
    assert "RUCKET_LOST_HOSTS=eu-1" in caplog.text
    off.update(HOSTS)
    with pytest.raises(ResourceRefused, match="RUCKET_LOST_HOSTS=eu-1"):
        kind.update("id", NODE, changed)


def test_only_a_known_host_may_be_off_and_not_all_hosts(off: set[str]) -> None:
    needs = {"region": "eu", "data_dir": "/", "ports": [], "reaches": []}
    nodes = [{**needs, "node": name, "host": host} for name, host in HOSTS.items()]
    declared = {"stack": "test", "release": "1", "nodes": nodes, "hosts": "ready"}
    kind = HostCheckKind()

    assert kind.diff(kind.update("id", declared, declared), declared).keys() == {"hosts"}
    with pytest.raises(ResourceRefused, match="host eu-1 is off"):
        kind.update("id", {**declared, "nodes": nodes[1:]}, declared)
    off.update(HOSTS)
    with pytest.raises(ResourceRefused, match="host eu-3 is off"):
        kind.update("id", declared, declared)
