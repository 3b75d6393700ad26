"""Injects faults on the hosts of a deployment over SSH.

Each host automatically clears any active fault after a timeout, even if the machine that injected
the fault has gone down.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING

from rucket_platform.errors import FaultError, HostUnreachable, SubstrateError
from rucket_platform.faults.host_agent import CLEAR_FAULT, INJECT_FAULT, ClearRequest, InjectRequest
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from rucket_platform.hosts.nodes import HostPlan

FAULT_DURATION_S_MAX = 300
"""The time after which a host clears a fault by itself."""
_RECOVERY_TIMEOUT_S = 600.0


class HostFault(StrEnum):
    """The faults that `host_agent.py` can inject on a host."""

    KILL = "kill -9"
    FREEZE = "node frozen"
    REBOOT = "reboot"
    CUT_OFF = "cut off"
    FILL = "disk full"


@dataclass(frozen=True, slots=True)
class BreakableHost:
    """A host that runs a node of a stack and is available for fault injection.

    Attributes:
        ports: The ports that the node listens on or connects to.
        keeps_data: Whether the stack file has `data: keep`.
    """

    plan: HostPlan
    ports: tuple[int, ...]
    keeps_data: bool

    @property
    def node(self) -> str:
        """The name of the host's node."""
        return self.plan.node.name

    def inject_fault(self, fault: HostFault) -> str:
        """Inject a fault and return the host's current boot ID.

        Raises:
            FaultError: The host is unreachable or does not support the fault.
        """
        request: InjectRequest = {
            "fault": fault.name,
            "owner": self.plan.owner(),
            "data_dir": self.plan.node.settings.data_dir,
            "ports": list(self.ports),
            "lasts_s": FAULT_DURATION_S_MAX,
        }
        try:
            return call(self.plan.host, INJECT_FAULT, request)["boot_id"]
        except SubstrateError as error:
            raise FaultError(str(error)) from error

    def clear_fault(self, fault: HostFault, boot_id: str) -> None:
        """Clear a fault and wait until the node is ready again.

        Args:
            boot_id: The boot ID that `inject_fault` returned.

        Raises:
            FaultError: The fault could not be cleared, or the node did not come back.
        """

        def is_cleared() -> bool:
            try:
                found = call(
                    self.plan.host,
                    CLEAR_FAULT,
                    ClearRequest(data_dir=self.plan.node.settings.data_dir),
                )
            except HostUnreachable:
                return False  # The host may still be rebooting.
            return fault is not HostFault.REBOOT or found["boot_id"] != boot_id

        def is_ready() -> bool:
            return HostNodes().observe(self.plan).observation.status is NodeStatus.RUNNING

        title = f"host {self.plan.host.name}"
        failure = f"recovery from the fault '{fault}' failed"
        timeout_s = _RECOVERY_TIMEOUT_S
        try:
            if not poll(is_cleared, timeout_s=timeout_s):
                raise FaultError(f"{failure}: {title} was not back online within {timeout_s:g} s")
            if not poll(is_ready, timeout_s=timeout_s):
                raise FaultError(
                    f"{failure}: the node on {title} was not ready within {timeout_s:g} s"
                )
        except SubstrateError as error:
            raise FaultError(f"{failure}: {error}") from error
