"""The address of a client, as lists of networks judge it."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

Address = IPv4Address | IPv6Address
Network = IPv4Network | IPv6Network


def client_address(written: str | bytes) -> Address:
    """The address in a text, or in its 4 or 16 bytes.

    A socket of both versions sees an IPv4 client as ``::ffff:10.0.0.1``, which no IPv4 network has.

    Raises:
        ValueError: it is none.
    """
    address = ip_address(written)
    return getattr(address, "ipv4_mapped", None) or address


def is_within(host: str, networks: Iterable[Network]) -> bool:
    """Whether one of the networks has the client; none has one without an address."""
    try:
        address = client_address(host)
    except ValueError:
        return False
    return any(address in network for network in networks)
