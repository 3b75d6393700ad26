"""Listen addresses in the form ``HOST:PORT``, with IPv6 addresses in brackets.

The host must be an IP address or ``localhost`` (127.0.0.1). Host names are rejected so that a DNS
change cannot alter the address that a server listens on. Only the address of another region may
have a DNS name (`parse_peer_address`).
"""

from __future__ import annotations

import ipaddress
import re
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple

PORT_MAX = 65535

_HOST_AND_PORT = re.compile(r"(?:\[(?P<bracketed>[^\]]*)\]|(?P<plain>[^:\[\]]*)):(?P<port>[0-9]+)")

_DNS_NAME = re.compile(
    r"(?=.{1,253}\Z)((?!-)[a-z0-9_-]{1,63}(?<!-)\.)*[a-z][a-z0-9-]{0,62}(?<!-)\.?"
)
"""The last label begins with a letter, so that a mistyped IP address is not taken for a name."""

_ALL_HOSTS = {"0.0.0.0", "::"}  # noqa: S104 -- compared, not bound


@dataclass(frozen=True, slots=True)
class BindAddress:
    """An IP address and a port.

    Attributes:
        host: an IPv4 or IPv6 address, without brackets.
        port: 1 to 65,535.
    """

    host: str
    port: int

    def __str__(self) -> str:
        """Formats the address so that `parse_bind_address` accepts it."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    def overlaps(self, other: BindAddress) -> bool:
        """Whether two addresses conflict.

        They conflict if they use the same port and either their hosts are equal or one host is a
        wildcard.
        """
        hosts = {self.host, other.host}
        return self.port == other.port and (len(hosts) == 1 or bool(hosts & _ALL_HOSTS))

    @property
    def is_loopback(self) -> bool:
        """Whether the address is reachable only from this machine."""
        return ipaddress.ip_address(self.host).is_loopback

    @property
    def endpoint_host(self) -> str:
        """The host that local clients use in a URL."""
        address = ipaddress.ip_address(self.host)
        if address.is_unspecified:
            return "127.0.0.1" if address.version == 4 else "[::1]"  # noqa: PLR2004 -- IPv4
        return f"[{self.host}]" if ":" in self.host else self.host


NOWHERE = BindAddress("127.0.0.1", 1)
"""The address of an absent node whose last address belongs to another node. It refuses at once."""


def describe_address(address: BindAddress) -> str:
    """Formats a node's address for an operator."""
    return "unknown" if address == NOWHERE else str(address)


def parse_host(text: str) -> str:
    """Parses and normalizes an IP address.

    Raises:
        ValueError: `text` is neither an IP address nor ``localhost``.
    """
    if text == "localhost":
        return "127.0.0.1"
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        raise ValueError(
            f"{text!r} is not an IP address. Use an address such as 127.0.0.1, 0.0.0.0 or ::1"
        ) from None


@lru_cache(maxsize=1024)  # Each process parses the address of every node once per second.
def parse_bind_address(text: str) -> BindAddress:
    """Parses ``HOST:PORT`` or ``[IPV6]:PORT``.

    Raises:
        ValueError: `text` has neither form.
    """
    match = _HOST_AND_PORT.fullmatch(text)
    if match is None:
        raise ValueError(
            f"{text!r} is not a valid HOST:PORT address. Use a value such as 127.0.0.1:9000 or "
            "[::1]:9000"
        )
    port = int(match["port"])
    if not 1 <= port <= PORT_MAX:
        raise ValueError(f"port {port} is not between 1 and {PORT_MAX}")
    bracketed = match["bracketed"]
    if bracketed is not None and ":" not in bracketed:
        raise ValueError(
            f"{text!r} is not a valid address: brackets are allowed only around an IPv6 address"
        )
    return BindAddress(parse_host(match["plain"] if bracketed is None else bracketed), port)


class PeerAddress(NamedTuple):
    """The address of a remote server.

    Attributes:
        host: an IP address without brackets, or a DNS name in lower case.
    """

    host: str
    port: int
    is_name: bool

    def __str__(self) -> str:
        """Formats the address so that `parse_peer_address` accepts it."""
        return str(BindAddress(self.host, self.port))


def parse_peer_address(text: str) -> PeerAddress:
    """Like `parse_bind_address`, but also accepts a DNS name, which it does not resolve.

    Raises:
        ValueError: `text` is not a valid address.
    """
    host, _, port = text.rpartition(":")
    name = host.lower()
    has_port = text.isascii() and port.isdecimal() and 1 <= int(port) <= PORT_MAX
    if has_port and host != "localhost" and _DNS_NAME.fullmatch(name):
        return PeerAddress(name, int(port), is_name=True)
    try:
        address = parse_bind_address(text)
    except ValueError:
        raise ValueError(
            f"{text!r} is not a valid HOST:PORT address. Use an IP address or a DNS name, and a "
            f"port from 1 to {PORT_MAX}, such as 10.0.0.1:9004, [fd00::1]:9004 or "
            "eu.example.com:9004"
        ) from None
    return PeerAddress(address.host, address.port, is_name=False)


def parse_member_address(text: str) -> BindAddress:
    """Parses the cluster address of a node. A node uses the given port and the next higher port.

    Raises:
        ValueError: the address is invalid, or the port is 65535.
    """
    address = parse_bind_address(text)
    if address.port == PORT_MAX:
        raise ValueError(
            f"{text!r} is not a valid cluster address: choose a port below 65535, because each "
            "node uses two consecutive ports"
        )
    return address


def ports_collide(first: BindAddress, second: BindAddress) -> bool:
    """Whether the ports of two nodes collide. Each node also uses the next higher port."""
    return first.host == second.host and abs(first.port - second.port) <= 1
