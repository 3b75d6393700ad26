"""Validates the `monitoring` section."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rucket_platform.errors import TopologyError
from rucket_platform.topology.canary import BUCKET, user_name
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
    if monitoring.canary:
        _check_canary(topology)
    if topology.has_pods and not topology.hosts:
        if monitoring != Monitoring(canary=monitoring.canary):
            raise TopologyError(
                "monitoring",
                "this field accepts no options in Kubernetes except `canary`, because the "
                "Prometheus operator manages monitoring. Use `monitoring: {}`",
            )
        return
    check_port(monitoring.port, "monitoring.port")
    check_port(monitoring.grafana_port, "monitoring.grafana_port")
    check_port(monitoring.canary_port, "monitoring.canary_port")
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
    node_hosts = {node.host for region in topology.regions for node in region.nodes}
    if monitoring.canary and monitoring.host not in node_hosts:
        raise TopologyError(
            "monitoring.host",
            f"the host {monitoring.host!r} has no node, so it lacks the release that contains the "
            "canary. Choose a host with a node, or remove `monitoring.canary`.",
        )


def _check_canary(topology: Topology) -> None:
    users = {user_name(region.name).lower() for region in topology.regions}
    for position, region in enumerate(topology.regions):
        path = f"regions[{position}]"
        taken = [("buckets", one.name) for one in region.buckets if one.name == BUCKET]
        taken += [("users", one.name) for one in region.users if one.name.lower() in users]
        for key, name in taken:
            raise TopologyError(
                f"{path}.{key}", f"`monitoring.canary` uses the name {name!r}. Choose another name."
            )
        if region.kubernetes is not None and region.kubernetes.endpoint is None:
            raise TopologyError(
                f"{path}.kubernetes.endpoint",
                "this field is missing. Set it to a URL at which this machine can reach the "
                "region, so that `up` can create the canary's bucket and user",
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
