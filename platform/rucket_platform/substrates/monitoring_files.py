"""Generates the configuration of a deployment's Prometheus and Grafana, for any substrate.

Both services listen only on loopback, so they need no password. Grafana allows anonymous read-only
access.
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
class ScrapeTarget:
    """A node that Prometheus scrapes.

    Attributes:
        region: The node's S3 region name.
        url: The URL of the node's `/metrics`.
    """

    region: str
    node: str
    url: str


@dataclass(frozen=True, slots=True)
class MonitoringPlan:
    """The desired state of Prometheus and Grafana.

    Attributes:
        directory: The services' local directory. Ignored on a host.
        grafana_port: The port for Grafana, if it is installed.
        retention: How long metrics are kept, as a Prometheus duration such as `15d`.
        start_timeout_s: The maximum time for each service to become ready.
        stack: The stack that owns the services.
        host: The host to run on, or None for this machine.
        deletes_data: Whether removing Prometheus also deletes the recorded metrics.
        alertmanagers: The URLs that Prometheus sends every alert to.
        canary_port: The port of the canary on the same machine, if there is one.
    """

    directory: Path
    port: int
    grafana_port: int
    retention: str
    scraped: tuple[ScrapeTarget, ...]
    start_timeout_s: float
    stack: str = ""
    host: Host | None = None
    deletes_data: bool = False
    alertmanagers: tuple[str, ...] = ()
    canary_port: int | None = None


@dataclass(frozen=True, slots=True)
class MonitoringProgram:
    """The configuration of Prometheus, Grafana or the canary.

    Attributes:
        health: The URL of the readiness check.
        arguments: The command-line arguments.
        config_files: The contents of the configuration files, by relative path.
    """

    name: str
    port: int
    health: str
    arguments: tuple[str, ...]
    config_files: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class MonitoringView:
    """The observed state of Prometheus and Grafana.

    Attributes:
        grafana: Grafana's URL, or None if it is not installed.
        tunnel: The SSH command that forwards both ports, if the services run on a host.
    """

    status: NodeStatus
    prometheus: str
    grafana: str | None
    tunnel: str | None = None


def view_of(
    plan: MonitoringPlan, states: Mapping[str, NodeStatus], tunnel: str | None = None
) -> MonitoringView:
    """Combine the services' states into a view that reports the worse status.

    Args:
        plan: The plan of the services.
        states: The status of each installed service, by name.
        tunnel: See `MonitoringView`.
    """
    worst = next(
        (state for state in states.values() if state is not NodeStatus.RUNNING), NodeStatus.RUNNING
    )
    grafana = _url(plan.grafana_port) if "grafana" in states else None
    return MonitoringView(worst, _url(plan.port), grafana, tunnel)


def prometheus(plan: MonitoringPlan, settings: Path, data: Path) -> MonitoringProgram:
    """Configure Prometheus, with configuration files in `settings` and metrics in `data`."""
    return MonitoringProgram(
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
        _prometheus_files(plan),
    )


def grafana(
    plan: MonitoringPlan, settings: Path, data: Path, dashboards: Path, home: Path | None
) -> MonitoringProgram:
    """Configure Grafana with Prometheus as its data source.

    Args:
        plan: Provides the ports of both services.
        settings: The directory for Grafana's configuration.
        data: The directory for Grafana's data.
        dashboards: The directory with Rucket's dashboards.
        home: Grafana's installation directory.
    """
    return MonitoringProgram(
        "grafana",
        plan.grafana_port,
        f"{_url(plan.grafana_port)}/api/health",
        (f"--homepath={home}", f"--config={settings / 'grafana.ini'}"),
        _grafana_files(plan, settings, data, dashboards),
    )


def _url(port: int) -> str:
    return f"http://{MONITORING_ADDRESS}:{port}"


def _prometheus_files(plan: MonitoringPlan) -> dict[str, str]:
    """Return Prometheus's files. The configuration is written as JSON, which is valid YAML.

    The rules and dashboards depend on the job name and on the `region` and `node` labels.
    """
    targets = [
        {
            "targets": [urlsplit(target.url).netloc],
            "labels": {"region": target.region, "node": target.node},
        }
        for target in plan.scraped
    ]
    jobs: list[object] = [{"job_name": "rucket", "static_configs": targets}]
    if plan.canary_port is not None:
        canary = {"targets": [f"{MONITORING_ADDRESS}:{plan.canary_port}"]}
        jobs.append({"job_name": "rucket-canary", "static_configs": [canary]})
    settings = {
        "global": {
            "scrape_interval": _INTERVAL,
            "evaluation_interval": _INTERVAL,
            # Distinguishes the alerts of stacks that share an Alertmanager and region names.
            "external_labels": {"stack": plan.stack},
        },
        "alerting": {"alertmanagers": [_alertmanager(url) for url in plan.alertmanagers]},
        "rule_files": ["alerts.yaml"],
        "scrape_configs": jobs,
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


def _grafana_files(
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
