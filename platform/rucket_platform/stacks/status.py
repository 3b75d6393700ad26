"""Reads the live status of a stack's nodes and services, regardless of their recorded status."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rich.markup import escape
from rich.table import Table

from rucket_platform.clients.admin import AdminClient, MemberRecord
from rucket_platform.clients.connection import Connection
from rucket_platform.errors import AdminApiError, ServerUnreachable, SubstrateError
from rucket_platform.hosts.nodes import HostNodes
from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.provider.hosts.host_node import host_plan
from rucket_platform.provider.regions.certificate_authority import needs_renewal
from rucket_platform.provider.regions.certificates import CertificatesKind
from rucket_platform.provider.regions.helm_release import release_plan
from rucket_platform.provider.services.canary import CanaryKind
from rucket_platform.provider.services.canary_pod import CanaryPodKind
from rucket_platform.provider.services.endpoint import (
    EndpointKind,
    LoadBalancers,
    load_balancer_plan,
)
from rucket_platform.provider.services.monitoring import (
    MonitoringKind,
    MonitoringServices,
    monitoring_plan,
)
from rucket_platform.substrates.helm_releases import HelmReleases
from rucket_platform.substrates.substrate import NodeStatus, Substrate
from rucket_platform.terminal_text import one_line

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from rucket_platform.clients.front_control import Routing
    from rucket_platform.substrates.load_balancer_process import LoadBalancerPlan
    from rucket_platform.substrates.monitoring_files import MonitoringView

_NODE_TYPE = "rucket:platform:Node"
_HOST_NODE_TYPE = "rucket:platform:HostNode"
_RELEASE_TYPE = "rucket:platform:HelmRelease"
"""The key with which Pulumi marks a secret or another special value."""
_UNITS = ("B", "KiB", "MiB", "GiB", "TiB")
_COLOURS = {NodeStatus.RUNNING: "green", NodeStatus.NOT_READY: "yellow"}


@dataclass(frozen=True, slots=True)
class NodeView:
    """A row of the status table: a node, or all pods of a region in Kubernetes.

    Attributes:
        used_bytes: The disk usage, or None if it is unknown.
        failure: The error if the Kubernetes cluster is unreachable.
    """

    region: str
    node: str
    status: NodeStatus
    pid: int | None
    version: str
    endpoint: str
    data_dir: str
    used_bytes: int | None
    role: str = ""
    failure: str = ""


@dataclass(frozen=True, slots=True)
class EndpointView:
    """The URL and status of a load balancer.

    Attributes:
        routing: Where it sends its clients. None unless it is running and reports that.
    """

    url: str
    status: NodeStatus
    plan: LoadBalancerPlan
    routing: Routing | None


def check_nodes(
    resources: Iterable[Mapping[str, Any]], substrate: Substrate
) -> tuple[NodeView, ...]:
    """Check every node recorded in the Pulumi state, wherever the node runs."""
    inspectors: dict[str, Callable[[Mapping[str, Any]], NodeView]] = {
        _NODE_TYPE: lambda outputs: _inspect_local(outputs, substrate),
        _HOST_NODE_TYPE: _inspect_host,
        _RELEASE_TYPE: _inspect_release,
    }

    def inspect(resource: Mapping[str, Any]) -> tuple[Mapping[str, Any], NodeView]:
        outputs = resource["outputs"]
        return outputs, inspectors[resource["type"]](outputs)

    found = [entry for entry in resources if entry["type"] in inspectors]
    # Nodes that are created concurrently are recorded in arbitrary order.
    found.sort(key=lambda entry: (entry["outputs"]["region"], entry["outputs"].get("node", "")))
    with ThreadPoolExecutor(max_workers=max(1, len(found))) as pool:
        views = list(pool.map(inspect, found))
    roles: dict[tuple[str, str], str] = {}
    for region in dict.fromkeys(node.region for _, node in views):
        members = [(outputs, node) for outputs, node in views if node.region == region]
        if len(members) > 1:
            roles |= {(region, name): role for name, role in _roles(members).items()}
    return tuple(replace(node, role=roles.get((node.region, node.node), "")) for _, node in views)


def stopped_regions(nodes: Iterable[NodeView]) -> dict[str, str]:
    """Return the names of the nodes of each region in which all nodes are known to have stopped."""
    regions: dict[str, list[NodeView]] = {}
    for node in nodes:
        regions.setdefault(node.region, []).append(node)
    return {
        region: ", ".join(node.node for node in members)
        for region, members in regions.items()
        if all(node.status in (NodeStatus.DEAD, NodeStatus.ABSENT) for node in members)
    }


def check_endpoints(
    resources: Iterable[Mapping[str, Any]], load_balancers: LoadBalancers
) -> tuple[EndpointView, ...]:
    """Check each load balancer instance, whether it runs on this machine or on a host."""
    views = []
    for outputs in (entry["outputs"] for entry in resources if entry["type"] == EndpointKind.token):
        plan, routing = load_balancer_plan(outputs), None
        status = load_balancers.observe(plan)[0]
        if status in (NodeStatus.RUNNING, NodeStatus.NOT_READY):
            try:
                routing = load_balancers.routing(plan)
            except SubstrateError:
                status = NodeStatus.UNREACHABLE
        views.append(EndpointView(str(outputs["endpoint"]), status, plan, routing))
    return tuple(views)


def check_canary(resources: Iterable[Mapping[str, Any]]) -> NodeStatus | None:
    """Check whether the canary is running. Returns None if the stack has none."""
    for resource in resources:
        for kind in (CanaryKind(), CanaryPodKind()):
            if resource["type"] == kind.token:
                state = plaintext(resource["outputs"])
                try:
                    found = kind.read(resource["id"], state, state)
                except SubstrateError:
                    return NodeStatus.UNREACHABLE
                return NodeStatus(found.state["status"]) if found else NodeStatus.ABSENT
    return None


def check_monitoring(
    resources: Iterable[Mapping[str, Any]], monitoring: MonitoringServices
) -> MonitoringView | None:
    """Check the monitoring services. Returns None if the stack has none."""
    for resource in resources:
        if resource["type"] == MonitoringKind.token:
            return monitoring.observe(monitoring_plan(resource["outputs"]))
    return None


def certificates_due(resources: Iterable[Mapping[str, Any]]) -> bool:
    """Return whether any certificate that the stack issued is due for renewal."""
    return any(
        needs_renewal(entry["certificate"])
        for resource in resources
        if resource["type"] == CertificatesKind.token and resource["outputs"].get("authority_key")
        for entry in plaintext(resource["outputs"]["issued"]).values()
    )


def status_table(nodes: Iterable[NodeView]) -> Table:
    """Build the node status table."""
    table = Table(box=None, pad_edge=False)
    columns = ("region", "node", "status", "pid", "role", "version", "endpoint", "disk", "data")
    for column in columns:
        table.add_column(column, no_wrap=column != "data", overflow="fold")
    for node in nodes:
        colour = _COLOURS.get(node.status, "red")
        table.add_row(
            node.region,
            node.node,
            f"[{colour}]{node.status.value}[/]",
            str(node.pid or "-"),
            node.role,
            node.version,
            node.endpoint,
            "-" if node.used_bytes is None else format_size(node.used_bytes),
            escape(one_line(node.failure or node.data_dir)),
        )
    return table


def _inspect_local(outputs: Mapping[str, Any], substrate: Substrate) -> NodeView:
    status, pid = substrate.status(Path(outputs["directory"]), outputs["endpoint"])
    data_dir = Path(outputs["data_dir"])
    return NodeView(
        region=str(outputs["region"]),
        node=str(outputs["node"]),
        status=status,
        pid=pid,
        version=str(outputs.get("version") or "-"),
        endpoint=str(outputs["endpoint"]),
        data_dir=_shortened(data_dir),
        used_bytes=_disk_use_bytes(data_dir),
    )


def _inspect_host(outputs: Mapping[str, Any]) -> NodeView:
    plan = host_plan(outputs)
    found = HostNodes().observe(plan, with_size=True)
    return NodeView(
        region=plan.node.region,
        node=plan.node.name,
        status=found.observation.status,
        pid=found.observation.pid,
        version=found.release or "-",
        endpoint=str(outputs["endpoint"]),
        data_dir=f"{plan.host.name}:{plan.node.settings.data_dir}",
        used_bytes=found.used_bytes,
    )


def _inspect_release(outputs: Mapping[str, Any]) -> NodeView:
    plan = release_plan(plaintext(outputs))
    try:
        found = HelmReleases().observe(plan)
        status, failure = found.status, found.problem
    except SubstrateError as error:
        status, failure = NodeStatus.UNREACHABLE, str(error)
    return NodeView(
        region=plan.name,
        node=f"{plan.values['replicaCount']} pods",
        status=status,
        pid=None,
        version=str(plan.values["image"]["tag"]),
        endpoint=str(outputs["endpoint"]),
        data_dir=f"namespace {plan.namespace}",
        used_bytes=None,
        failure=failure,
    )


def _roles(members: Iterable[tuple[Mapping[str, Any], NodeView]]) -> dict[str, str]:
    """Return each node's Raft role as reported by the first node that responds, if any does."""
    running = [(outputs, node) for outputs, node in members if node.pid is not None]
    for outputs, node in sorted(
        running, key=lambda entry: entry[1].status is not NodeStatus.RUNNING
    ):
        connection = Connection(
            node.endpoint,
            str(outputs["s3_region"]),
            str(outputs["access_key_id"]),
            plaintext(outputs["secret_access_key"]),
            authority=outputs.get("authority"),
        )
        try:
            return {member.name: _role(member) for member in AdminClient(connection).members()}
        except AdminApiError, ServerUnreachable:
            continue
    return {}


def _role(member: MemberRecord) -> str:
    # The lag of an unreachable node is unknown.
    if member.role != "follower" or not member.behind_entries:
        return member.role
    return f"{member.role}, {member.behind_entries} behind"


def _disk_use_bytes(directory: Path) -> int:
    total = 0
    for path in directory.rglob("*"):
        try:
            # Count allocated blocks, to measure preallocated segments and sparse files correctly.
            total += path.lstat().st_blocks * 512
        except FileNotFoundError, PermissionError:
            continue
    return total


def _shortened(path: Path) -> str:
    cwd = Path.cwd()
    return str(path.relative_to(cwd)) if path.is_relative_to(cwd) else str(path)


def format_size(size_bytes: float) -> str:
    """Format a size with a binary unit."""
    for unit in _UNITS:
        if size_bytes < 1024:
            return f"{size_bytes:.0f} {unit}" if unit == "B" else f"{size_bytes:.1f} {unit}"
        size_bytes /= 1024
    return f"{size_bytes:.1f} PiB"
