"""Parses client IP addresses and matches them against lists of networks."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable

Address = IPv4Address | IPv6Address
Network = IPv4Network | IPv6Network

_LOOPBACK: Final = (IPv4Network("127.0.0.0/8"), IPv6Network("::1"))
_PROXY_HEADERS: Final = ("forwarded", "via", "x-forwarded-", "x-real-ip")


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


def is_loopback_name(host: str) -> bool:
    """Whether a lowercase host name or an IP address always means the local machine."""
    return f".{host}".endswith(".localhost") or is_within(host, _LOOPBACK)


def is_direct_from_loopback(remote: str, header_names: Iterable[str]) -> bool:
    """Whether a request comes from a loopback address and shows no trace of a proxy.

    Args:
        remote: the client's host and port, or an empty string if they are unknown.
        header_names: the names of the request's headers, in lowercase.
    """
    return is_within(remote.rpartition(":")[0], _LOOPBACK) and not has_proxy_header(header_names)


def has_proxy_header(header_names: Iterable[str]) -> bool:
    """Whether any proxy, trusted or not, has added a header. The names must be in lowercase."""
    return any(name.startswith(_PROXY_HEADERS) for name in header_names)
