"""Blocks cloud metadata addresses for client libraries that open their own sockets."""

from __future__ import annotations

import socket
from contextlib import suppress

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


def connect_broker(host: str, port: int, timeout_s: float) -> socket.socket:
    """Connects to the first reachable address that `resolve_broker` returns. This call blocks.

    Raises:
        OSError: See `resolve_broker`, or no address is reachable.
    """
    *others, last = resolve_broker(host, port)
    for address in others:
        with suppress(OSError):
            return _connect(address, port, timeout_s)
    return _connect(last, port, timeout_s)


def _connect(address: str, port: int, timeout_s: float) -> socket.socket:
    connection = socket.create_connection((address, port), timeout_s)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection
