"""The addresses of cloud metadata services, which expose credentials. Performs no I/O.

Rucket gets everything from its configuration and never queries these services. A configured host
name could still resolve to such an address, so callers use this module to check every resolved
address before they connect.
"""

from __future__ import annotations

import ipaddress
from typing import Final

_ADDRESSES: Final = frozenset(
    map(
        ipaddress.ip_address,
        (
            "169.254.169.254",  # AWS, Azure, Google, OpenStack and most other clouds
            "fd00:ec2::254",
            "fd20:ce::254",
            "169.254.170.2",  # container credentials on AWS
            "169.254.170.23",
            "fd00:ec2::23",
            "100.100.100.200",  # Alibaba
            "168.63.129.16",  # Azure's agent
            "169.254.0.23",  # Tencent
            "192.0.0.192",  # Oracle
        ),
    )
)


def is_metadata_address(host: str) -> bool:
    """Whether `host` is a metadata service address. False if it is not an IP address."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return False
    if isinstance(address, ipaddress.IPv6Address):
        address = address.ipv4_mapped or ipaddress.IPv6Address(int(address))  # drops the scope
    return address in _ADDRESSES


def is_valid_node_address(host: str) -> bool:
    """Whether a resolved address may be used for a cluster node."""
    address = ipaddress.ip_address(host)
    return not (
        is_metadata_address(host)
        or address.is_link_local
        or address.is_multicast
        or address.is_unspecified
    )
