"""Prometheus of a deployment as its real process, and Grafana as one that stands for it."""

import json
import os
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import psutil
import pytest

from rucket_platform.errors import SubstrateError, TopologyError
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.provider.services.monitoring import MonitoringKind, MonitoringServices
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.substrates.process_identity import identify, live_process
from rucket_platform.wait import wait_until
from tests.support.server import free_ports
from tests.unit.platform.resource_inputs import given

KIND = MonitoringKind(MonitoringServices())
WAIT_S_MAX = 40.0
GRAFANA = """\
#!{python}
import configparser, json, sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

name, home, config = sys.argv[1:]
assert name == "server" and Path(home.partition("=")[2], "conf/defaults.ini").is_file()
settings = configparser.ConfigParser()
settings.read(config.partition("=")[2])
given = Path(settings["paths"]["provisioning"])
found = {{path.parent.name: json.loads(path.read_text()) for path in given.glob("*/*.yaml")}}

class Answer(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(found).encode())

server = settings["server"]
HTTPServer((server["http_addr"], int(server["http_port"])), Answer).serve_forever()
"""

needs_prometheus = pytest.mark.skipif(
    shutil.which("prometheus") is None, reason="prometheus isn't installed"
)


@pytest.fixture
def inputs(tmp_path: Path) -> Iterator[dict[str, Any]]:
    """What declares a Prometheus that watches one node; it is ended afterwards."""
    port, grafana_port, node_port = free_ports(3)
    declared = {
        "stack": "test",
        "directory": str(tmp_path / "_monitoring"),
        "port": port,
        "grafana_port": grafana_port,
        "retention": "2d",
        "scraped": [f"eu-central-1/eu-1=http://127.0.0.1:{node_port}/metrics"],
        "data": "delete",
        "start_timeout_s": 60,
        "status": "running",
    }
    yield declared
    KIND.delete(declared["directory"], declared)


def ask(url: str) -> Any:
    return httpx.get(url, trust_env=False).raise_for_status().json()


def pid(inputs: dict[str, Any]) -> int:
    record = Path(inputs["directory"], "prometheus", "prometheus.json")
    return int(json.loads(record.read_text())["pid"])


@needs_prometheus
def test_prometheus_watches_all_nodes_by_the_rules_of_the_repository(
    inputs: dict[str, Any],
) -> None:
    """With the labels that these need."""
    _, state = KIND.create(inputs)
    api = f"{state['prometheus']}/api/v1"

    def targets() -> list[dict[str, Any]]:
        return list(ask(f"{api}/targets")["data"]["activeTargets"])

    wait_until(
        lambda: bool(targets()), timeout_s=WAIT_S_MAX, description="Prometheus to find nodes"
    )
    (target,) = targets()
    labels = {key: target["labels"][key] for key in ("job", "region", "node")}
    assert labels == {"job": "rucket", "region": "eu-central-1", "node": "eu-1"}
    assert target["scrapeUrl"] == inputs["scraped"][0].partition("=")[2]
    assert any(group["rules"] for group in ask(f"{api}/rules")["data"]["groups"])
    assert ask(f"{api}/status/flags")["data"]["storage.tsdb.retention.time"] == "2d"


@needs_prometheus
def test_a_prometheus_that_died_is_healed_and_keeps_what_it_recorded(
    inputs: dict[str, Any],
) -> None:
    """One that runs as declared is left alone; it ends with the deployment."""
    resource_id, state = KIND.create(inputs)
    first = psutil.Process(pid(inputs))
    KIND.update(resource_id, state, inputs)
    assert pid(inputs) == first.pid

    first.kill()
    first.wait(timeout=10)
    found = KIND.read(resource_id, state, inputs)
    assert found is not None
    assert KIND.diff(found.state, inputs) == {"status": Effect.UPDATE}
    healed = KIND.update(resource_id, found.state, inputs)
    second = psutil.Process(pid(inputs))

    KIND.delete(resource_id, {**healed, "data": "keep"})

    assert healed["status"] == "running"
    # A thread of this process reaps the server, so it can still be a zombie.
    wait_until(
        lambda: not second.is_running(), timeout_s=WAIT_S_MAX, description="Prometheus to exit"
    )
    assert Path(resource_id, "prometheus", "data").is_dir()
    KIND.delete(resource_id, healed)
    assert not Path(resource_id).exists()


