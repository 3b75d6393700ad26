"""Selects the HTTP proxy for an outgoing connection, and opens a tunnel through it.

Source: RFC 9110, section 9.3.6 (CONNECT).
"""

from __future__ import annotations

import base64
import ipaddress
import re
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote, urlsplit

if TYPE_CHECKING:
    import socket

USER_AGENT: Final = "rucket"

_HEADERS_SIZE_BYTES_MAX: Final = 16 * 1024
_STATUS_LINE: Final = re.compile(rb"HTTP/1\.[01] ([0-9]{3})\s")
_HOST: Final = re.compile(r"[\w.:-]+", re.ASCII)
_LOOPBACK: Final = ("localhost", "127.0.0.0/8", "::1")


@dataclass(frozen=True, slots=True)
class Proxy:
    """An HTTP proxy.

    Attributes:
        exceptions: The domains, addresses and networks that are reached directly.
        credentials: ``USER:PASSWORD`` for Basic authentication, or an empty string.
        forwards_http: Whether plain HTTP requests are sent to the proxy without a tunnel.
        needs_tls: Whether the proxy's URL starts with ``https://``, which is not supported.
    """

    host: str
    port: int
    exceptions: tuple[str, ...] = ()
    credentials: str = field(default="", repr=False)
    forwards_http: bool = False
    needs_tls: bool = False

    def applies_to(self, host: str, port: int = 0) -> bool:
        """Returns whether connections to the host and port of a URL use this proxy."""
        exceptions = (each.removesuffix(f":{port}") for each in self.exceptions)
        return not any(_matches(host, each) for each in (*_LOOPBACK, *self.exceptions, *exceptions))

    @property
    def headers(self) -> dict[str, str]:
        """The headers of each request that the proxy receives."""
        encoded = base64.b64encode(self.credentials.encode()).decode()
        return {"Proxy-Authorization": f"Basic {encoded}"} if encoded else {}

    def open_tunnel(self, sock: socket.socket, host: str, port: int, timeout_s: float) -> None:
        """Turns a connection to the proxy into a connection to `host`.

        Raises:
            OSError: The proxy refused the tunnel or did not respond within `timeout_s`.
        """
        if _HOST.fullmatch(host) is None:
            raise OSError(f"{host!r} is not a valid DNS name")
        target = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        lines = [f"CONNECT {target} HTTP/1.1", f"Host: {target}", f"User-Agent: {USER_AGENT}"]
        lines += [f"{name}: {value}" for name, value in self.headers.items()]
        sock.sendall("\r\n".join([*lines, "", ""]).encode())
        status = _STATUS_LINE.match(_read_headers(sock, time.perf_counter() + timeout_s))
        if status is None:
            raise OSError("the response is not HTTP. Check the proxy's URL")
        if not status[1].startswith(b"2"):
            raise OSError(
                f"CONNECT {target} was refused with status {status[1].decode()}. Check the "
                "proxy's credentials and rules, or add the host to no_proxy"
            )
        sock.settimeout(timeout_s)


type Proxies = Mapping[str, Proxy]
"""The proxy for each URL scheme. A scheme without an entry uses direct connections."""

DIRECT: Final[Proxies] = {}

_default_proxies: Final[dict[str, Proxy]] = {}


def set_default_proxies(proxies: Proxies) -> None:
    """Sets the proxies of this process and its future children. Call this at startup."""
    _default_proxies.clear()
    _default_proxies.update(proxies)


def select_proxy(proxies: Proxies | None, scheme: str, host: str, port: int) -> Proxy | None:
    """Returns the proxy for a server, if any. If `proxies` is None, the defaults apply."""
    proxy = (_default_proxies if proxies is None else proxies).get(scheme)
    return proxy if proxy is not None and proxy.applies_to(host, port) else None


def parse_proxy_variables(variables: Mapping[str, str]) -> Proxies:
    """Converts the result of `urllib.request.getproxies` for a client command.

    The rule is boto3's, except that loopback addresses never use a proxy and ``NO_PROXY`` may
    contain networks. Proxies such as Squid allow tunnels only to port 443 by default.
    """
    exceptions = tuple(variables.get("no", "").replace(",", " ").split())
    proxies = {}
    for scheme in ("http", "https"):
        url = variables.get(scheme, "")
        with suppress(ValueError):
            parts = urlsplit(url if "://" in url else f"http://{url}")
            if parts.scheme in {"http", "https"} and parts.hostname:
                credentials = unquote(parts.netloc.rpartition("@")[0])
                proxies[scheme] = Proxy(
                    parts.hostname,
                    parts.port or 80,
                    exceptions,
                    credentials,
                    forwards_http=True,
                    needs_tls=parts.scheme == "https",
                )
    return proxies


def _matches(host: str, exception: str) -> bool:
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(
            exception.strip("[]"), strict=False
        )
    except ValueError:
        domain = exception.lower().removeprefix("*").strip(".")
        return exception == "*" or f".{host.rstrip('.')}".endswith(f".{domain}")


def _read_headers(sock: socket.socket, deadline_s: float) -> bytes:
    """Reads one byte at a time, because everything after the headers belongs to the tunnel."""
    received = bytearray()
    while not received.endswith((b"\n\r\n", b"\n\n")):
        remaining_s = deadline_s - time.perf_counter()
        if remaining_s <= 0:
            raise TimeoutError("timed out")
        sock.settimeout(remaining_s)
        byte = sock.recv(1)
        if not byte or len(received) >= _HEADERS_SIZE_BYTES_MAX:
            raise OSError("the response is incomplete or too large")
        received += byte
    return bytes(received)
