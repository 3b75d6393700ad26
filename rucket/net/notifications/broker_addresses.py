"""Blocks cloud metadata addresses for client libraries that open their own sockets."""

from __future__ import annotations

import socket

from rucket.net.clients.metadata_addresses import is_metadata_address


def resolve_broker(host: str, port: int) -> list[str]:
    """Returns the IP addresses of a broker. This call blocks.

    Raises:
        OSError: the name cannot be resolved, or any of its addresses is a metadata service.
    """
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except (UnicodeError, socket.gaierror) as error:
        raise OSError(f"the host name {host} cannot be resolved: {error}") from error
    addresses = list(dict.fromkeys(str(address[0]) for *_, address in found))
    for address in addresses:
        if is_metadata_address(address):
            raise OSError(f"{host} resolves to {address}, which is a cloud metadata service")
    return addresses
