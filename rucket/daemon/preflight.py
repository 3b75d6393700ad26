"""Preflight checks, before a server starts its processes."""

from __future__ import annotations

import errno
import socket
import time
from typing import TYPE_CHECKING, Final

from rucket.daemon.process_control import raise_open_files_limit
from rucket.daemon.tls_certificate import load_certificate
from rucket.datadir.key_registry import KeyRegister
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import (
    ConfigurationError,
    OperatingError,
)
from rucket.net.certificate_dates import why_refused
from rucket.observe.log import get_logger
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.model.bind_address import BindAddress


OPEN_FILES_MIN: Final = 256
OPEN_FILES_ADVISED: Final = 4096
OPEN_FILES_BESIDES_CONNECTIONS: Final = 512

_PORT_WAIT_S: Final = 0.5
_POLL_INTERVAL_S: Final = 0.05

_log = get_logger(__name__)


def check_encryption_keys(settings: Settings) -> None:
    """Finds out whether the master keys that objects are encrypted under are there, and the files
    that a key service takes.

    Raises:
        ConfigurationError: a key is missing, or a file can't be used.
        OperatingError: the list of master keys can't be read.
    """
    register = KeyRegister(OsDisk(), settings.storage.directory.key_register)
    register.check(settings.storage.encryption.key_ring())
    vault = settings.storage.encryption.vault
    if vault.key_service() is not None:
        vault.read_token()


def list_master_key(settings: Settings) -> None:
    """Lists the master key that will be used from now on. The data directory is locked, and nothing
    is in the way of a start any more: a listed key has to be configured at every later one.

    Raises:
        OperatingError: the list can't be written.
    """
    ring = settings.storage.encryption.key_ring()
    if ring is not None:
        register = KeyRegister(OsDisk(), settings.storage.directory.key_register)
        register.add(ring.active.key_id, SystemClock().wall_ms())


def check_addresses(settings: Settings) -> None:
    """Finds out whether the server will be able to listen.

    Gateway processes share their port (SO_REUSEPORT), so that two servers would share it as well,
    each with half of the clients. That is why it is tried without sharing first.

    Raises:
        OperatingError: another process listens there, or it is no address of this machine.
    """
    _probe("server.bind", settings.server.bind_address)
    if settings.metrics.enabled:
        _probe("metrics.port", settings.metrics_address)
    if settings.geo.is_on:
        _probe(*_region_address(settings))


def _region_address(settings: Settings) -> tuple[str, BindAddress]:
    """Where this node listens for other regions, and the setting that says so."""
    setting = "geo.bind" if settings.geo.bind else "geo.regions"
    return setting, settings.geo.bind_address(settings.server.region)


def check_member_addresses(settings: Settings) -> None:
    """Finds out whether a node of a cluster will be able to listen for the others, which are known.

    Raises:
        ConfigurationError: the server itself needs a port for something else.
        OperatingError: another process listens there, or it is no address of this machine.
    """
    cluster = settings.cluster
    if not cluster.is_on:
        return
    taken = {"server.bind": settings.server.bind_address}
    if settings.metrics.enabled:
        taken["metrics.port"] = settings.metrics_address
    if settings.geo.is_on:
        taken.update([_region_address(settings)])
    setting = "cluster.bind" if cluster.bind else f"{cluster.node_id} in cluster.peers"
    addresses = (cluster.bind_address, cluster.copies_bind_address)
    for address in addresses:
        for name, other in taken.items():
            if address.overlaps(other):
                raise ConfigurationError(
                    f"{setting} and {name} both need port {address.port}: nodes reach each other "
                    f"at {cluster.bind_address} and at the port above it"
                )
    for address in addresses:
        _probe(setting, address, "cluster.bind says where to listen if others use another address")


def check_open_files(settings: Settings) -> None:
    """Raises the limit on open files, and complains where that isn't enough.

    Raises:
        OperatingError: nothing would work with it.
    """
    limit = raise_open_files_limit()
    if limit < OPEN_FILES_MIN:
        raise OperatingError(
            f"this user may open {limit} files; a server needs {OPEN_FILES_MIN} (ulimit -Hn)"
        )
    wanted = settings.server.max_connections + OPEN_FILES_BESIDES_CONNECTIONS
    if limit < max(OPEN_FILES_ADVISED, wanted):
        _log.warning(
            "few open files are allowed: raise the hard limit (ulimit -Hn) or lower "
            "server.max_connections",
            limit=limit,
            advised=max(OPEN_FILES_ADVISED, wanted),
        )


def check_tls(settings: Settings) -> None:
    """Finds out whether certificate and key can be used, and complains where clients refuse them;
    and whether the certificates that targets of replication are known by can be read.

    Raises:
        ConfigurationError: they can't.
    """
    certificate, key = settings.server.tls_cert, settings.server.tls_key
    if certificate is not None and key is not None:
        load_certificate(certificate, key)
        if reason := why_refused(certificate, SystemClock().wall_ms()):
            _log.warning(
                "clients refuse the certificate: renew it, no restart is needed",
                tls_cert=str(certificate),
                reason=reason,
            )
    for target in settings.replication.targets:
        target.tls()


def _probe(setting: str, address: BindAddress, hint: str = "") -> None:
    family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
    for attempt in range(round(_PORT_WAIT_S / _POLL_INTERVAL_S) + 1):
        with socket.socket(family, socket.SOCK_STREAM) as probe:
            # Connections of an earlier server that linger (TIME_WAIT) don't count.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((address.host, address.port))
            except OSError as error:
                if error.errno == errno.EADDRINUSE and attempt * _POLL_INTERVAL_S < _PORT_WAIT_S:
                    time.sleep(_POLL_INTERVAL_S)
                    continue
                raise OperatingError(
                    f"can't listen on {address} ({setting}): {error.strerror}; "
                    f"{hint or f'give {setting} an address that is free'}"
                ) from error
            return
