"""`rucket:platform:Canary`: `rucketctl watch` on the machine that runs Prometheus."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.hosts.canary import HostCanaries
from rucket_platform.provider.engine.operation import is_destroying
from rucket_platform.provider.host_properties import host_of
from rucket_platform.provider.services.service import ServiceDispatcher, ServiceKind
from rucket_platform.substrates.canary_process import CanaryPlan, CanaryProcesses
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.properties import Properties


class CanaryKind(ServiceKind[CanaryPlan, NodeStatus]):
    """Manages a canary, which runs as a local process or as a service on a host."""

    token = "rucket:platform:Canary"
    secrets = frozenset({"config"})
    compared = ("port", "config", "release", "data")
    inputs: Mapping[str, bool] = {
        **dict.fromkeys(("stack", "directory", *compared, "start_timeout_s"), True),
        **dict.fromkeys(("host", "owner"), False),
    }

    def __init__(self) -> None:
        super().__init__(ServiceDispatcher(CanaryProcesses(), HostCanaries()))

    def plan(self, values: Mapping[str, Any]) -> CanaryPlan:
        """Build a plan from inputs or from recorded state."""
        return CanaryPlan(
            directory=Path(values["directory"]),
            port=int(values["port"]),
            config=str(values["config"]),
            release=str(values["release"]),
            start_timeout_s=float(values["start_timeout_s"]),
            stack=str(values["stack"]),
            host=host_of(values["host"]) if values.get("host") else None,
            deletes_data=values["data"] == DataRemoval.DELETE,
        )

    def state(self, inputs: Properties, observation: NodeStatus) -> Properties:
        """Build the state from the inputs and the canary's observed status."""
        return {**inputs, "status": observation.value}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Stop the canary, and keep its manifest only if `down` keeps its objects.

        Turning the canary off deletes its bucket. A kept manifest would later report a loss.
        """
        data = state["data"] if is_destroying() else DataRemoval.DELETE.value
        super().delete(resource_id, {**state, "data": data})
