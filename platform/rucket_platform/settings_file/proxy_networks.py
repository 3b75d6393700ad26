"""`server.proxy_networks` of nodes behind the stack's endpoint: where its fronts connect from.

A front relays TCP, so that all its clients would have its address, which `server.admin_networks`
lists for the sake of `up`. Where that matters, fronts name each client, and nodes believe them.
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


def is_told_clients(region: Region, topology: Topology) -> bool:
    """Whether fronts name their clients to the region; all others run as if there were no way to.

    One with proxy networks of its own is, too: if they have a front that sends no header, its
    clients can send theirs.
    """
    server = region.settings.get(SERVER, {})
    is_asked_for = bool(server.get("admin_networks") or server.get(PROXY_NETWORKS))
    return topology.endpoint_port is not None and is_asked_for


def proxy_settings(region: Region, topology: Topology) -> dict[str, Any]:
    """The proxy networks that the region declares, and the addresses of all fronts.

    Raises:
        TopologyError: A host with a front is known by a name that has no address.
    """
    declared = region.settings.get(SERVER, {}).get(PROXY_NETWORKS, [])
    if not isinstance(declared, list):
        return {}  # the server says what is wrong with it
    return {PROXY_NETWORKS: list(dict.fromkeys((*declared, *_fronts(topology))))}


def _fronts(topology: Topology) -> list[str]:
    if not topology.hosts:
        return [_source("127.0.0.1" if topology.bind == "localhost" else topology.bind)]
    hosts = [topology.host_named(name) for name in topology.endpoint_hosts]
    # Routes decide which of its two addresses a host connects from.
    known_as = {name for host in hosts for name in (host.address, host.address_of_region)}
    return sorted({_source(address) for name in known_as for address in _addresses(name)})


def _source(own: str) -> str:
    """Where a machine connects from, to this address of its own."""
    address = ip_address(own)
    if address.is_loopback or address.is_unspecified:
        return _LOOPBACK_BY_VERSION[address.version]
    return str(address)


def _addresses(name: str) -> list[str]:
    try:
        return [str(ip_address(name))]
    except ValueError:
        return _looked_up(name)


def _looked_up(name: str) -> list[str]:
    try:
        found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except OSError as error:
        raise TopologyError(
            "endpoint.hosts",
            f"no address of {name} is found ({error}), and nodes know the endpoint by that; "
            f"mend DNS, or declare the host by its IP address",
        ) from error
    return [str(place[0]) for *_, place in found]
