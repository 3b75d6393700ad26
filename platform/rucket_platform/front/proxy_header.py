"""Builds the PROXY protocol header that passes a client's address to a node.

Source: HAProxy's "The PROXY protocol", §2.2 (version 2).
"""

from __future__ import annotations

import struct
from ipaddress import ip_address
from typing import Final

_SIGNATURE: Final = b"\r\n\r\n\x00\r\nQUIT\n"
_VERSION_AND_COMMAND: Final = 0x21
_TCP_BY_VERSION: Final = {4: 0x11, 6: 0x21}


def proxy_header(client: tuple[str, int], load_balancer: tuple[str, int]) -> bytes:
    """Return the header for a connection from `client` to the load balancer at `load_balancer`."""
    source, destination = ip_address(client[0]), ip_address(load_balancer[0])
    addresses = source.packed + destination.packed + struct.pack("!HH", client[1], load_balancer[1])
    kind = struct.pack(
        "!BBH", _VERSION_AND_COMMAND, _TCP_BY_VERSION[source.version], len(addresses)
    )
    return _SIGNATURE + kind + addresses
