"""Describes the deployment to verify, as its stack declares it."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.admin import AdminClient
from rucket_platform.errors import StackError, ToolError
from rucket_platform.invocation import command
from rucket_platform.verify.results import CheckEnded, Status
lazy from rucket_platform.provider.engine.stack_state import plaintext
lazy from rucket_platform.provider.hosts.host_node import HostNodeKind
lazy from rucket_platform.provider.regions.helm_release import HelmReleaseKind
lazy from rucket_platform.provider.regions.node import NodeKind
lazy from rucket_platform.provider.regions.replication import ReplicationKind
lazy from rucket_platform.provider.services.endpoint import EndpointKind
lazy from rucket_platform.stacks.automation import Engine
lazy from rucket_platform.stacks.declared_buckets import DeclaredBucket, declared_buckets
lazy from rucket_platform.stacks.outputs import read_outputs
lazy from rucket_platform.stacks.workspace import open_workspace
lazy from rucket_platform.targets.stack import target_of
lazy from rucket_platform.tools.install import installed_tools

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rucket_platform.clients.connection import Connection
    from rucket_platform.stacks.outputs import DeploymentOutputs
    from rucket_platform.substrates.pods import Pods
    from rucket_platform.targets.target import Target
    from rucket_platform.tools.progress import Progress


@dataclass(eq=False, slots=True)
class Region:
    """A region of a stack, or the store behind an endpoint, whose name is empty.

    Attributes:
        nodes: The URL of each declared node, by name. Pods have no URL.
        responding: The URLs that have served a signed request during this run.
    """

    name: str
    target: Target
    nodes: Mapping[str, str] = field(default_factory=dict)
    pods: Pods | None = None
    responding: list[str] = field(default_factory=list)

    def connection(self) -> Connection:
        """Return a connection to a responding node, or end the check if there is none."""
        if not self.responding:
            place = f"region {self.name}" if self.name else "the endpoint"
            raise CheckEnded(f"There is no access to {place}.", Status.UNCHECKED)
        return self.target.connection(endpoint=self.responding[0])

    def admin(self) -> AdminClient:
        """Return an admin client for a responding node."""
        return AdminClient(self.connection())


@dataclass(frozen=True, slots=True)
class Subject:
    """A stack or an endpoint.

    Attributes:
        resources: The resources in the stack's state, which contain secrets.
        further_sites: The other sites of the store behind an endpoint.
    """

    name: str
    regions: tuple[Region, ...]
    replicates: bool = False
    load_balancers: tuple[Connection, ...] = ()
    buckets: tuple[DeclaredBucket, ...] = ()
    resources: Sequence[Mapping[str, Any]] = field(default=(), repr=False, compare=False)
    further_sites: tuple[Region, ...] = ()

    @property
    def sites(self) -> tuple[Region, ...]:
        """The regions or sites that replicate all buckets to each other, if there are any."""
        return (*self.regions, *self.further_sites) if self.replicates or self.further_sites else ()

    @property
    def is_stack(self) -> bool:
        """Whether the nodes are known."""
        return bool(self.regions[0].name)


def read_stack(
    stack: str | None, progress: Progress, choose_authority: Callable[[str | None], str | None]
) -> Subject:
    """Read a stack's state without contacting its nodes.

    Args:
        choose_authority: Returns the CA to trust, given the stack's CA.

    Raises:
        StackError: The stack is not deployed.
        ToolError: Pulumi is not installed.
    """
    workspace, tools = open_workspace(stack), installed_tools(progress)
    if tools is None:
        raise ToolError(
            f"reading a stack needs Pulumi. Install it with `{command('tools')}`, or pass "
            "--endpoint URL."
        )
    engine = Engine(workspace, tools, progress)
    outputs = read_outputs(engine.outputs())
    if any(url.startswith("https:") for region in outputs.regions for url in region.endpoints):
        trusted = (
            replace(one, authority=choose_authority(one.authority)) for one in outputs.regions
        )
        outputs = replace(outputs, regions=tuple(trusted))
    return stack_subject(workspace.stack, outputs, engine.resources())


def stack_subject(
    name: str, outputs: DeploymentOutputs, resources: Sequence[Mapping[str, Any]]
) -> Subject:
    """Combine a stack's outputs with its resources, which a program cannot forget to export."""

    def states(*types: str) -> list[dict[str, Any]]:
        return [
            {key: plaintext(value) for key, value in resource["outputs"].items()}
            for resource in resources
            if resource["type"] in types and not resource.get("delete")
        ]

    servers, releases = states(NodeKind.token, HostNodeKind.token), states(HelmReleaseKind.token)
    regions = []
    for region in outputs.regions:
        # An `up` that failed leaves the outputs and the resources with different nodes.
        names = {} if region.pods else {url: url for url in region.endpoints}
        names |= {one["endpoint"]: one["node"] for one in servers if one["region"] == region.name}
        nodes = {node: url for url, node in names.items()}
        for release in (one for one in releases if one["region"] == region.name):
            count = int(release["values"]["replicaCount"])
            nodes = {f"{region.name}-{number}": "" for number in range(count)}
        target = target_of(name, outputs, region.name)
        regions.append(Region(region.name, target, nodes, region.pods))
    if omitted := {one["region"] for one in servers + releases} - {one.name for one in regions}:
        raise StackError(
            f"the outputs of stack {name} omit region {min(omitted)}. Run "
            f"`{command('up', name)}` until it succeeds."
        )
    front = next((one for one in regions if one.name == outputs.preferred_region), regions[0])
    urls = filter(
        None, [outputs.endpoint, *(one["endpoint"] for one in states(EndpointKind.token))]
    )
    balancers = {url: front.target.connection(endpoint=url) for url in urls}
    if outputs.endpoint and outputs.endpoint_has_public_certificate:
        balancers[outputs.endpoint] = replace(balancers[outputs.endpoint], authority=None)
    replicates = (
        outputs.replicates
        or bool(states(ReplicationKind.token))
        or any("regions" in plaintext(one.get("sections", {}).get("geo", {})) for one in servers)
    )
    return Subject(
        name,
        tuple(regions),
        replicates,
        tuple(balancers.values()),
        declared_buckets(resources),
        resources,
    )
