"""Installs the server's TLS certificate. The server reloads it when the files change."""

from __future__ import annotations

import ssl
import time
import urllib.parse

from rucket_platform.hosts.agent import layout, server, system
from rucket_platform.hosts.agent.messages import (
    InstallCertificateRequest,
    InstallCertificateResponse,
    Refused,
)
from rucket_platform.hosts.agent.ownership import require_owner

FILE_NAMES = ("certificate.pem", "key.pem")


def install_certificate(request: InstallCertificateRequest) -> InstallCertificateResponse:
    """Install a certificate.

    A node that is serving TLS gets a new certificate only while the caller holds the rolling update
    lock for that node. If the node is unhealthy afterwards, the previous certificate is restored.
    If the node is not serving TLS, the certificate is validated the next time the node starts.
    """
    require_owner(request["owner"])
    desired = dict(zip(FILE_NAMES, (request["certificate"], request["key"]), strict=True))
    previous = {name: system.read(layout.SETTINGS / "tls" / name) for name in desired}
    is_renewal = previous != desired and _serves_tls()
    if is_renewal and not request["has_turn"]:
        return {"needs_turn": True}
    _write(desired)
    if is_renewal:
        # With new settings, a node may become ready only after all nodes have restarted.
        will_restart = system.read(layout.SETTINGS / "applied") != request["digest"]
        reason = _renewal_failure(request["timeout_s"], will_restart=will_restart)
        if reason:
            _write({name: text for name, text in previous.items() if text is not None})
            raise Refused(
                "the new certificate could not be applied, so the node's previous certificate "
                f"was restored: {reason}"
            )
    return {"needs_turn": False}


def _serves_tls() -> bool:
    try:
        health_url = server.local_url(server.READY_PATH)
    except Refused:
        return False
    return health_url.startswith("https:") and server.is_ready(health_url)


def _write(texts: dict[str, str]) -> None:
    account = system.account()
    directory = layout.SETTINGS / "tls"
    for path in (layout.SETTINGS, directory):
        system.create_directory(path, 0o750, account)
    for name, text in texts.items():
        if system.read(directory / name) != text:
            system.write(directory / name, text, 0o600, account)


def _renewal_failure(timeout_s: float, *, will_restart: bool) -> str:
    """Wait until the server presents the new certificate and is ready.

    Returns the reason for a failure, or an empty string on success.
    """
    certificate, key = (layout.SETTINGS / "tls" / name for name in FILE_NAMES)
    try:
        # The server loads the files in the same way, but only logs a failure.
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate, key, password="")
    except ssl.SSLError as error:
        return f"the new certificate can't be used on the host: {error}"
    chain, health_url = (
        "".join(certificate.read_text().split()),
        server.local_url(server.READY_PATH),
    )
    deadline_s = time.monotonic() + timeout_s
    while True:
        presented = _presented_certificate(health_url)
        if not presented or "".join(presented.split()) not in chain:
            reason = f"the node did not serve the new certificate within {timeout_s:g} s"
        elif not will_restart and not server.is_ready(health_url):
            reason = f"the node was not ready with the new certificate within {timeout_s:g} s"
        else:
            return ""
        if time.monotonic() > deadline_s:
            return f"{reason}. See `journalctl -u rucket` on the host"
        time.sleep(system.POLL_INTERVAL_S)


def _presented_certificate(url: str) -> str:
    """Return the certificate in PEM, or an empty string if the handshake fails."""
    parts = urllib.parse.urlsplit(url)
    try:
        address = (str(parts.hostname), parts.port or 443)
        return ssl.get_server_certificate(address, timeout=server.HEALTH_TIMEOUT_S)
    except OSError:
        return ""
