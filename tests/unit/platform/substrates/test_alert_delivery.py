"""Alerts of a stack's Prometheus reach real Alertmanagers and link to their runbooks."""

import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest
import yaml

from rucket_platform.provider.resource_kind import Effect
from rucket_platform.provider.services.monitoring import (
    MonitoringKind,
    MonitoringServices,
    monitoring_plan,
)
from rucket_platform.substrates import monitoring_files
from rucket_platform.wait import wait_until
from tests.support.server import free_ports
from tests.support.stub_server import StubHandler, StubServer
from tests.unit.platform.hosts.monitoring_host import inputs
from tests.unit.platform.resource_inputs import given

_ALERTMANAGER = shutil.which("prometheus-alertmanager") or shutil.which("alertmanager")
_KIND = MonitoringKind(MonitoringServices())


class _Metrics(StubHandler):
    def do_GET(self) -> None:
        self.respond(
            200,
            b'rucket_storage_device_undrainable{device="1"} 3\n',
            headers={"content-type": "text/plain; version=0.0.4"},
        )


@contextmanager
def _failing_node() -> Iterator[str]:
    with StubServer(_Metrics) as server:
        yield f"eu-central-1/eu-1={server.url}/metrics"


@contextmanager
def _alertmanager(directory: Path, port: int, prefix: str) -> Iterator[str]:
    url, config = f"http://127.0.0.1:{port}{prefix}", directory / f"{port}.yaml"
    config.write_text("route: {receiver: nobody}\nreceivers: [{name: nobody}]\n")
    command = [
        *(str(_ALERTMANAGER), f"--config.file={config}", f"--storage.path={directory / str(port)}"),
        *(f"--web.listen-address=127.0.0.1:{port}", f"--web.external-url={url}"),
        "--cluster.listen-address=",
    ]
    with subprocess.Popen(command) as process:
        try:
            yield url
        finally:
            process.kill()


def _received(url: str) -> list[dict[str, Any]]:
    try:
        alerts = httpx.get(f"{url}/api/v2/alerts", trust_env=False).raise_for_status().json()
    except httpx.HTTPError:
        return []
    return [one for one in alerts if one["labels"]["alertname"] == "RucketDeviceUndrainable"]


@pytest.mark.skipif(
    _ALERTMANAGER is None or shutil.which("prometheus") is None,
    reason="needs prometheus and prometheus-alertmanager",
)
@pytest.mark.timeout(400)
@pytest.mark.slow
def test_every_alertmanager_receives_an_alert_whose_runbook_opens(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(monitoring_files, "_INTERVAL", "1s")
    port, grafana_port, *ports = free_ports(4)
    with ExitStack() as stack:
        urls = [
            stack.enter_context(_alertmanager(tmp_path, one, prefix))
            for one, prefix in zip(ports, ("", "/alerts"), strict=True)
        ]
        declared = inputs(
            directory=str(tmp_path / "_monitoring"),
            host=None,
            port=port,
            grafana_port=grafana_port,
            scraped=[stack.enter_context(_failing_node())],
            alertmanagers=urls,
        )
        stack.callback(_KIND.delete, declared["directory"], declared)
        _KIND.create(declared)

        for url in urls:
            wait_until(partial(_received, url), timeout_s=150, description=f"an alert at {url}")
        (alert,) = _received(urls[1])
        page, _, anchor = alert["annotations"]["runbook_url"].partition("#")
        runbook = httpx.get(page, trust_env=False, timeout=60).raise_for_status()

    assert (alert["labels"]["stack"], alert["labels"]["node"]) == ("test", "eu-1")
    assert alert["generatorURL"].startswith(f"http://127.0.0.1:{port}/")
    assert runbook.headers["content-type"].startswith("text/html")
    assert f'id="{anchor}"' in runbook.text


def test_every_runbook_link_names_a_section_that_is_served() -> None:
    texts = monitoring_files.prometheus(
        monitoring_plan(inputs()), Path("/etc"), Path("/var")
    ).config_files
    groups = yaml.safe_load(texts["alerts.yaml"])["groups"]

    for rule in (rule for group in groups for rule in group["rules"] if "alert" in rule):
        link = rule["annotations"]["runbook_url"]
        page, _, anchor = link.removeprefix("http://127.0.0.1:9090/user/").partition("#")
        assert f'id="{anchor}"' in texts[f"manual/{page}"], rule["alert"]
    assert 'href="cluster.html' in texts["manual/guides/devices.html"]


@pytest.mark.parametrize(("stack", "place"), [("local", {}), ("hosts", {"host": "eu-a"})])
def test_the_stack_file_configures_the_alertmanagers(stack: str, place: dict[str, str]) -> None:
    urls = ["https://alerts.example.com/team"]
    settings = {"metrics": {"bind": "0.0.0.0"}} if place else {}
    declared = given(stack, monitoring={**place, "alertmanagers": urls}, settings=settings)
    wanted = inputs(alertmanagers=declared[f"Monitoring {stack}-monitoring"]["alertmanagers"])

    texts = monitoring_files.prometheus(
        monitoring_plan(wanted), Path("/etc"), Path("/var")
    ).config_files

    (target,) = json.loads(texts["prometheus.yaml"])["alerting"]["alertmanagers"]
    assert target == {
        "scheme": "https",
        "path_prefix": "/team",
        "static_configs": [{"targets": ["alerts.example.com"]}],
    }
    assert _KIND.diff(inputs(), wanted) == {"alertmanagers": Effect.UPDATE}
