"""Loads the server's TLS certificate at startup and reloads it when its files change.

A renewal writes the certificate and the key separately. The previous pair stays in use until the
new files match, so no client is rejected. Open connections keep their certificate.
"""

from __future__ import annotations

import ssl
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import ConfigurationError
from rucket.observe.log import get_logger
from rucket.runtime.asyncio_tasks import AsyncioTasks

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.config.settings import ServerSettings
    from rucket.daemon.children.child import StopSignal
    from rucket.net.http.server import HttpServer
    from rucket.ports.tasks import Tasks

CHECK_INTERVAL_S: Final = 2.0

_log = get_logger(__name__)


def load_certificate(certificate: Path, key: Path) -> ssl.SSLContext:
    """Builds the TLS context for client connections.

    Args:
        certificate: `server.tls_cert`.
        key: `server.tls_key`.

    Raises:
        ConfigurationError: the certificate or the key cannot be loaded.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    _prefer_aes_128(context)
    try:
        # Without a password argument, OpenSSL would prompt on the terminal for an encrypted key.
        context.load_cert_chain(certificate, key, password="")
    except (OSError, ValueError) as error:
        raise ConfigurationError(
            f"server.tls_cert {certificate} and server.tls_key {key} can't be used: {error}. "
            "Both must be PEM files, and the key must not be encrypted"
        ) from error
    return context


def _prefer_aes_128(context: ssl.SSLContext) -> None:
    """Puts the cheapest TLS 1.3 cipher suite first, without enabling or disabling any suite."""
    suites = [each["name"] for each in context.get_ciphers() if each["protocol"] == "TLSv1.3"]
    suites.sort(key=lambda name: name != "TLS_AES_128_GCM_SHA256")
    context.set_ciphersuites(":".join(suites))


class ReloadingCertificate:
    """A certificate that is reloaded when its files change. All methods block.

    Attributes:
        context: the TLS context for the most recent valid certificate and key.

    Raises:
        ConfigurationError: the initial certificate and key cannot be loaded.
    """

    def __init__(self, certificate: Path, key: Path) -> None:
        self._files = (certificate, key)
        self._state = self._fingerprint()
        self._refused_state: object = None
        self.context = load_certificate(certificate, key)

    def reload(self) -> bool:
        """Reloads the files if they have changed, and returns whether a new pair was loaded."""
        state = self._fingerprint()
        if state == self._state:
            return False
        try:
            self.context = load_certificate(*self._files)
        except ConfigurationError as error:
            if state != self._refused_state:
                _log.warning(
                    "cannot load the new TLS certificate, so the previous certificate stays in use",
                    reason=str(error),
                )
            self._refused_state = state
            return False
        self._state = state
        _log.info("reloaded the certificate", tls_cert=str(self._files[0]))
        return True

    def _fingerprint(self) -> tuple[tuple[int, int, int], ...]:
        """Returns a fingerprint of the files. Call this before reading the files, so that no change
        is missed.
        """
        try:
            found = [file.stat() for file in self._files]
        except OSError:
            return ()
        return tuple((each.st_ino, each.st_size, each.st_mtime_ns) for each in found)


async def wait_for_certificate(
    settings: ServerSettings, stop: StopSignal
) -> ReloadingCertificate | None:
    """Waits for a gateway's initial certificate. Returns None if TLS is disabled or `stop` is set.

    The server started with a valid pair, so an invalid pair means that a renewal is in progress. If
    the gateway exited instead of waiting, repeated exits would stop the whole server.
    """
    certificate, key = settings.tls_cert, settings.tls_key
    if certificate is None or key is None:
        return None
    logged_reason = ""
    with closing(AsyncioTasks(1)) as tasks:
        while not stop.is_set():
            try:
                return ReloadingCertificate(certificate, key)
            except ConfigurationError as error:
                if str(error) != logged_reason:
                    logged_reason = str(error)
                    _log.warning(
                        "the gateway is waiting for a usable certificate", reason=logged_reason
                    )
            with suppress(TimeoutError):
                await tasks.within(CHECK_INTERVAL_S, stop.wait())
    return None


async def watch_certificate(
    certificate: ReloadingCertificate, server: HttpServer, tasks: Tasks
) -> NoReturn:
    """Keeps the server's certificate up to date until cancelled."""
    while True:
        await tasks.sleep(CHECK_INTERVAL_S)
        if await tasks.run_blocking(certificate.reload):
            server.set_tls_context(certificate.context)
