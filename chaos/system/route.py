"""Puts the fault proxy between the clients and a server, without changing the server's name.

Certificates and virtual hosts depend on that name. Clients therefore use the fault proxy as their
HTTP proxy if the server has TLS or is behind a company's proxy. Otherwise, they send its
Host header.
"""

from __future__ import annotations

import threading
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from chaos.errors import ChaosError
from rucket_platform.faults.relay import relay
from rucket_platform.faults.toxiproxy import proxy_to

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from rucket_platform.clients.connection import Connection
    from rucket_platform.faults.toxiproxy import Proxy

_LOOPBACK = "127.0.0.1"


@dataclass(frozen=True, slots=True)
class Route:
    """How clients reach a server.

    Attributes:
        proxy: The URL of the HTTP proxy. If it is None, the proxy variables apply.
        host: The Host header, if it differs from the address to which clients connect.
    """

    proxy: str | None = field(default=None, repr=False)
    host: str = ""

    def set_host(self, params: dict[str, Any], **_: object) -> None:
        """Set the header before the request is signed. This is a boto3 hook."""
        if self.host:
            params["headers"]["Host"] = self.host


def redirect(address: str, request: Any, **_: object) -> None:
    """Send a signed request to another URL, and keep its Host header. This is a boto3 hook."""
    url = urlsplit(request.url)
    request.headers["Host"] = url.netloc.removesuffix(":80")
    request.url = url._replace(netloc=urlsplit(address).netloc).geturl()


@contextmanager
def fault_proxy(connection: Connection, toxiproxy: Path) -> Iterator[tuple[Proxy, Route]]:
    """Run Toxiproxy in front of a server.

    Raises:
        ChaosError: The company's proxy needs TLS itself.
    """
    server = urlsplit(connection.endpoint)
    has_tls, credentials = server.scheme == "https", ""
    upstream = (server.hostname or "", server.port or (443 if has_tls else 80))
    with ExitStack() as stack:
        if connection.proxy is not None:
            via = urlsplit(connection.proxy)
            if via.scheme != "http":
                raise ChaosError(
                    f"TLS to the proxy {via.hostname} is not supported. Use its http:// URL."
                )
            upstream = (via.hostname or "", via.port or 80)
            credentials = "".join(via.netloc.rpartition("@")[:2])
        elif has_tls:
            is_open = threading.Event()
            is_open.set()
            port = stack.enter_context(relay((_LOOPBACK, 0), upstream, is_open, is_tunnel=True))
            upstream = (_LOOPBACK, port)
        proxy = stack.enter_context(proxy_to(toxiproxy, *upstream))
        if has_tls or connection.proxy is not None:
            yield proxy, Route(proxy.endpoint.replace("//", f"//{credentials}", 1))
        else:
            yield proxy, Route(host="" if server.hostname == _LOOPBACK else server.netloc)
