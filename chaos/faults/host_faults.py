"""Reversible faults for the hosts of a deployed stack."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from chaos.errors import ChaosError
from chaos.system.group import NodeRole
from rucket_platform.clients.admin import AdminClient
from rucket_platform.errors import AdminApiError, FaultError, ServerUnreachable

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from chaos.system.stage import Stage
    from rucket_platform.faults.hosts import BreakableHost, HostFault


ROLES = (NodeRole.LEADER, NodeRole.FOLLOWER)


@dataclass(frozen=True, slots=True)
class BreakHost:
    """Injects a fault on the host of a node, which is selected by name or role."""

    fault: HostFault
    node: str = NodeRole.LEADER

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"{self.node}'s host: {self.fault}"

    def begin(self, stage: Stage) -> None:
        """Inject the fault."""
        hosts = {host.node: host for host in stage.hosts}
        host = hosts[resolve_node(stage, self.node, list(hosts))]
        with self._removed_if_interrupted(host):
            stage.broken_host = host, host.inject_fault(self.fault)

    def end(self, stage: Stage) -> None:
        """Clear the fault and wait until the node is ready."""
        assert stage.broken_host is not None, "the fault has been injected"
        host, boot_id = stage.broken_host
        with self._removed_if_interrupted(host):
            host.clear_fault(self.fault, boot_id)

    @contextmanager
    def _removed_if_interrupted(self, host: BreakableHost) -> Iterator[None]:
        try:
            yield
        except KeyboardInterrupt:
            host.remove_fault(self.fault, "")
            raise


def check_node_name(node: str, names: Sequence[str]) -> None:
    """Raise `ChaosError` unless `node` is a role or one of `names`."""
    if node not in (*names, *ROLES):
        raise ChaosError(f"there is no node {node}. Choose from: {', '.join((*names, *ROLES))}")


def resolve_node(stage: Stage, node: str, names: Sequence[str]) -> str:
    """Return the name of the node that a name or a role currently stands for."""
    if node in names:
        return node
    leader = leader_of(stage)
    return leader if node == NodeRole.LEADER else next(name for name in names if name != leader)


def leader_of(stage: Stage) -> str:
    """Return the name of the cluster's leader.

    Raises:
        FaultError: No node reports a leader.
    """
    for endpoint in stage.target.endpoints:
        try:
            members = AdminClient(stage.target.connection(endpoint=endpoint)).members()
        except AdminApiError, ServerUnreachable:
            continue
        for member in members:
            if member.role == "leader":
                return member.name
    raise FaultError("no node reports a cluster leader")
