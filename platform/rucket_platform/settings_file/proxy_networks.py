"""Derives `server.proxy_networks` for nodes behind the stack's load balancer.

The load balancer relays TCP, so all clients appear to have its address. For `up` to work in a
region that sets `server.admin_networks`, that setting would have to include the load balancer's
address, and would then admit every client. To avoid this, the load balancer sends PROXY protocol
headers with the real client addresses, and the nodes trust those headers.
"""

from __future__ import annotations

import socket
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import TopologyError

if TYPE_CHECKING:
    from rucket_platform.topology import Region, Topology

SERVER = "server"
PROXY_NETWORKS = "proxy_networks"

_LOOPBACK_BY_VERSION = {4: "127.0.0.1", 6: "::1"}


def receives_client_addresses(region: Region, topology: Topology) -> bool:
    """Return whether the load balancer sends PROXY protocol headers to the region.

    This is needed if the region sets `admin_networks` or `proxy_networks`. In the latter case, the
    nodes trust the load balancer, so if it did not send its own header, a client could forge one.
    """
    server = region.settings.get(SERVER, {})
    is_requested = bool(server.get("admin_networks") or server.get(PROXY_NETWORKS))
    return topology.endpoint_port is not None and is_requested


def proxy_settings(region: Region, topology: Topology) -> dict[str, Any]:
    """Return the region's declared proxy networks plus the addresses of all load balancers.

    Raises:
        TopologyError: The name of a load balancer's host does not resolve.
    """
    declared = region.settings.get(SERVER, {}).get(PROXY_NETWORKS, [])
    if not isinstance(declared, list):
        return {}  # The server will report the invalid value.
    return {PROXY_NETWORKS: list(dict.fromkeys((*declared, *_load_balancer_addresses(topology))))}


def _load_balancer_addresses(topology: Topology) -> list[str]:
    if not topology.hosts:
        return [_source("127.0.0.1" if topology.bind == "localhost" else topology.bind)]
    hosts = [topology.host_named(name) for name in topology.endpoint_hosts]
    # Depending on routing, a host may connect from either of its two addresses.
    names = {name for host in hosts for name in (host.address, host.internal_address)}
    return sorted({_source(address) for name in names for address in _addresses(name)})


def _source(local_address: str) -> str:
    """Return the source address that a machine uses when it connects to its own address."""
    address = ip_address(local_address)
    if address.is_loopback or address.is_unspecified:
        return _LOOPBACK_BY_VERSION[address.version]
    return str(address)


def _addresses(name: str) -> list[str]:
    try:
        return [str(ip_address(name))]
    except ValueError:
        return _resolved(name)


def _resolved(name: str) -> list[str]:
    try:
        found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except OSError as error:
        raise TopologyError(
            "endpoint.hosts",
            f"cannot resolve {name} ({error}). The nodes need this host's IP address to accept "
            "it as a trusted proxy. Fix DNS, or declare the host by its IP address.",
        ) from error
    return [str(socket_address[0]) for *_, socket_address in found]
