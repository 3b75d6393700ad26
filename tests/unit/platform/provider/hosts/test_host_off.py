"""A host that is off is skipped, and its node's changes stay pending."""

from typing import Any

import pytest

from rucket_platform.errors import HostOff, ResourceRefused
from rucket_platform.hosts import checks, peers
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.provider.hosts import host_check
from rucket_platform.provider.hosts.host_check import HostCheckKind
from rucket_platform.provider.hosts.host_node import HostNodeKind
from rucket_platform.provider.properties import UNKNOWN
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


def _declared(first_id: str | None) -> dict[str, Any]:
    needs = {"region": "eu", "data_dir": "/", "ports": [], "reaches": []}
    nodes = [
        {**needs, "node": name, "host": host, "instance_id": first_id if name == "eu-1" else name}
        for name, host in HOSTS.items()
    ]
    return {"stack": "test", "release": "1", "nodes": nodes, "boot_timeout_s": 600}


@pytest.mark.parametrize(("recorded", "state"), [("old", "ready"), (None, "ready"), ("new", "off")])
def test_only_a_replaced_machine_has_time_to_boot(
    off: set[str], monkeypatch: pytest.MonkeyPatch, recorded: str | None, state: str
) -> None:
    monkeypatch.setattr(checks.time, "sleep", lambda _: off.clear())
    monkeypatch.setattr(host_check, "find_blocked_ports", lambda _: [])

    updated = HostCheckKind().update("id", _declared(recorded), _declared("new"))

    assert updated["hosts"].startswith(state)


@pytest.mark.usefixtures("off")
def test_a_replaced_machine_that_does_not_boot_is_not_skipped() -> None:
    with pytest.raises(ResourceRefused, match="host eu-1 is off"):
        HostCheckKind().update("id", _declared("old"), _declared("new") | {"boot_timeout_s": 0})
    with pytest.raises(ResourceRefused, match="host eu-1 is off"):
        HostNodeKind(HostNodes()).update(
            "id", {**NODE, "instance_id": "old"}, {**NODE, "instance_id": "new"}
        )


@pytest.mark.usefixtures("off")
def test_a_preview_does_not_check_a_machine_that_will_be_replaced() -> None:
    assert HostCheckKind().preview(_declared("old"), _declared(UNKNOWN))["hosts"] == "ready"


def test_a_node_is_installed_again_on_a_replaced_machine() -> None:
    kind = HostNodeKind(HostNodes())
    old = {**NODE, **kind.desired, "instance_id": "old"}

    assert kind.diff(old, {**old, "instance_id": "new"}).keys() == {"instance_id"}
