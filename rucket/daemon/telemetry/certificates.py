"""Reports when the certificates that the server uses expire."""

from __future__ import annotations

import datetime as dt
import logging
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn
from urllib.parse import parse_qsl

from pydantic import BaseModel

from rucket.daemon.tls_certificate import load_certificate
from rucket.model.errors import ConfigurationError
from rucket.net.cluster.member_identity import CERTIFICATE_LIFETIME_DAYS
from rucket.observe.metrics.health_metrics import CERTIFICATE_WARNING_S, CertificateMetrics

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.config.settings import Settings
    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Tasks

CHECK_INTERVAL_S: Final = 10.0

_DAY_S: Final = 24 * 60 * 60
_SERVER: Final = "server.tls_cert"
_FIELDS: Final = frozenset({"tls_cert", "client_cert", "ca_file"})
_DATABASE_PARAMETERS: Final = frozenset({"sslcert", "sslrootcert"})

_logger = logging.getLogger(__name__)


class CertificateFile(NamedTuple):
    """A PEM file and the setting that names it."""

    setting: str
    path: str

    @property
    def is_ca(self) -> bool:
        """Whether the file lists trusted CAs instead of a certificate chain."""
        return self.setting.endswith(("ca_file", "sslrootcert"))

    @property
    def is_reloaded(self) -> bool:
        """Whether the server uses a renewed file without a restart."""
        return self.setting == _SERVER or self.setting.startswith("database.")


_GENERATED: Final = CertificateFile("internal", "memory")
"""The certificate that a node generates. Prometheus would drop an empty path from its alerts."""


def certificate_files(settings: Settings) -> list[CertificateFile]:
    """Returns all certificate files that the settings name."""
    parameters = parse_qsl(settings.database.url.partition("?")[2])
    for_database = [
        CertificateFile(f"database.url {name}", path)
        for name, path in parameters
        if name in _DATABASE_PARAMETERS and path != "system"
    ]
    return sorted({*_files_in(settings, ""), *for_database})


def _files_in(value: object, name: str) -> Iterator[CertificateFile]:
    if isinstance(value, BaseModel):
        for field, each in value:
            yield from _files_in(each, f"{name}.{field}".lstrip("."))
    elif isinstance(value, tuple | list):
        for each in value:
            yield from _files_in(each, name)
    elif isinstance(value, Path) and name.rpartition(".")[2] in _FIELDS:
        yield CertificateFile(name, str(value))


class CertificateWatch:
    """Publishes the expiry time of each certificate, and logs a daily warning when it is close."""

    def __init__(self, settings: Settings, clock: Clock) -> None:
        self._key = settings.server.tls_key
        self._clock = clock
        self._files = certificate_files(settings)
        self._metrics = CertificateMetrics()
        self._expiry_s: dict[CertificateFile, float] = {}
        self._contents: dict[CertificateFile, bytes] = {}
        self._warning_due_s: dict[CertificateFile, float] = {}
        if settings.cluster.is_enabled or settings.geo.is_enabled:
            lifetime_s = CERTIFICATE_LIFETIME_DAYS * _DAY_S
            self._expiry_s[_GENERATED] = clock.wall_ms() / 1000 + lifetime_s

    async def run(self, tasks: Tasks) -> NoReturn:
        """Checks the certificates until cancelled."""
        while True:
            await tasks.run_blocking(self.check)
            await tasks.sleep(CHECK_INTERVAL_S if self._files else _DAY_S)

    def check(self) -> None:
        """Reads the files that have changed, and updates the metrics. This call blocks."""
        now_s = self._clock.wall_ms() / 1000
        for file in self._files:
            # While a file is unusable, the server keeps using the previous certificate.
            with suppress(OSError, ValueError, ConfigurationError):
                self._read(file, now_s)
        for file, expiry_s in self._expiry_s.items():
            self._metrics.expires(file.setting, file.path, expiry_s)
            is_close = expiry_s - now_s < CERTIFICATE_WARNING_S
            if is_close and now_s >= self._warning_due_s.get(file, now_s):
                self._warning_due_s[file] = now_s + _DAY_S
                _logger.warning(
                    "a certificate in %s (%s) %s on %s. Renew it%s",
                    file.path,
                    file.setting,
                    "expires" if now_s < expiry_s else "expired",
                    f"{dt.datetime.fromtimestamp(expiry_s, dt.UTC):%Y-%m-%d at %H:%M} UTC",
                    "" if file.is_reloaded else " and restart the server",
                )

    def _read(self, file: CertificateFile, now_s: float) -> None:
        if file in self._contents and not file.is_reloaded:
            return
        pem = Path(file.path).read_bytes()
        if pem == self._contents.get(file):
            return
        from rucket.net.certificate_dates import chain_expiry_s, trust_expiry_s

        if file.setting == _SERVER and self._key is not None:
            load_certificate(Path(file.path), self._key)
        self._expiry_s[file] = trust_expiry_s(pem, now_s) if file.is_ca else chain_expiry_s(pem)
        self._contents[file] = pem
