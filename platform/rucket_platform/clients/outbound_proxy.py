"""Applies ``HTTP_PROXY``, ``HTTPS_PROXY`` and ``NO_PROXY`` to the requests of the test kits.

The rule is boto3's, except that loopback addresses never use a proxy and ``NO_PROXY`` may contain
networks. The `rucket` command follows the same rule. Deployments connect to their nodes directly.
This module uses only the standard library, because the health probes import it.
"""

from __future__ import annotations

import base64
import ipaddress
from contextlib import suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import TYPE_CHECKING
from urllib.parse import unquote, urlsplit
from urllib.request import getproxies, proxy_bypass

if TYPE_CHECKING:
    import socket


def proxy_for(url: str) -> str | None:
    """Return the URL of the proxy for a server, or None for a direct connection."""
    parts, variables = urlsplit(url), getproxies()
    proxy, host = variables.get(parts.scheme), parts.hostname or ""
    if not proxy or f".{host}".endswith(".localhost") or proxy_bypass(parts.netloc):
        return None
    for entry in ("127.0.0.0/8", "::1", *variables.get("no", "").replace(",", " ").split()):
        with suppress(ValueError):
            if ipaddress.ip_address(host) in ipaddress.ip_network(entry, strict=False):
                return None
    proxy = proxy if "://" in proxy else f"http://{proxy}"
    return proxy if proxy.startswith(("http://", "https://")) else None


def proxy_headers(proxy: str) -> dict[str, str]:
    """Return the headers that carry the credentials in a proxy's URL."""
    credentials = unquote(urlsplit(proxy).netloc.rpartition("@")[0])
    if not credentials:
        return {}
    return {"Proxy-Authorization": f"Basic {base64.b64encode(credentials.encode()).decode()}"}


def connect_through(proxy: str, url: str, timeout_s: float) -> socket.socket:
    """Open a connection for requests to a server.

    For an ``https`` server, the result is a tunnel that still needs the TLS handshake. For an
    ``http`` server, each request needs an absolute target and the `proxy_headers`.

    Raises:
        OSError: The proxy is unreachable, or it has refused the tunnel.
    """
    via, server = urlsplit(proxy), urlsplit(url)
    kind = HTTPSConnection if via.scheme == "https" else HTTPConnection
    connection = kind(via.hostname or "", via.port or kind.default_port, timeout=timeout_s)
    name = f"{connection.host}:{connection.port}"
    if server.scheme == "https":
        if via.scheme == "https":
            raise OSError(f"TLS to the proxy {name} is not supported. Use its http:// URL")
        connection.set_tunnel(server.hostname or "", server.port or 443, proxy_headers(proxy))
    try:
        connection.connect()
    except (OSError, HTTPException) as error:
        connection.close()
        raise OSError(f"cannot connect through the proxy {name}: {error}") from error
    opened: socket.socket = connection.sock
    return opened
