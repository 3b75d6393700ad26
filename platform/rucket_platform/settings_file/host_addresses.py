"""Builds the addresses in `[cluster]`, `[geo]` and `[metrics]` for nodes that run on hosts.

The nodes of a region connect through their hosts' private addresses. Clients use the public
addresses, and so do other regions unless a host has a replication address.
"""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING, Any

from rucket_platform.settings_file.server_config import join_address

if TYPE_CHECKING:
    from rucket_platform.topology import Host, Node, Region, Topology

DATA_DIRECTORY = "/var/lib/rucket"
KUBERNETES_GEO_PORT = 9004


def host_cluster_settings(region: Region, node: Node, topology: Topology) -> dict[str, Any]:
    """Return the `[cluster]` settings of `node`: its peers, bind address and failure domains."""
    host = topology.host_of(node)
    settings: dict[str, Any] = {
        "peers": [
            f"{peer.name}="
            f"{join_address(topology.host_of(peer).internal_address, peer.cluster_ports[0])}"
            for peer in region.nodes
        ]
    }
    if not _is_ip(host.internal_address):
        settings["bind"] = join_address(wildcard_address(host), node.cluster_ports[0])
    if host.location is not None:
        settings["location"] = host.location
    return settings


def host_geo_settings(node: Node, topology: Topology) -> dict[str, Any]:
    """Return the `[geo]` settings for `node`: its bind address and every region's addresses."""
    wildcard = _wildcard_for(topology.host_of(node).geo_address)
    return {
        "regions": replication_addresses(topology),
        "bind": join_address(wildcard, node.replication_port),
    }


def replication_addresses(topology: Topology) -> list[str]:
    """Return the replication addresses of all regions.

    A region on hosts has an address per node, and a region in Kubernetes has a single address.
    """
    addresses = []
    for region in topology.regions:
        if region.kubernetes is None:
            targets = [
                (topology.host_of(peer).geo_address, peer.replication_port) for peer in region.nodes
            ]
        else:
            targets = [(str(region.kubernetes.region_address), KUBERNETES_GEO_PORT)]
        addresses += [f"{region.s3_region}={join_address(*address)}" for address in targets]
    return addresses


def host_metrics_settings(host: Host) -> dict[str, Any]:
    """Return `[metrics]` settings that keep the unauthenticated metrics away from clients."""
    return {"bind": private_ip_address(host) or "127.0.0.1"}


def private_ip_address(host: Host) -> str | None:
    """Return the host's private address if it is declared, and if a server can bind to it."""
    return host.private_address if _is_ip(host.private_address or "") else None


def ports_of(node: Node, topology: Topology) -> list[int]:
    """Return all ports that `node` listens on."""
    region = next(region for region in topology.regions if node in region.nodes)
    ports = [node.port, node.metrics_port]
    ports += () if node.console_port is None else (node.console_port,)
    ports += node.cluster_ports if region.is_cluster else ()
    return [*ports, node.replication_port] if topology.replicate else ports


def peer_addresses_of(node: Node, topology: Topology) -> list[tuple[str, int]]:
    """Return the address and port of every peer that `node` connects to."""
    targets: list[tuple[str, int]] = []
    for region in topology.regions:
        for other in region.nodes:
            host = topology.host_of(other)
            if node in region.nodes and other != node:
                targets += [(host.internal_address, port) for port in other.cluster_ports]
            elif node not in region.nodes and topology.replicate:
                targets.append((host.geo_address, other.replication_port))
    return targets


def wildcard_address(host: Host) -> str:
    """Return the IPv4 or IPv6 wildcard address, whichever matches the host's public address."""
    return _wildcard_for(host.address)


def _wildcard_for(address: str) -> str:
    return "::" if ":" in address else "0.0.0.0"


def _is_ip(address: str) -> bool:
    try:
        ipaddress.ip_address(address)
    except ValueError:
        return False
    return True
