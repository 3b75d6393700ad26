"""Checks the certificates that an endpoint presents, which may differ from those in the state."""

from __future__ import annotations

import ipaddress
import socket
import ssl
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.clients.outbound_proxy import connect_through
from rucket_platform.verify.results import Evidence, Status

if TYPE_CHECKING:
    from rucket_platform.clients.connection import Connection

_TIMEOUT_S = 15


def check_certificate(connection: Connection, days_min: int) -> Evidence:
    """Require a trusted chain in which every certificate stays valid for `days_min` days."""
    url = urlsplit(connection.endpoint)
    host = url.hostname or ""
    if url.scheme != "https":
        if _is_loopback(host):
            text = "The endpoint uses plain HTTP on this machine."
            return Evidence(text, Status.NOT_APPLICABLE, "Plain HTTP on loopback")
        return Evidence("Traffic is not encrypted. Enable TLS.", Status.WARNING, "Plain HTTP")
    context = ssl_context_for(connection.authority)
    try:
        with (
            _connect(connection) as plain,
            context.wrap_socket(plain, server_hostname=host) as secured,
        ):
            # Python has no public way to read the chain's dates.
            session: Any = secured._sslobj  # type: ignore[attr-defined]  # noqa: SLF001
            chain = [certificate.get_info() for certificate in session.get_verified_chain()]
    except ssl.SSLCertVerificationError as error:
        return Evidence(
            f"The certificate of {url.netloc} is invalid: {error.verify_message.rstrip('.')}. "
            "Replace it, or pass --ca-bundle if its CA is private.",
            Status.FAILED,
        )
    except OSError as error:
        return Evidence(f"The TLS handshake with {url.netloc} failed: {error}", Status.UNCHECKED)
    expiry_s, depth = min(
        (ssl.cert_time_to_seconds(certificate["notAfter"]), depth)
        for depth, certificate in enumerate(chain)
    )
    expiry = datetime.fromtimestamp(expiry_s, UTC)
    days = (expiry - datetime.now(UTC)).days
    text = f"The {'CA ' * bool(depth)}certificate of {url.netloc} expires on {expiry:%Y-%m-%d}"
    if days < days_min:
        return Evidence(f"{text}, in less than {days_min} days. Renew it.", Status.FAILED)
    return Evidence(f"{text}. It is trusted and matches the host.", brief=f"Valid for {days} days")


def _connect(connection: Connection) -> socket.socket:
    if connection.proxy is not None:
        return connect_through(connection.proxy, connection.endpoint, _TIMEOUT_S)
    url = urlsplit(connection.endpoint)
    return socket.create_connection((url.hostname, url.port or 443), _TIMEOUT_S)


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
