"""Parses the discovery source in ``cluster.discover``."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from rucket.model.encoding.bind_address import parse_peer_address

MEMBER_PORT: Final = 9002
"""The default port for traffic between nodes."""

_DNS: Final = re.compile(r"dns:(?P<name>[^:]+)(:(?P<port>[0-9]{1,5}))?")
_EC2: Final = re.compile(r"ec2:(?P<tag>[^=]{1,128})=(?P<value>.{1,256})")
_LABEL: Final = re.compile(r"[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9])?")
_NAME_LENGTH_MAX: Final = 253
_PORT_MAX: Final = 65534


@dataclass(frozen=True, slots=True)
class DnsSource:
    """``dns:NAME``, which takes the ports from SRV records, or ``dns:NAME:PORT``."""

    name: str
    port: int | None


@dataclass(frozen=True, slots=True)
class Ec2Source:
    """``ec2:TAG=VALUE``, which discovers the EC2 instances that have the given tag."""

    tag: str
    value: str


@dataclass(frozen=True, slots=True)
class HostsSource:
    """``hosts:NAME=HOST:PORT,...``, which lists the nodes and resolves their host names."""

    hosts: dict[str, tuple[str, int]]


def parse_source(text: str) -> DnsSource | Ec2Source | HostsSource:
    """Parses a ``cluster.discover`` value.

    Raises:
        ValueError: the value is invalid. The message shows the accepted forms.
    """
    if match := _EC2.fullmatch(text):
        return Ec2Source(match["tag"], match["value"])
    if text.startswith("hosts:"):
        return _parse_hosts(text.removeprefix("hosts:"))
    match = _DNS.fullmatch(text)
    if match is None:
        raise ValueError(
            f"{text!r} is not a discovery source. Use dns:_rucket._tcp.store.example.com, "
            "dns:rucket.default.svc.cluster.local:9002, hosts:NAME=HOST:PORT,... or ec2:TAG=VALUE"
        )
    name = match["name"].removesuffix(".")
    if len(name) > _NAME_LENGTH_MAX or not all(map(_LABEL.fullmatch, name.split("."))):
        raise ValueError(f"{name!r} is not a valid DNS name")
    if name.startswith("_"):
        if match["port"] is not None:
            raise ValueError(
                f"{text!r}: remove the port, because the SRV records of {name} provide the ports"
            )
        return DnsSource(name, None)
    port = int(match["port"] or MEMBER_PORT)
    if not 1 <= port <= _PORT_MAX:
        raise ValueError(
            f"{text!r}: the port must be between 1 and {_PORT_MAX}, because each node uses two "
            "consecutive ports"
        )
    return DnsSource(name, port)


def _parse_hosts(text: str) -> HostsSource:
    hosts: dict[str, tuple[str, int]] = {}
    for entry in text.split(","):
        name, equals, address = entry.strip().partition("=")
        if not equals or not name:
            raise ValueError(
                f"the entry {entry!r} must have the form NAME=HOST:PORT. Use a value such as "
                "node-1=node-1.example.com:9002"
            )
        if name in hosts:
            raise ValueError(f"two entries have the name {name}. Give each node its own name")
        host, port, _ = parse_peer_address(address)
        hosts[name] = host, port
    return HostsSource(hosts)
