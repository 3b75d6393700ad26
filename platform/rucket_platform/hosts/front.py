"""The front of a deployment, which leads clients to a region that is well, on its hosts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import HostUnreachable
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.agent.layout import FRONT, PROGRAMS
from rucket_platform.hosts.agent.server import health_url
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.service_digest import with_digest
from rucket_platform.settings_file.server_config import join_address
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from rucket_platform.substrates.front_process import FrontPlan

_NAME = "front"


class HostFronts:
    """Runs fronts where `plan.host` says. Every method may be repeated."""

    def ensure(self, plan: FrontPlan) -> tuple[NodeStatus, int | None]:
        """Make the front run exactly as planned; leave it alone if it does.

        Raises:
            SubstrateError: The host can't be reached, or the front wasn't ready in time.
        """
        assert plan.host is not None
        request: messages.StartServicesRequest = {
            "place": str(FRONT),
            "stack": plan.stack,
            "services": [_service(plan)],
            "timeout_s": plan.start_timeout_s,
        }
        found = call(plan.host, messages.START_SERVICES, request)
        return NodeStatus(found[_NAME]), None

    def observe(self, plan: FrontPlan) -> tuple[NodeStatus, int | None]:
        """Tell whether it runs as planned."""
        assert plan.host is not None
        request: messages.ObserveServicesRequest = {
            "place": str(FRONT),
            "services": [_service(plan)],
        }
        try:
            found = call(plan.host, messages.OBSERVE_SERVICES, request)
        except HostUnreachable:
            return NodeStatus.UNREACHABLE, None
        return NodeStatus(found.get(_NAME, NodeStatus.DEAD)), None

    def remove(self, plan: FrontPlan) -> None:
        """Stop it."""
        assert plan.host is not None
        request: messages.RemoveServicesRequest = {
            "place": str(FRONT),
            "stack": plan.stack,
            "names": [_NAME],
            "delete_data": True,
        }
        call(plan.host, messages.REMOVE_SERVICES, request)


def _service(plan: FrontPlan) -> messages.Service:
    has_tls = any("=https://" in region for region in plan.regions)
    service: messages.Service = {
        "name": _NAME,
        "programs": [[str(PROGRAMS / str(plan.release) / "bin" / "rucket-front")]],
        "home": None,
        "arguments": plan.arguments,
        "texts": {},
        "port": plan.port,
        # It passes this on to a node, so that it is ready when one is.
        "health": health_url(join_address(plan.bind, plan.port), has_tls=has_tls),
        "digest": "",
    }
    return with_digest(service)