@needs_prometheus
def test_grafana_is_started_with_the_dashboards_where_it_is_installed(
    inputs: dict[str, Any], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """It comes by the next `up` after it was installed."""
    resource_id, without = KIND.create(inputs)
    program = tmp_path / "grafana" / "bin" / "grafana"
    program.parent.mkdir(parents=True)
    program.write_text(GRAFANA.format(python=sys.executable))
    program.chmod(0o755)
    (tmp_path / "grafana" / "conf").mkdir()
    (tmp_path / "grafana" / "conf" / "defaults.ini").touch()
    monkeypatch.setenv("PATH", f"{program.parent}{os.pathsep}{os.environ['PATH']}")

    found = KIND.read(resource_id, without, inputs)
    assert found is not None
    state = KIND.update(resource_id, found.state, inputs)
    told = ask(state["grafana"])

    assert without["grafana"] is None
    assert found.state["status"] == "dead"
    assert told["datasources"]["datasources"][0]["url"] == state["prometheus"]
    dashboards = Path(told["dashboards"]["providers"][0]["options"]["path"])
    assert (dashboards / "fleet.json").is_file()


def test_a_missing_prometheus_is_told_with_the_command_that_installs_it(
    inputs: dict[str, Any], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Instead of a node that wouldn't be watched."""
    monkeypatch.setenv("PATH", str(tmp_path))

    with pytest.raises(SubstrateError, match="apt install prometheus"):
        KIND.create(inputs)


def test_every_node_of_a_stack_is_watched() -> None:
    """By its S3 region and its name."""
    watching = given("local", monitoring={})["Monitoring local-monitoring"]

    assert watching["scraped"] == [
        "eu-central-1/eu-1=http://eu-eu-1/metrics",
        "us-east-1/us-1=http://us-us-1/metrics",
    ]
    assert (watching["port"], watching["grafana_port"], watching["retention"]) == (
        9090,
        3000,
        "15d",
    )


@pytest.mark.parametrize(
    ("monitoring", "path", "reason"),
    [
        ({"port": 9001}, "monitoring.port", "is already used by regions[0].nodes[0].metrics_port"),
        ({"port": 0}, "monitoring.port", "is not a valid port"),
        (
            {"retention": "long"},
            "monitoring.retention",
            "not a valid duration. Use a value such as 15d",
        ),
        ({"host": "eu-a"}, "monitoring.host", "requires `substrate: hosts`"),
        ({"prometheus": True}, "monitoring.prometheus", "is not a valid key"),
    ],
)
def test_a_wrong_declaration_of_monitoring_is_told_by_its_place(
    monitoring: dict[str, Any], path: str, reason: str
) -> None:
    """Before anything runs."""
    node = {"name": "eu-1", "port": 9000, "metrics_port": 9001}
    regions = [{"name": "eu", "nodes": [node]}]

    with pytest.raises(TopologyError) as caught:
        read_topology({"regions": regions, "monitoring": monitoring})

    assert caught.value.path == path
    assert reason in caught.value.reason


@needs_prometheus
def test_removed_files_are_noticed_and_do_not_keep_prometheus_running(inputs):
    resource_id, state = KIND.create(inputs)
    identity = identify(pid(inputs))

    Path(resource_id, "prometheus", "alerts.yaml").unlink()
    assert KIND.diff(KIND.read(resource_id, state, inputs).state, inputs)

    shutil.rmtree(resource_id)
    KIND.delete(resource_id, state)
    assert live_process(identity) is None
