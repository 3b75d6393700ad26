"""Checks that no port is used twice on one machine."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.topology.value_checks import (
    check_port,
)

if TYPE_CHECKING:
    from rucket_platform.topology.model import (
        Monitoring,
        Node,
        Topology,
    )


def check_ports(topology: Topology) -> None:
    """Reject a topology in which two listeners on the same machine use the same port."""
    nodes = [
        (f"regions[{region_position}].nodes[{position}]", node, region.is_cluster)
        for region_position, region in enumerate(topology.regions)
        for position, node in enumerate(region.nodes)
    ]
    if not topology.hosts:
        _check_machine_ports(topology, nodes)
    for entry in nodes if topology.hosts else ():
        _check_machine_ports(topology, [entry])


def _check_machine_ports(topology: Topology, nodes: list[tuple[str, Node, bool]]) -> None:
    used: dict[int, str] = {}
    for path, node, _ in nodes:
        ports = {"port": node.port, "metrics_port": node.metrics_port}
        if node.console_port is not None:
            ports["console_port"] = node.console_port
        for key, port in ports.items():
            if port in used:
                raise TopologyError(f"{path}.{key}", f"port {port} is already used by {used[port]}")
            used[port] = f"{path}.{key}"
    has_endpoint = not topology.hosts or any(
        node.host in topology.endpoint_hosts for _, node, _ in nodes
    )
    if topology.endpoint_port is not None and has_endpoint:
        if topology.endpoint_port in used:
            port = topology.endpoint_port
            raise TopologyError("endpoint.port", f"port {port} is already used by {used[port]}")
        used[topology.endpoint_port] = "endpoint.port"
    node_hosts = {node.host for _, node, _ in nodes}
    if topology.monitoring is not None and topology.monitoring.host in node_hosts:
        _reserve_monitoring_ports(topology.monitoring, used)
    # Derived ports come last, so that a conflict names the field that can be added to resolve it.
    for path, node, is_cluster in nodes:
        for port in node.cluster_ports if is_cluster else ():
            if port in used:
                raise TopologyError(
                    f"{path}.cluster_port",
                    f"the cluster uses ports {node.cluster_ports[0]} and {node.cluster_ports[1]}, "
                    f"but port {port} is already used by {used[port]}. Choose another "
                    "cluster_port.",
                )
            used[port] = f"{path}.cluster_port"
    for path, node, _ in nodes:
        _check_geo_port(node, path, used, replicate=topology.replicate)


def _reserve_monitoring_ports(monitoring: Monitoring, used: dict[int, str]) -> None:
    ports = {"port": monitoring.port, "grafana_port": monitoring.grafana_port}
    if monitoring.canary:
        ports["canary_port"] = monitoring.canary_port
    for key, port in ports.items():
        if port in used:
            raise TopologyError(f"monitoring.{key}", f"port {port} is already used by {used[port]}")
        used[port] = f"monitoring.{key}"


def _check_geo_port(node: Node, path: str, used: dict[int, str], *, replicate: bool) -> None:
    if not replicate:
        if node.geo_port is not None:
            raise TopologyError(
                f"{path}.geo_port",
                "this field applies only to replicating regions. Set `replicate: true`.",
            )
        return
    port = node.replication_port
    check_port(port, f"{path}.geo_port")
    if port in used:
        raise TopologyError(
            f"{path}.geo_port",
            f"replication uses port {port}, which is already used by {used[port]}. Choose "
            "another geo_port.",
        )
    used[port] = f"{path}.geo_port"
