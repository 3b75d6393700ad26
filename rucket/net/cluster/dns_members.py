"""A `MemberFinder` that discovers cluster nodes through DNS.

::

    _rucket._tcp.store.example.com    SRV 0 0 9002 node-1.example.com    node-1, port from SRV
    rucket.default.svc.cluster.local  SRV 0 0 …    rucket-0.rucket.def…  rucket-0, configured port
    node-1.example.com                A 10.0.0.1                         or AAAA

A node's name is the first label of its host name. For a headless service, Kubernetes returns an SRV
record for each port of each pod. Pods without stable names, as in a Deployment, have their address
as the label. Such pods are rejected, because a replacement pod would get a different name. Sources:
RFC 2782 and Kubernetes DNS-Based Service Discovery 2.4.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, override

import dns.exception
import dns.resolver

from rucket.net.clients.metadata_addresses import is_metadata_address, is_valid_node_address
from rucket.ports.member_finder import FoundMembers, MemberFinder

if TYPE_CHECKING:
    from collections.abc import Iterator

RESPONSE_TIMEOUT_S: Final = 5.0
"""The total timeout of a query, across all servers and retries."""

HOSTS_MAX: Final = 100

_ATTEMPT_TIMEOUT_S: Final = 2.0


class _LookupFailedError(Exception):
    """A DNS query failed or returned an unusable result. The message names the query."""


class DnsMemberFinder(MemberFinder):
    """Finds nodes through SRV records.

    Args:
        name: the fully qualified name of the SRV records, without a trailing dot.
        port: the port that every node listens on, or None to use the ports in the records.
        server: the address and port of the DNS server, or None to use ``/etc/resolv.conf``.
    """

    def __init__(self, name: str, port: int | None, server: tuple[str, int] | None) -> None:
        self._name = name
        self._port = port
        self._server = server

    @override
    def find(self) -> FoundMembers:
        members: dict[str, tuple[str, int]] = {}
        problems: list[str] = []
        seen: set[str] = set()
        try:
            resolver = self._resolver()
            hosts = self._hosts(resolver)
            if not hosts:
                problems.append(f"the DNS lookup found no SRV records for {self._name}")
            for host, ports in hosts.items():
                name = host.partition(".")[0]
                address = _address_of(resolver, host)
                if not address:
                    problems.append(f"the DNS lookup found no address for {host}")
                elif not is_valid_node_address(address):
                    problems.append(
                        f"{host} resolves to {address}, which is not a valid node address"
                    )
                elif name == address.replace(".", "-").replace(":", "-"):
                    problems.append(
                        f"the pod {host} has no stable host name: run it in a StatefulSet, and "
                        "set serviceName to the service that is used for discovery"
                    )
                elif len(ports) > 1 or name in seen:
                    problems.append(
                        f"the DNS lookup found more than one host or port for node {name}"
                    )
                    members.pop(name, None)
                else:
                    members[name] = (address, ports[0])
                seen.add(name)
        except _LookupFailedError as error:
            problems.append(str(error))
        return FoundMembers(members, tuple(problems))

    def _resolver(self) -> dns.resolver.Resolver:
        try:
            resolver = dns.resolver.Resolver(configure=self._server is None)
        except dns.exception.DNSException as error:
            raise _LookupFailedError(f"/etc/resolv.conf lists no DNS server: {error}") from error
        if self._server is not None:
            host, resolver.port = self._server
            resolver.nameservers = [host]
        else:
            servers = [each for each in resolver.nameservers if not is_metadata_address(str(each))]
            if not servers:
                raise _LookupFailedError(
                    "the only DNS server in /etc/resolv.conf is a cloud metadata service, which "
                    "Rucket never contacts: set cluster.dns_server"
                )
            resolver.nameservers = servers
        resolver.timeout, resolver.lifetime = _ATTEMPT_TIMEOUT_S, RESPONSE_TIMEOUT_S
        return resolver

    def _hosts(self, resolver: dns.resolver.Resolver) -> dict[str, list[int]]:
        """Returns the ports of each host in the SRV records, with hosts and ports sorted."""
        hosts: dict[str, set[int]] = {}
        for record in _query(resolver, self._name, "SRV"):
            host = record.target.to_text(omit_final_dot=True).lower()
            if host != ".":  # "." means that the service does not exist
                hosts.setdefault(host, set()).add(self._port or record.port)
        if len(hosts) > HOSTS_MAX:
            raise _LookupFailedError(
                f"DNS returned {len(hosts)} hosts for {self._name}, but the limit is "
                f"{HOSTS_MAX}: check cluster.discover"
            )
        return {host: sorted(ports) for host, ports in sorted(hosts.items())}


def _address_of(resolver: dns.resolver.Resolver, host: str) -> str:
    """Resolves a host name deterministically, so that every caller gets the same address.

    Returns an empty string if the host has no address.
    """
    for kind in ("A", "AAAA"):
        if addresses := sorted(record.address for record in _query(resolver, host, kind)):
            return str(addresses[0])
    return ""


def _query(resolver: dns.resolver.Resolver, name: str, kind: str) -> Iterator[Any]:
    """Yields the matching records. Yields nothing if the name or the record type does not exist.

    Raises:
        _LookupFailedError: the query failed.
    """
    try:
        yield from resolver.resolve(f"{name}.", kind, raise_on_no_answer=False).rrset or ()
    except dns.resolver.NXDOMAIN:
        return
    except (dns.exception.DNSException, OSError) as error:
        raise _LookupFailedError(f"DNS can't resolve {name}: {error}") from error
