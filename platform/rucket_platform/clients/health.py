"""Unauthenticated liveness and readiness probes.

The probes do not verify a node's certificate, because the certificate names the public host rather
than the address of an individual node. They send nothing that an impostor could use.

This module uses only the standard library, because the load balancer imports it on hosts that have
only the server's dependencies.
"""

from __future__ import annotations

import ssl
from enum import StrEnum
from functools import cache
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlencode, urlsplit

from rucket_platform.clients.outbound_proxy import connect_through, proxy_headers

if TYPE_CHECKING:
    from collections.abc import Sequence

_LIVE = "/minio/health/live"
_READY = "/minio/health/ready"
_CAUGHT_UP = "/minio/health/caught-up"
_REGION_HEADER = "x-rucket-region"
_DEGRADED_HEADER = "x-rucket-degraded"


class Health(StrEnum):
    """The result of a readiness probe."""

    READY = "ready"
    NOT_READY = "not ready"
    UNREACHABLE = "unreachable"


class RegionProbe(NamedTuple):
    """The result of a readiness probe, with what the node reports about its region.

    Attributes:
        region: The region's name. Empty if the server's release does not report it.
        degradations: What fails although the node is ready: `reads`, `writes` or `commits`.
    """

    health: Health
    region: str = ""
    degradations: frozenset[str] = frozenset()


class _Response(NamedTuple):
    status: int | None
    region: str = ""
    degraded: str = ""


@cache
def _unverified_context() -> ssl.SSLContext:
    """Return a non-verifying SSL context. Cached, because creating it is slower than a probe."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def probe(endpoint: str, *, timeout_s: float, proxy: str | None = None) -> Health:
    """Probe the readiness of `endpoint` once."""
    return probe_region(endpoint, timeout_s=timeout_s, proxy=proxy).health


def probe_region(endpoint: str, *, timeout_s: float, proxy: str | None = None) -> RegionProbe:
    """Probe the readiness of `endpoint` once, and also return the state of its region."""
    status, region, degraded = _send_request(endpoint, _READY, timeout_s, proxy)
    if status is None:
        return RegionProbe(Health.UNREACHABLE)
    health = Health.READY if status == HTTPStatus.OK else Health.NOT_READY
    return RegionProbe(health, region, frozenset(filter(None, degraded.split(","))))


def has_all_writes(endpoint: str, sources: Sequence[str], *, timeout_s: float) -> bool | None:
    """Return whether a region confirms that it has all writes that other regions have acknowledged.

    The result is None if the server cannot tell, because its release is too old or it does not
    replicate with those regions.

    Args:
        sources: The names from `probe_region`. An empty name stands for all other regions.
    """
    query = urlencode({"from": ",".join(sources) if all(sources) else "*"})
    status = _send_request(endpoint, f"{_CAUGHT_UP}?{query}", timeout_s).status
    return None if status == HTTPStatus.NOT_FOUND else status == HTTPStatus.OK


def is_node_ready(endpoint: str, *, timeout_s: float) -> bool:
    """Return whether a node has started and can be administered.

    Unlike `probe`, this also succeeds while the region is catching up or cannot read objects.
    """
    return _send_request(endpoint, f"{_READY}?scope=node", timeout_s).status == HTTPStatus.OK


def first_ready_endpoint(endpoints: Sequence[str], *, timeout_s: float = 2.0) -> str:
    """Return the first endpoint that is ready, or the first endpoint if none is ready."""
    if len(endpoints) == 1:
        return endpoints[0]
    ready = (endpoint for endpoint in endpoints if is_node_ready(endpoint, timeout_s=timeout_s))
    return next(ready, endpoints[0])


def is_live(endpoint: str, *, timeout_s: float) -> bool:
    """Return whether the process behind `endpoint` passes its liveness check."""
    return _send_request(endpoint, _LIVE, timeout_s).status == HTTPStatus.OK


def _send_request(
    endpoint: str, path: str, timeout_s: float, proxy: str | None = None
) -> _Response:
    """Send a GET request. The status is None if there is no response."""
    url = urlsplit(endpoint)
    assert url.hostname is not None
    connection = (
        HTTPSConnection(url.hostname, url.port, timeout=timeout_s, context=_unverified_context())
        if url.scheme == "https"
        else HTTPConnection(url.hostname, url.port, timeout=timeout_s)
    )
    target, headers = url.path.rstrip("/") + path, {}
    try:
        if proxy is not None:
            connection.sock = connect_through(proxy, endpoint, timeout_s)
            if url.scheme == "https":
                context = _unverified_context()
                connection.sock = context.wrap_socket(connection.sock, server_hostname=url.hostname)
            else:
                target, headers = f"http://{url.netloc}{target}", proxy_headers(proxy)
        connection.request("GET", target, headers=headers)
        with connection.getresponse() as response:
            values = (response.getheader(name, "") for name in (_REGION_HEADER, _DEGRADED_HEADER))
            return _Response(response.status, *values)
    except OSError, HTTPException:
        return _Response(None)
    finally:
        connection.close()
