"""Prometheus on a host of a deployment. No host is touched: programs stand for what it has."""

import json
import shlex
from pathlib import Path

import pytest

from rucket_platform.errors import SubstrateError, TopologyError
from rucket_platform.hosts.agent import (
    layout,
    server,
    services,
    system,
)
from rucket_platform.hosts.agent.messages import Refused
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.provider.services.monitoring import MonitoringKind, MonitoringServices
from rucket_platform.settings_file.stack_config import read_topology
from tests.unit.platform.hosts.fake_hosts import HOSTS, declared, ssh
from tests.unit.platform.hosts.monitoring_host import Systemd, inputs
from tests.unit.platform.resource_inputs import given

KIND = MonitoringKind(MonitoringServices())


def test_the_host_that_watches_is_one_of_the_stack() -> None:
    """It may have a node, whose ports are others."""
    resources = given(
        "hosts", monitoring={"host": "eu-a"}, settings={"metrics": {"bind": "0.0.0.0"}}
    )
    monitoring = resources["Monitoring hosts-monitoring"]
    assert monitoring["host"]["address"] == "10.0.0.11"

    for wrong, reason in (
        ({"host": "c"}, "host 'c' is not declared"),
        ({"host": "a", "port": 9000}, "already used"),
    ):
        with pytest.raises(TopologyError, match=reason):
            read_topology(declared(HOSTS, "a", monitoring=wrong))


def test_a_host_is_told_all_that_prometheus_and_grafana_go_by(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """They listen on its loopback, and a command leads there."""
    asked = tmp_path / "asked"
    ssh(monkeypatch, tmp_path, f'tail -n 1 > {asked}; echo \'{{"prometheus": "running"}}\'')

    _, state = KIND.create(inputs())

    request = json.loads(asked.read_text())
    prometheus, grafana = request["services"]
    assert (request["operation"], request["stack"]) == ("start_services", "test")
    assert "10.0.0.1:9001" in prometheus["texts"]["prometheus.yaml"]
    assert "--web.listen-address=127.0.0.1:9090" in prometheus["arguments"]
    assert {"grafana.ini", "dashboards/fleet.json"} <= grafana["texts"].keys()
    assert state["grafana"] is None
    assert shlex.split(state["tunnel"])[1:] == ["-N", "-L", "9090:127.0.0.1:9090", "me@10.0.0.1"]
    elsewhere = inputs(host={"name": "b", "address": "10.0.0.2"})
    assert KIND.diff(state, elsewhere) == {"host": Effect.REPLACE}


def test_a_silent_host_is_seen_and_one_that_refuses_says_why(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """One that is lost for good keeps nobody from going on."""
    ssh(monkeypatch, tmp_path, "echo 'No route to host' >&2; exit 255")
    found = KIND.read("/none", inputs(), inputs())
    assert found is not None
    assert found.state["status"] == "unreachable"
    monkeypatch.setenv("RUCKET_LOST_HOSTS", "a")
    KIND.delete("/none", inputs())

    ssh(monkeypatch, tmp_path, 'cat > /dev/null; echo \'{"refused": "no Prometheus"}\'')
    with pytest.raises(SubstrateError, match=r"host a \(10\.0\.0\.1\): no Prometheus"):
        KIND.create(inputs())


def test_services_of_a_host_are_started_once_and_taken_away(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Grafana where it is installed; a host that watches another stack is left alone."""
    systemd, taken = Systemd(), set[int]()
    places = {"MONITORING": tmp_path / "etc", "UNITS": tmp_path, "STATES": tmp_path / "states"}
    for name, place in places.items():
        monkeypatch.setattr(layout, name, place)
    monkeypatch.setattr(system, "run", systemd.run)
    monkeypatch.setattr(server, "is_ready", lambda _: bool(systemd.active))
    monkeypatch.setattr(system, "is_port_taken", taken.__contains__)
    service = {
        "name": "prometheus",
        "programs": [["no-such-program"], ["sh", "-c"]],
        "home": None,
        "arguments": ["--flag=a b"],
        "texts": {"below/settings": "text"},
        "port": 9090,
        "health": "",
        "digest": "1",
    }
    grafana = {**service, "name": "grafana", "home": "/no/such/directory"}
    request = {"stack": "test", "services": [service, grafana], "timeout_s": 5}

    taken.add(9090)
    with pytest.raises(Refused, match="disable --now prometheus"):
        services.start(request)
    taken.clear()
    assert services.start(request) == services.start(request) == {"prometheus": "running"}
    service["digest"] = "2"
    assert services.observe(request) == {"prometheus": "dead"}
    services.start(request)

    assert systemd.started == ["rucket-prometheus"] * 2
    unit = (tmp_path / "rucket-prometheus.service").read_text()
    assert 'sh -c "--flag=a b"\n' in unit
    assert (tmp_path / "etc/prometheus/below/settings").read_text() == "text"
    with pytest.raises(Refused, match="already monitors stack test"):
        services.start({**request, "stack": "other"})
    services.remove({"stack": "test", "names": ["prometheus", "grafana"], "delete_data": True})
    assert systemd.active == set()
    assert list(tmp_path.iterdir()) == []


def test_a_host_without_prometheus_says_how_it_gets_one(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Before anything is started there."""
    monkeypatch.setattr(layout, "MONITORING", tmp_path / "etc")
    service = {"name": "prometheus", "programs": [["no-such-program"]], "home": None}

    with pytest.raises(Refused, match="apt install prometheus"):
        services.start({"stack": "test", "services": [service], "timeout_s": 5})
    assert list(tmp_path.iterdir()) == []
