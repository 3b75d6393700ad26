"""A `MemberFinder` that resolves a fixed list of host names with the system resolver.

Unlike SRV discovery, this also reads ``/etc/hosts`` and applies the search domains, which Docker
and Kubernetes need for short names.
"""

from __future__ import annotations

import ipaddress
import socket
from typing import TYPE_CHECKING, override

from rucket.net.clients.metadata_addresses import is_valid_node_address
from rucket.ports.member_finder import FoundMembers, MemberFinder

if TYPE_CHECKING:
    from collections.abc import Mapping


class HostMemberFinder(MemberFinder):
    """Finds the nodes in `hosts`, which maps each node's name to its host and port."""

    def __init__(self, hosts: Mapping[str, tuple[str, int]]) -> None:
        self._hosts = hosts

    @override
    def find(self) -> FoundMembers:
        addresses: dict[str, str] = {}
        problems: list[str] = []
        for host in sorted({host for host, _ in self._hosts.values()}):
            found = resolve(host)
            if not found:
                problems.append(f"the lookup found no address for {host}")
            elif not is_valid_node_address(found[0]):
                problems.append(f"{host} resolves to {found[0]}, which is not a valid node address")
            else:
                addresses[host] = found[0]
        # Debian maps a machine's own name to 127.0.1.1, at which other machines cannot reach it.
        remote = next((each for each in addresses.values() if not _is_loopback(each)), None)
        for host, address in addresses.items():
            if remote is not None and host != address and _is_loopback(address):
                addresses[host] = _source_address(remote) or address
        members = {
            name: (addresses[host], port)
            for name, (host, port) in self._hosts.items()
            if host in addresses
        }
        return FoundMembers(members, tuple(problems))


def resolve(host: str) -> list[str]:
    """Returns the sorted addresses of a host, with IPv4 first. Empty if the lookup fails."""
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return []
    return sorted({str(each[4][0]) for each in found}, key=lambda each: (":" in each, each))


def is_local_address(address: str) -> bool:
    """Whether an IP address belongs to this machine. Sends no packets."""
    try:
        with _datagram_socket(address) as probe:
            probe.bind((address, 0))
            # With ip_nonlocal_bind, any address can be bound, but only a local one has a route.
            probe.connect((address, 1))
    except OSError:
        return False
    # IPv6 does not check the source, but chooses a local destination as its own source.
    source = _source_address(address) if ":" in address else address
    return source is not None and ipaddress.ip_address(source) == ipaddress.ip_address(address)


def _source_address(destination: str) -> str | None:
    """Returns the address from which this machine reaches `destination`. Sends no packets."""
    try:
        with _datagram_socket(destination) as probe:
            probe.connect((destination, 1))
            return str(probe.getsockname()[0])
    except OSError:
        return None


def _datagram_socket(address: str) -> socket.socket:
    return socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)


def _is_loopback(address: str) -> bool:
    return ipaddress.ip_address(address).is_loopback
