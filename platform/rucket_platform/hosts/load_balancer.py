"""Runs a deployment's load balancer as a systemd service on its hosts."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING

from rucket_platform.clients.front_control import Routing
from rucket_platform.errors import HostUnreachable
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.agent.layout import LOAD_BALANCER, PROGRAMS
from rucket_platform.hosts.agent.server import health_url
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.service_digest import with_digest
from rucket_platform.settings_file.server_config import join_address
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from rucket_platform.clients.front_control import PinRequest
    from rucket_platform.substrates.load_balancer_process import LoadBalancerPlan

_NAME = "front"


class HostLoadBalancers:
    """Runs the load balancer on `plan.host`. All methods are idempotent."""

    def ensure(self, plan: LoadBalancerPlan) -> tuple[NodeStatus, int | None]:
        """Ensure that the load balancer is running as planned, restarting only if necessary.

        Raises:
            SubstrateError: The host is unreachable, or the load balancer was not ready in time.
        """
        assert plan.host is not None
        request: messages.StartServicesRequest = {
            "place": str(LOAD_BALANCER),
            "stack": plan.stack,
            "services": [_service(plan)],
            "timeout_s": plan.start_timeout_s,
        }
        found = call(plan.host, messages.START_SERVICES, request)
        return NodeStatus(found[_NAME]), None

    def observe(self, plan: LoadBalancerPlan) -> tuple[NodeStatus, int | None]:
        """Return whether the load balancer is running as planned."""
        assert plan.host is not None
        request: messages.ObserveServicesRequest = {
            "place": str(LOAD_BALANCER),
            "services": [_service(plan)],
        }
        try:
            found = call(plan.host, messages.OBSERVE_SERVICES, request)
        except HostUnreachable:
            return NodeStatus.UNREACHABLE, None
        return NodeStatus(found.get(_NAME, NodeStatus.DEAD)), None

    def routing(self, plan: LoadBalancerPlan, pin: PinRequest | None = None) -> Routing | None:
        """See `LoadBalancerProcesses.routing`.

        Raises:
            SubstrateError: The host is unreachable.
        """
        assert plan.host is not None
        request: messages.RoutingRequest = {} if pin is None else {"pin": asdict(pin)}
        operation = messages.READ_ROUTING if pin is None else messages.PIN_REGION
        found = call(plan.host, operation, request)["routing"]
        return None if found is None else Routing(**found)

    def remove(self, plan: LoadBalancerPlan) -> None:
        """Stop and remove the load balancer."""
        assert plan.host is not None
        request: messages.RemoveServicesRequest = {
            "place": str(LOAD_BALANCER),
            "stack": plan.stack,
            "names": [_NAME],
            "delete_data": True,
        }
        call(plan.host, messages.REMOVE_SERVICES, request)


def _service(plan: LoadBalancerPlan) -> messages.Service:
    has_tls = any("=https://" in region for region in plan.regions)
    service: messages.Service = {
        "name": _NAME,
        "programs": [[str(PROGRAMS / str(plan.release) / "bin" / "rucket-front")]],
        "home": None,
        "arguments": plan.arguments,
        "texts": {},
        "port": plan.port,
        # The load balancer forwards this check to a node, so it passes once a node is ready.
        "health": health_url(join_address(plan.bind, plan.port), has_tls=has_tls),
        "digest": "",
    }
    return with_digest(service)
