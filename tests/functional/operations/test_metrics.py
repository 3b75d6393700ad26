"""Metrics of a real server: beside the page that lists them, and read by a real Prometheus."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlencode, urlsplit

import httpx
import pytest
import yaml

from docs.generators import metrics_page
from tests.support.machine import machine_on
from tests.support.polling import wait_until
from tests.support.server import LOOPBACK, RucketProcess, free_ports

_MONITORING: Final = Path(__file__).parents[3] / "platform" / "monitoring"


def test_the_page_lists_what_a_server_shows(tmp_path: Path) -> None:
    """Each name in its answer."""
    with RucketProcess(tmp_path) as server:
        shown = set(re.findall(r"^# TYPE (\w+)", server.metrics(), re.MULTILINE))

    assert shown
    assert shown - {metric.name for metric in metrics_page.metrics()} == set()


@pytest.mark.skipif(shutil.which("prometheus") is None, reason="Prometheus isn't installed")
@pytest.mark.parametrize("disk_count", [0, pytest.param(3, marks=pytest.mark.slow)])
def test_prometheus_answers_alerts_and_dashboards(tmp_path: Path, disk_count: int) -> None:
    """From what it has scraped: no query fails for labels that don't fit each other."""
    (port,) = free_ports(1)
    server = RucketProcess(tmp_path / "server")
    if disk_count:
        paths = [tmp_path / f"data{number}" for number in range(disk_count)]
        server = machine_on(tmp_path / "server", paths, storage={"assume_separate_disks": True})
    with server:
        target = {
            "targets": [urlsplit(server.metrics_url).netloc],
            "labels": {"region": "eu", "node": "a"},
        }
        (job,) = yaml.safe_load((_MONITORING / "prometheus.yaml").read_text())["scrape_configs"]
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(_MONITORING / "alerts.yaml")],
            "scrape_configs": [job | {"static_configs": [target]}],
        }
        (tmp_path / "prometheus.yaml").write_text(json.dumps(config))
        command = [
            "prometheus",
            f"--config.file={tmp_path / 'prometheus.yaml'}",
            f"--storage.tsdb.path={tmp_path / 'series'}",
            f"--web.listen-address={LOOPBACK}:{port}",
        ]
        with (
            subprocess.Popen(command, stderr=subprocess.DEVNULL) as prometheus,
            httpx.Client() as client,
        ):
            try:
                _try_all(client, f"http://{LOOPBACK}:{port}")
            finally:
                prometheus.terminate()


def _try_all(client: httpx.Client, prometheus: str) -> None:
    api = f"{prometheus}/api/v1"

    def ask(query: str) -> dict[str, Any]:
        answer: dict[str, Any] = client.get(f"{api}/query?{urlencode({'query': query})}").json()
        return answer

    def rules() -> list[dict[str, Any]]:
        groups = client.get(f"{api}/rules").json()["data"]["groups"]
        return [rule for group in groups for rule in group["rules"]]

    wait_until(
        lambda: client.get(f"{prometheus}/-/ready").is_success, retry_on=httpx.TransportError
    )  # until then it's no JSON
    wait_until(
        lambda: ask("rucket_process_up > 0")["data"]["result"], retry_on=httpx.TransportError
    )
    wait_until(
        lambda: all(rule["health"] != "unknown" for rule in rules()), retry_on=httpx.TransportError
    )

    assert [rule["lastError"] for rule in rules() if rule["health"] != "ok"] == []
    (missing,) = (rule for rule in rules() if rule["name"] == "RucketProcessMissing")
    wait_until(lambda: not ask(missing["query"])["data"]["result"], "all processes are found")
    for path in (_MONITORING / "dashboards").glob("*.json"):
        for panel in json.loads(path.read_text())["panels"]:
            for each in panel.get("targets", ()):
                query = each["expr"].replace("$__rate_interval", "1m")
                answer = ask(query.replace("$region", "eu").replace("$node", "a"))
                assert answer["status"] == "success", (path.name, panel["title"], answer)
