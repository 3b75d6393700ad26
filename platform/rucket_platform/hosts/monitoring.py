"""Runs a deployment's Prometheus and Grafana as systemd services on a host."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.errors import HostUnreachable
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.agent.layout import MONITORING
from rucket_platform.hosts.connection import call, command
from rucket_platform.hosts.service_digest import with_digest
from rucket_platform.substrates.monitoring_files import (
    DASHBOARDS,
    MONITORING_ADDRESS,
    MonitoringPlan,
    MonitoringProgram,
    MonitoringView,
    grafana,
    prometheus,
    view_of,
)
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping

_GRAFANA_HOME = Path("/usr/share/grafana")
_STATE_ROOT = Path("/var/lib")


class HostMonitoring:
    """Runs the monitoring services on `plan.host`. All methods are idempotent."""

    def ensure(self, plan: MonitoringPlan) -> MonitoringView:
        """Start or restart each service that is not running as planned.

        Raises:
            SubstrateError: The host is unreachable or lacks Prometheus, or a service was not ready
                in time.
        """
        assert plan.host is not None
        request: messages.StartServicesRequest = {
            "stack": plan.stack,
            "services": _services(plan),
            "timeout_s": plan.start_timeout_s,
        }
        found = call(plan.host, messages.START_SERVICES, request)
        return _view(plan, found)

    def observe(self, plan: MonitoringPlan) -> MonitoringView:
        """Check Prometheus and Grafana, and report the worse status."""
        assert plan.host is not None
        try:
            found = call(
                plan.host,
                messages.OBSERVE_SERVICES,
                messages.ObserveServicesRequest(services=_services(plan)),
            )
        except HostUnreachable:
            return _view(plan, {"prometheus": NodeStatus.UNREACHABLE})
        return _view(plan, found)

    def remove(self, plan: MonitoringPlan) -> None:
        """Stop Prometheus and Grafana. Metrics are kept unless `plan.deletes_data` is set."""
        assert plan.host is not None
        names = [service["name"] for service in _services(plan)]
        request: messages.RemoveServicesRequest = {
            "stack": plan.stack,
            "names": names,
            "delete_data": plan.deletes_data,
        }
        call(plan.host, messages.REMOVE_SERVICES, request)


def _services(plan: MonitoringPlan) -> list[messages.Service]:
    prometheus_dir, grafana_dir = MONITORING / "prometheus", MONITORING / "grafana"
    dashboards = {
        f"dashboards/{path.name}": path.read_text(encoding="utf-8")
        for path in sorted(DASHBOARDS.glob("*.json"))
    }
    data = _STATE_ROOT / "rucket-grafana"
    return [
        _service(
            prometheus(plan, prometheus_dir, _STATE_ROOT / "rucket-prometheus"),
            [["prometheus"]],
            home=None,
        ),
        _service(
            grafana(plan, grafana_dir, data, grafana_dir / "dashboards", _GRAFANA_HOME),
            [["grafana", "server"], ["grafana-server"]],
            home=str(_GRAFANA_HOME),
            extra_files=dashboards,
        ),
    ]


def _service(
    program: MonitoringProgram,
    programs: list[list[str]],
    home: str | None,
    extra_files: Mapping[str, str] | None = None,
) -> messages.Service:
    service: messages.Service = {
        "name": program.name,
        "programs": programs,
        "home": home,
        "arguments": program.arguments,
        "texts": {**program.config_files, **(extra_files or {})},
        "port": program.port,
        "health": program.health,
        "digest": "",
    }
    return with_digest(service)


def _view(plan: MonitoringPlan, found: Mapping[str, str]) -> MonitoringView:
    """Build a `MonitoringView` from the status of each installed service."""
    assert plan.host is not None
    ports = {"prometheus": plan.port, "grafana": plan.grafana_port}
    ssh, *rest = command(plan.host)
    forwards = [
        part
        for name in ports
        if name in found
        for part in ("-L", f"{ports[name]}:{MONITORING_ADDRESS}:{ports[name]}")
    ]
    tunnel = shlex.join([ssh, "-N", *forwards, *rest])
    return view_of(plan, {name: NodeStatus(state) for name, state in found.items()}, tunnel)
