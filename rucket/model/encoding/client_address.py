"""Parses client IP addresses and matches them against lists of networks."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

Address = IPv4Address | IPv6Address
Network = IPv4Network | IPv6Network


def client_address(value: str | bytes) -> Address:
    """Parses an IP address from a string, or from 4 or 16 packed bytes.

    A dual-stack socket reports an IPv4 client as ``::ffff:10.0.0.1``. Such an address is converted
    to IPv4, because it would not match any IPv4 network otherwise.

    Raises:
        ValueError: the input is not an IP address.
    """
    address = ip_address(value)
    return getattr(address, "ipv4_mapped", None) or address


def is_within(host: str, networks: Iterable[Network]) -> bool:
    """Whether `host` is in any of the networks. False if `host` is not an IP address."""
    try:
        address = client_address(host)
    except ValueError:
        return False
    return any(address in network for network in networks)
