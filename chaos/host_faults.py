"""Reversible faults for the hosts of a deployed stack."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket_platform.clients.admin import AdminClient
from rucket_platform.errors import AdminApiError, FaultError, ServerUnreachable

if TYPE_CHECKING:
    from chaos.stage import Stage
    from rucket_platform.faults.hosts import HostFault


@dataclass(frozen=True, slots=True)
class BreakHost:
    """Injects a fault on the leader's host. The leader is determined when the fault starts."""

    fault: HostFault

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"leader's host: {self.fault}"

    def begin(self, stage: Stage) -> None:
        """Inject the fault on the leader's host."""
        leader = leader_of(stage)
        host = next(host for host in stage.hosts if host.node == leader)
        stage.broken_host = host, host.inject_fault(self.fault)

    def end(self, stage: Stage) -> None:
        """Clear the fault and wait until the node is ready."""
        assert stage.broken_host is not None, "the fault has been injected"
        host, boot_id = stage.broken_host
        host.clear_fault(self.fault, boot_id)


def leader_of(stage: Stage) -> str:
    """Return the name of the cluster's leader.

    Raises:
        FaultError: No node reports a leader.
    """
    for endpoint in stage.target.endpoints:
        try:
            members = AdminClient(stage.target.connection(endpoint=endpoint)).members()
        except (AdminApiError, ServerUnreachable):
            continue
        for member in members:
            if member.role == "leader":
                return member.name
    raise FaultError("no node reports a cluster leader")
