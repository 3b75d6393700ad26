"""What Prometheus and Grafana of a deployment go by, wherever they run.

Both listen on loopback, and so need no password: Grafana lets everybody look and nobody change
anything.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rucket_platform.resources import resource
from rucket_platform.substrates.runbooks import manual_pages, with_runbook_links
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from rucket_platform.topology import Host

MONITORING_ADDRESS = "127.0.0.1"

_SHARED = resource("monitoring")
DASHBOARDS = _SHARED / "dashboards"
_INTERVAL = "15s"
_MANUAL = "manual"


@dataclass(frozen=True, slots=True)
class Scraped:
    """A node whose metrics are read.

    Attributes:
        region: Its S3 region.
        url: Of its `/metrics`.
    """

    region: str
    node: str
    url: str


@dataclass(frozen=True, slots=True)
class MonitoringPlan:
    """Prometheus and Grafana as they shall be.

    Attributes:
        directory: Their own directory on this machine; on a host it means nothing.
        grafana_port: Of Grafana, where it is installed.
        retention: How long metrics are kept, as Prometheus writes it: `15d`.
        start_timeout_s: How long each may take until it is ready.
        stack: Whose they are.
        host: Where they run; None for this machine.
        deletes_data: Whether what Prometheus has recorded goes with it.
        alertmanagers: The URLs that Prometheus sends every alert to.
    """

    directory: Path
    port: int
    grafana_port: int
    retention: str
    scraped: tuple[Scraped, ...]
    start_timeout_s: float
    stack: str = ""
    host: Host | None = None
    deletes_data: bool = False
    alertmanagers: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class WatchingProgram:
    """Prometheus or Grafana, wherever it runs.

    Attributes:
        health: The URL that says whether it is ready.
        arguments: What its command line ends in.
        texts: Its own files, by their paths among its settings.
    """

    name: str
    port: int
    health: str
    arguments: tuple[str, ...]
    texts: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class MonitoringView:
    """Prometheus and Grafana as they are.

    Attributes:
        grafana: Its URL; None where it isn't installed.
        tunnel: The command that leads to both, where they run on a host.
    """

    status: NodeStatus
    prometheus: str
    grafana: str | None
    tunnel: str | None = None


def view_of(
    plan: MonitoringPlan, states: Mapping[str, NodeStatus], tunnel: str | None = None
) -> MonitoringView:
    """How both are; the worse of them says that.

    Args:
        plan: What they go by.
        states: Of those that are installed, by their names.
        tunnel: As `MonitoringView` has it.
    """
    worst = next(
        (state for state in states.values() if state is not NodeStatus.RUNNING), NodeStatus.RUNNING
    )
    grafana = _url(plan.grafana_port) if "grafana" in states else None
    return MonitoringView(worst, _url(plan.port), grafana, tunnel)


def prometheus(plan: MonitoringPlan, settings: Path, data: Path) -> WatchingProgram:
    """Prometheus, whose files lie in `settings`, and what it records in `data`."""
    return WatchingProgram(
        "prometheus",
        plan.port,
        f"{_url(plan.port)}/-/ready",
        (
            f"--config.file={settings / 'prometheus.yaml'}",
            f"--storage.tsdb.path={data}",
            f"--storage.tsdb.retention.time={plan.retention}",
            f"--web.listen-address={MONITORING_ADDRESS}:{plan.port}",
            # Alerts link to this URL. The default uses the host name, where nothing listens.
            f"--web.external-url={_url(plan.port)}",
            f"--web.user-assets={settings / _MANUAL}",
        ),
        _prometheus_texts(plan),
    )


def grafana(
    plan: MonitoringPlan, settings: Path, data: Path, dashboards: Path, home: Path | None
) -> WatchingProgram:
    """Grafana, which shows what Prometheus has.

    Args:
        plan: Where Prometheus is.
        settings: Where its files lie.
        data: Where it keeps its own.
        dashboards: Where those of Rucket lie.
        home: What comes with Grafana.
    """
    return WatchingProgram(
        "grafana",
        plan.grafana_port,
        f"{_url(plan.grafana_port)}/api/health",
        (f"--homepath={home}", f"--config={settings / 'grafana.ini'}"),
        _grafana_texts(plan, settings, data, dashboards),
    )


def _url(port: int) -> str:
    return f"http://{MONITORING_ADDRESS}:{port}"


def _prometheus_texts(plan: MonitoringPlan) -> dict[str, str]:
    """Its files. JSON is YAML, too. Rules and dashboards need the job and both labels."""
    targets = [
        {
            "targets": [urlsplit(one.url).netloc],
            "labels": {"region": one.region, "node": one.node},
        }
        for one in plan.scraped
    ]
    settings = {
        "global": {
            "scrape_interval": _INTERVAL,
            "evaluation_interval": _INTERVAL,
            # Keeps the alerts of stacks apart that share an Alertmanager and region names.
            "external_labels": {"stack": plan.stack},
        },
        "alerting": {"alertmanagers": [_alertmanager(url) for url in plan.alertmanagers]},
        "rule_files": ["alerts.yaml"],
        "scrape_configs": [{"job_name": "rucket", "static_configs": targets}],
    }
    rules = (_SHARED / "alerts.yaml").read_text(encoding="utf-8")
    return {
        "prometheus.yaml": json.dumps(settings, indent=2) + "\n",
        "alerts.yaml": with_runbook_links(rules, f"{_url(plan.port)}/user"),
        **{f"{_MANUAL}/{path}": page for path, page in manual_pages().items()},
    }


def _alertmanager(url: str) -> dict[str, object]:
    parts = urlsplit(url)
    return {
        "scheme": parts.scheme,
        "path_prefix": parts.path or "/",
        "static_configs": [{"targets": [parts.netloc]}],
    }


def _grafana_texts(
    plan: MonitoringPlan, settings: Path, data: Path, dashboards: Path
) -> dict[str, str]:
    source = {
        "name": "Prometheus",
        "type": "prometheus",
        "uid": "rucket",
        "access": "proxy",
        "url": _url(plan.port),
        "isDefault": True,
    }
    provider = {"name": "Rucket", "type": "file", "options": {"path": str(dashboards)}}
    return {
        "grafana.ini": _GRAFANA_SETTINGS.format(
            host=MONITORING_ADDRESS,
            port=plan.grafana_port,
            data=data,
            provisioning=settings / "provisioning",
        ),
        "provisioning/datasources/rucket.yaml": json.dumps(
            {"apiVersion": 1, "datasources": [source]}
        ),
        "provisioning/dashboards/rucket.yaml": json.dumps(
            {"apiVersion": 1, "providers": [provider]}
        ),
    }


_GRAFANA_SETTINGS = """\
[server]
http_addr = {host}
http_port = {port}
[paths]
data = {data}
logs = {data}/log
plugins = {data}/plugins
provisioning = {provisioning}
[auth]
disable_login_form = true
[auth.anonymous]
enabled = true
org_role = Viewer
[security]
disable_initial_admin_creation = true
[analytics]
reporting_enabled = false
check_for_updates = false
check_for_plugin_updates = false
[log]
mode = console
"""
