"""What can be done to the hosts of a deployed stack, and undone."""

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
    """The host of the node that leads when the fault begins."""

    fault: HostFault

    @property
    def name(self) -> str:
        """In a few words."""
        return f"leader's host: {self.fault}"

    def begin(self, stage: Stage) -> None:
        """Break it."""
        leader = leader_of(stage)
        host = next(host for host in stage.hosts if host.node == leader)
        stage.broken_host = host, host.harm(self.fault)

    def end(self, stage: Stage) -> None:
        """Mend it, and wait for its node."""
        assert stage.broken_host is not None, "it has begun"
        host, boot_id = stage.broken_host
        host.mend(self.fault, boot_id)


def leader_of(stage: Stage) -> str:
    """The name of the cluster's leader.

    Raises:
        FaultError: No node can name it.
    """
    for endpoint in stage.target.endpoints:
        try:
            members = AdminClient(stage.target.connection(endpoint=endpoint)).members()
        except (AdminApiError, ServerUnreachable):
            continue
        for member in members:
            if member.role == "leader":
                return member.name
    raise FaultError("no node of the cluster can name its leader")
