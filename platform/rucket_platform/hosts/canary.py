"""Runs a deployment's canary as a systemd service on the host of Prometheus."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import HostUnreachable
from rucket_platform.hosts.agent import layout, messages
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.service_digest import with_digest
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from rucket_platform.substrates.canary_process import CanaryPlan

_NAME = "canary"


class HostCanaries:
    """Runs the canary on `plan.host`. All methods are idempotent."""

    def ensure(self, plan: CanaryPlan) -> NodeStatus:
        """Start or restart the canary unless it is running as planned.

        Raises:
            SubstrateError: The host is unreachable, or the canary was not ready in time.
        """
        assert plan.host is not None
        request: messages.StartServicesRequest = {
            "place": str(layout.CANARY),
            "stack": plan.stack,
            "services": [_service(plan)],
            "timeout_s": plan.start_timeout_s,
        }
        return NodeStatus(call(plan.host, messages.START_SERVICES, request)[_NAME])

    def observe(self, plan: CanaryPlan) -> NodeStatus:
        """Return whether the canary is running as planned."""
        assert plan.host is not None
        request: messages.ObserveServicesRequest = {
            "place": str(layout.CANARY),
            "services": [_service(plan)],
        }
        try:
            return NodeStatus(call(plan.host, messages.OBSERVE_SERVICES, request)[_NAME])
        except HostUnreachable:
            return NodeStatus.UNREACHABLE

    def remove(self, plan: CanaryPlan) -> None:
        """Stop the canary, and delete its keys."""
        assert plan.host is not None
        request: messages.RemoveServicesRequest = {
            "place": str(layout.CANARY),
            "stack": plan.stack,
            "names": [_NAME],
            "delete_data": plan.deletes_data,
        }
        call(plan.host, messages.REMOVE_SERVICES, request)


def _service(plan: CanaryPlan) -> messages.Service:
    service: messages.Service = {
        "name": _NAME,
        "programs": [[str(layout.PROGRAMS / plan.release / "bin" / "rucket-canary")]],
        "home": None,
        "arguments": plan.arguments("-", layout.STATES / "rucket-canary"),
        "texts": {"config.json": plan.config},
        "secret_input": "config.json",
        "port": plan.port,
        "health": plan.metrics,
        "digest": "",
    }
    return with_digest(service)
