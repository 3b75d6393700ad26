"""Injects faults on the hosts of a deployment over SSH.

Each host automatically clears any active fault after a timeout, even if the machine that injected
the fault has gone down.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING

from rucket_platform.errors import FaultError, HostUnreachable, SubstrateError
from rucket_platform.faults.host_agent import (
    CLEAR_FAULT,
    INJECT_FAULT,
    RELEASE_NODE,
    ClearRequest,
    InjectRequest,
)
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable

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
        return self._inject(fault.name)

    def hold_down(self) -> None:
        """Kill the node, and keep it down until `release` or the timeout."""
        self._inject("DOWN")

    def release(self) -> None:
        """Start the node after `hold_down`, and wait until it is ready."""
        call(self.plan.host, RELEASE_NODE, ClearRequest(data_dir=self.plan.node.settings.data_dir))
        self._await(self._is_ready, HostFault.KILL, f"the node on {self._title} was not ready")

    def require_running(self) -> None:
        """Raise `FaultError` unless the host is reachable and its node is ready."""
        if not self._is_ready():
            raise FaultError(f"{self._title} is unreachable over SSH, or its node is not ready")

    def _inject(self, fault: str) -> str:
        request: InjectRequest = {
            "fault": fault,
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
        self.remove_fault(fault, boot_id)
        self._await(self._is_ready, fault, f"the node on {self._title} was not ready")

    def remove_fault(self, fault: HostFault, boot_id: str) -> None:
        """Like `clear_fault`, but without waiting for the node."""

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

        self._await(is_cleared, fault, f"{self._title} was not back online")

    @property
    def _title(self) -> str:
        return f"host {self.plan.host.name}"

    def _is_ready(self) -> bool:
        return HostNodes().observe(self.plan).observation.status is NodeStatus.RUNNING

    def _await(self, condition: Callable[[], bool], fault: HostFault, problem: str) -> None:
        failure = f"recovery from the fault '{fault}' failed"
        try:
            if not poll(condition, timeout_s=_RECOVERY_TIMEOUT_S):
                raise FaultError(f"{failure}: {problem} within {_RECOVERY_TIMEOUT_S:g} s")
        except SubstrateError as error:
            raise FaultError(f"{failure}: {error}") from error
