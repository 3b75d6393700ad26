"""Hosts of a deployment, broken on purpose by SSH.

What lasts is taken back by the host itself when its time is over, whatever becomes of this machine.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING

from rucket_platform.errors import FaultError, HostUnreachable, SubstrateError, WaitTimeout
from rucket_platform.faults.host_agent import CLEAR_FAULT, INJECT_FAULT, ClearRequest, InjectRequest
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.wait import wait_until

if TYPE_CHECKING:
    from rucket_platform.hosts.nodes import HostPlan

LASTS_S_MAX = 300
"""For so long a host stays broken if nobody mends it."""
_BACK_TIMEOUT_S = 600.0


class HostFault(StrEnum):
    """What can be done to a host; `host_agent.py` does it."""

    KILL = "kill -9"
    FREEZE = "node frozen"
    REBOOT = "reboot"
    CUT_OFF = "cut off"
    FILL = "disk full"


@dataclass(frozen=True, slots=True)
class BreakableHost:
    """A host with a node of a stack.

    Attributes:
        ports: Where it listens, and where it reaches others.
        keeps_data: Whether the stack file wants its data to be kept.
    """

    plan: HostPlan
    ports: tuple[int, ...]
    keeps_data: bool

    @property
    def node(self) -> str:
        """The name of its node."""
        return self.plan.node.name

    def harm(self, fault: HostFault) -> str:
        """Break it; return which of its boots that was in.

        Raises:
            FaultError: It can't be reached, or can't be broken so.
        """
        request: InjectRequest = {
            "fault": fault.name,
            "owner": self.plan.owner(),
            "data_dir": self.plan.node.settings.data_dir,
            "ports": list(self.ports),
            "lasts_s": LASTS_S_MAX,
        }
        try:
            return call(self.plan.host, INJECT_FAULT, request)["boot_id"]
        except SubstrateError as error:
            raise FaultError(str(error)) from error

    def mend(self, fault: HostFault, boot_id: str) -> None:
        """Take back what lasts; return when the node is ready again.

        Args:
            boot_id: What `harm` returned.

        Raises:
            FaultError: The host can't be mended, or the node doesn't come back.
        """

        def is_mended() -> bool:
            try:
                found = call(
                    self.plan.host,
                    CLEAR_FAULT,
                    ClearRequest(data_dir=self.plan.node.settings.data_dir),
                )
            except HostUnreachable:
                return False  # it may be on its way back
            return fault is not HostFault.REBOOT or found["boot_id"] != boot_id

        def is_ready() -> bool:
            return HostNodes().observe(self.plan).seen.status is NodeStatus.RUNNING

        title = f"host {self.plan.host.name}"
        try:
            wait_until(is_mended, timeout_s=_BACK_TIMEOUT_S, what=f"{title} to be back")
            wait_until(is_ready, timeout_s=_BACK_TIMEOUT_S, what=f"the node of {title} to be ready")
        except (SubstrateError, WaitTimeout) as error:
            raise FaultError(f"after {fault}: {error}") from error
