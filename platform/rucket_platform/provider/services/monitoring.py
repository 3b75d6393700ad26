"""`rucket:platform:Monitoring`: Prometheus for all regions, and Grafana if it is installed."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.hosts.monitoring import HostMonitoring
from rucket_platform.provider.host_properties import host_of
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.resource_kind import changed
from rucket_platform.provider.services.service import ServiceDispatcher, ServiceKind
from rucket_platform.substrates.monitoring_files import MonitoringPlan, MonitoringView, ScrapeTarget
from rucket_platform.substrates.monitoring_processes import MonitoringProcesses
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from collections.abc import Mapping


class MonitoringKind(ServiceKind[MonitoringPlan, MonitoringView]):
    """Manages the monitoring services. Each element of `scraped` is `S3_REGION/NODE=URL`."""

    token = "rucket:platform:Monitoring"
    compared = (
        "port",
        "grafana_port",
        "retention",
        "scraped",
        "data",
        "alertmanagers",
        "canary_port",
    )
    inputs: Mapping[str, bool] = {
        **dict.fromkeys(("stack", "directory", *compared, "start_timeout_s"), True),
        "host": False,
        "owner": False,
        "alertmanagers": False,
        "canary_port": False,
    }

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. The URLs are unknown if the ports or the host change."""
        moves = changed(("port", "grafana_port", "host"), state, inputs)
        addresses = dict.fromkeys(("prometheus", "grafana", "tunnel"), UNKNOWN)
        return {**state, **inputs, **addresses} if moves else {**addresses, **state, **inputs}

    def plan(self, values: Mapping[str, Any]) -> MonitoringPlan:
        """Build a plan from inputs or from recorded state."""
        return monitoring_plan(values)

    def state(self, inputs: Properties, observation: MonitoringView) -> Properties:
        """Build the state from the inputs and the services' observed status and addresses."""
        addresses = {
            "prometheus": observation.prometheus,
            "grafana": observation.grafana,
            "tunnel": observation.tunnel,
        }
        return {**inputs, **addresses, "status": observation.status.value}


class MonitoringServices(ServiceDispatcher[MonitoringPlan, MonitoringView]):
    """Runs Prometheus and Grafana locally or on a host."""

    def __init__(self) -> None:
        super().__init__(MonitoringProcesses(), HostMonitoring())


def monitoring_plan(values: Mapping[str, Any]) -> MonitoringPlan:
    """Build a monitoring plan from inputs or from recorded state."""
    return MonitoringPlan(
        directory=Path(values["directory"]),
        port=int(values["port"]),
        grafana_port=int(values["grafana_port"]),
        retention=str(values["retention"]),
        scraped=tuple(map(_parse_scrape_target, values["scraped"])),
        start_timeout_s=float(values["start_timeout_s"]),
        stack=str(values["stack"]),
        host=host_of(values["host"]) if values.get("host") else None,
        deletes_data=values["data"] == DataRemoval.DELETE,
        alertmanagers=tuple(values.get("alertmanagers") or ()),
        canary_port=values.get("canary_port"),
    )


def _parse_scrape_target(text: str) -> ScrapeTarget:
    label, _, url = text.partition("=")
    region, _, node = label.partition("/")
    return ScrapeTarget(region, node, url)
