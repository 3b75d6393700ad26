"""Finds the regions of a deployed stack, and the means to inject faults into one region."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.faults.host_region import HostRegion
from rucket_platform.faults.local_region import LocalRegion
from rucket_platform.provider.hosts.host_node import HostNodeKind
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.stacks.outputs import find_region, read_outputs
from rucket_platform.targets.stack import hosts_of, stack_engine, target_of
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from rucket_platform.faults.guard import BreakableRegion
    from rucket_platform.targets.target import Target
    from rucket_platform.tools.progress import Progress


@dataclass(frozen=True, slots=True)
class StackRegion:
    """The region of a stack that receives the faults.

    Attributes:
        peers: The regions that it replicates with.
        shared: The stack's shared endpoint, if that endpoint prefers this region.
        nodes: The names of its nodes. Empty in Kubernetes.
        breakable: None unless the nodes are local processes or run on hosts.
    """

    stack: str
    name: str
    target: Target
    peers: tuple[Target, ...]
    shared: Target | None
    nodes: tuple[str, ...]
    keeps_data: bool
    breakable: BreakableRegion | None


def stack_region(
    stack: str, name: str | None, authority: str | None, progress: Progress
) -> StackRegion:
    """Return the named region, or by default the region that clients of the stack prefer.

    Args:
        authority: The CA for endpoints whose certificates the stack did not issue.

    Raises:
        StackError: The stack is not deployed, or the region is unknown or ambiguous.
    """
    engine = stack_engine(stack, progress)
    deployment, resources = read_outputs(engine.outputs()), engine.resources()
    replicating = [region.name for region in deployment.regions if deployment.replicates]
    preferred = (deployment.preferred_region or replicating[0]) if replicating else None
    chosen = find_region(deployment.regions, name or preferred).name
    nodes = [
        resource["outputs"]
        for resource in resources
        if resource["type"] in {NodeKind.token, HostNodeKind.token}
        and resource["outputs"]["region"] == chosen
    ]
    breakable: BreakableRegion | None = None
    if hosts := hosts_of(resources, chosen):
        breakable = HostRegion(hosts)
    elif nodes and not any(node.get("image") for node in nodes):
        breakable = LocalRegion([Path(node["directory"]) for node in nodes])

    def target(region: str | None) -> Target:
        found = target_of(stack, deployment, region)
        return replace(found, authority=found.authority or authority)

    return StackRegion(
        stack=stack,
        name=chosen,
        target=target(chosen),
        peers=tuple(target(other) for other in replicating if other != chosen),
        shared=target(None) if deployment.endpoint and chosen == preferred else None,
        nodes=tuple(sorted(node["node"] for node in nodes)),
        keeps_data=any(node["data"] != DataRemoval.DELETE for node in nodes),
        breakable=breakable,
    )
