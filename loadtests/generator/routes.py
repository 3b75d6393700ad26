"""Finds the addresses of the endpoints, so that a load reaches every gateway behind a name."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

import gevent
from gevent import socket

from rucket_platform.clients.outbound_proxy import proxy_for

if TYPE_CHECKING:
    from collections.abc import Mapping

_CONNECT_TIMEOUT_S = 5.0


class Route(NamedTuple):
    """An endpoint, and one of its addresses if it has several."""

    endpoint: str
    address: str = ""

    def __str__(self) -> str:
        return f"{self.endpoint} ({self.address})" if self.address else self.endpoint


def addresses_of(host: str, port: int) -> list[str]:
    """Return the addresses of a name, or nothing if the name cannot be resolved."""
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except OSError:
        return []
    return list(dict.fromkeys(str(entry[4][0]) for entry in found))


def find_routes(bucket_urls: Mapping[str, str]) -> tuple[list[Route], list[str]]:
    """Return the usable routes, and a description of each address that accepts no connection.

    Args:
        bucket_urls: The URL of the run's bucket at each endpoint.
    """
    routes, problems = [], []
    for endpoint, bucket_url in bucket_urls.items():
        url = urlsplit(bucket_url)
        port = url.port or (443 if url.scheme == "https" else 80)
        # A proxy resolves the name itself.
        addresses = [] if proxy_for(endpoint) else addresses_of(url.hostname or "", port)
        errors = _connection_errors(addresses, port) if len(addresses) > 1 else {}
        usable = [address for address, error in errors.items() if not error]
        # A client or a server without IPv6 is common, and does not indicate a failed gateway.
        families = {":" in address for address in usable}
        failed = [one for one, error in errors.items() if error and (":" in one) in families]
        problems += [f"{Route(endpoint, address)}: {errors[address]}" for address in failed]
        has_several = len(usable) + len(failed) > 1
        routes += [Route(endpoint, one) for one in usable] if has_several else [Route(endpoint)]
    return routes, problems


def _connection_errors(addresses: list[str], port: int) -> dict[str, str]:
    def error_of(address: str) -> str:
        try:
            socket.create_connection((address, port), _CONNECT_TIMEOUT_S).close()
        except OSError as error:
            return error.strerror or str(error)
        return ""

    attempts = {address: gevent.spawn(error_of, address) for address in addresses}
    return {address: attempt.get() for address, attempt in attempts.items()}
