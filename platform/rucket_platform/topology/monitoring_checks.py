"""Validates the `monitoring` section."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rucket_platform.errors import TopologyError
from rucket_platform.topology.model import (
    Monitoring,
)
from rucket_platform.topology.value_checks import (
    check_port,
)

if TYPE_CHECKING:
    from rucket_platform.topology.model import Topology

_DURATION = re.compile(r"[1-9][0-9]*(m|h|d|w|y)")


def check_monitoring(topology: Topology) -> None:
    """Check the ports, retention, Alertmanagers and host of the monitoring servers."""
    monitoring = topology.monitoring
    if monitoring is None:
        return
    if topology.has_pods and not topology.hosts:
        if monitoring != Monitoring():
            raise TopologyError(
                "monitoring",
                "this field accepts no options in Kubernetes, because the Prometheus operator "
                "manages monitoring. Use `monitoring: {}`",
            )
        return
    check_port(monitoring.port, "monitoring.port")
    check_port(monitoring.grafana_port, "monitoring.grafana_port")
    if not _DURATION.fullmatch(monitoring.retention):
        raise TopologyError(
            "monitoring.retention",
            f"{monitoring.retention!r} is not a valid duration. Use a value such as 15d or 12h",
        )
    for position, url in enumerate(monitoring.alertmanagers):
        _check_alertmanager(url, f"monitoring.alertmanagers[{position}]")
    if monitoring.host is None:
        return
    if not topology.hosts:
        raise TopologyError("monitoring.host", "this field requires `substrate: hosts`")
    if monitoring.host not in {host.name for host in topology.hosts}:
        raise TopologyError(
            "monitoring.host",
            f"the host {monitoring.host!r} is not declared. Add it to `hosts`.",
        )


def _check_alertmanager(url: str, path: str) -> None:
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if "@" in url:
        raise TopologyError(path, "the URL must not contain a user name or password")
    if not is_valid or re.search(r"[^!-~]|[?#]", url):
        raise TopologyError(
            path, f"{url!r} is not a valid URL. Use a URL such as http://alerts.example.com:9093"
        )
