"""`rucket:platform:Endpoint`: a load balancer that routes clients to a healthy region."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.hosts.load_balancer import HostLoadBalancers
from rucket_platform.provider.host_properties import host_of
from rucket_platform.provider.properties import UNKNOWN, Properties, is_unknown
from rucket_platform.provider.resource_kind import changed
from rucket_platform.provider.services.service import ServiceDispatcher, ServiceKind
from rucket_platform.settings_file.server_config import join_address
from rucket_platform.substrates.load_balancer_process import LoadBalancerPlan, LoadBalancerProcesses
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.front_control import PinRequest, Routing

_Observation = tuple[NodeStatus, int | None]


class EndpointKind(ServiceKind[LoadBalancerPlan, _Observation]):
    """Manages a load balancer, which runs as a local process or as a service on a host."""

    token = "rucket:platform:Endpoint"
    compared = ("bind", "port", "regions", "release", "proxy_protocol")
    inputs: Mapping[str, bool] = {
        **dict.fromkeys(("directory", "bind", "port", "regions", "start_timeout_s"), True),
        **dict.fromkeys(("stack", "host", "release", "proxy_protocol", "owner"), False),
    }

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. The process ID is unknown if a restart is needed."""
        restarts = not state or bool(changed((*self.compared, "status"), state, inputs))
        return {**inputs, **_address(inputs), "pid": UNKNOWN if restarts else state.get("pid")}

    def plan(self, values: Mapping[str, Any]) -> LoadBalancerPlan:
        """Build a plan from inputs or from recorded state."""
        return load_balancer_plan(values)

    def state(self, inputs: Properties, observation: _Observation) -> Properties:
        """Build the state from the inputs and the load balancer's observed status and PID."""
        status, pid = observation
        return {**inputs, **_address(inputs), "status": status.value, "pid": pid}


class LoadBalancers(ServiceDispatcher[LoadBalancerPlan, _Observation]):
    """Runs load balancers and reports their status, including the PID of a local process."""

    def __init__(self) -> None:
        super().__init__(LoadBalancerProcesses(), HostLoadBalancers())

    def routing(self, plan: LoadBalancerPlan, pin: PinRequest | None = None) -> Routing | None:
        """See `LoadBalancerProcesses.routing`."""
        services = LoadBalancerProcesses() if plan.host is None else HostLoadBalancers()
        return services.routing(plan, pin)


def load_balancer_plan(values: Mapping[str, Any]) -> LoadBalancerPlan:
    """Build a load balancer's plan from inputs or from recorded state."""
    return LoadBalancerPlan(
        directory=Path(values["directory"]),
        bind=str(values["bind"]),
        port=int(values["port"]),
        regions=tuple(values["regions"]),
        start_timeout_s=float(values["start_timeout_s"]),
        stack=str(values.get("stack") or ""),
        host=host_of(values["host"]) if values.get("host") else None,
        release=values.get("release"),
        proxy_protocol=tuple(values.get("proxy_protocol") or ()),
    )


def _address(inputs: Properties) -> Properties:
    # TLS terminates at the nodes, and either all nodes use it or none do.
    uses_tls = "=https://" in "".join(map(str, inputs["regions"]))
    if is_unknown(inputs["regions"]) or is_unknown(inputs.get("host")):
        return {"endpoint": UNKNOWN}
    host = inputs.get("host")
    address = join_address(inputs["bind"] if host is None else host["address"], inputs["port"])
    return {"endpoint": f"{'https' if uses_tls else 'http'}://{address}"}
