"""Parses the discovery source in ``cluster.discover``."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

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


def parse_source(text: str) -> DnsSource | Ec2Source:
    """Parses a ``cluster.discover`` value.

    Raises:
        ValueError: the value is invalid. The message shows the accepted forms.
    """
    if match := _EC2.fullmatch(text):
        return Ec2Source(match["tag"], match["value"])
    match = _DNS.fullmatch(text)
    if match is None:
        raise ValueError(
            f"{text!r} is not a discovery source. Use dns:_rucket._tcp.store.example.com, "
            "dns:rucket.default.svc.cluster.local:9002 or ec2:TAG=VALUE"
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
