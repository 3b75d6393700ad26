"""Preflight checks that run before a server starts its processes."""

from __future__ import annotations

import errno
import socket
import time
from typing import TYPE_CHECKING, Final

from rucket.daemon.children.process_control import raise_open_files_limit
from rucket.daemon.tls_certificate import load_certificate
from rucket.datadir.key_registry import KeyRegistry
from rucket.devices.file_caches import FILES_PER_DEVICE_MAX, cached_files_max
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import (
    ConfigurationError,
    OperatingError,
)
from rucket.observe.log import get_logger
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from rucket.config.default_sizes import MemoryShare
    from rucket.config.settings import Settings
    from rucket.model.encoding.bind_address import BindAddress


OPEN_FILES_MIN: Final = 256
OPEN_FILES_RECOMMENDED: Final = 4096
OPEN_FILES_OVERHEAD: Final = 512

_PORT_WAIT_S: Final = 0.5
_POLL_INTERVAL_S: Final = 0.05

_log = get_logger(__name__)


def check_encryption_keys(settings: Settings) -> None:
    """Checks that all required master keys are configured and that the KMS files are readable.

    Raises:
        ConfigurationError: a key is missing, or a file is unusable.
        OperatingError: the key registry cannot be read.
    """
    registry = KeyRegistry(OsDisk(), settings.storage.directory.key_registry)
    has_peers = settings.cluster.is_enabled and not settings.is_one_machine
    registry.check(settings.storage.encryption.key_ring(), has_peers=has_peers)
    vault = settings.storage.encryption.vault
    if vault.key_service() is not None:
        vault.read_token()


def register_master_key(settings: Settings) -> None:
    """Registers the active master key.

    Call this with the data directory locked and after all checks have passed. Once a key is
    registered, the server cannot start without it.

    Raises:
        OperatingError: the key registry cannot be written.
    """
    ring = settings.storage.encryption.key_ring()
    if ring is not None:
        registry = KeyRegistry(OsDisk(), settings.storage.directory.key_registry)
        registry.add(ring.active.key_id, SystemClock().wall_ms())


def check_addresses(settings: Settings) -> None:
    """Checks that the server can listen on its addresses.

    Gateways share their port with SO_REUSEPORT, so a second server could bind it too and take half
    of the clients. The probe therefore binds without that option.

    Raises:
        OperatingError: an address is in use or does not belong to this machine.
    """
    _probe("server.bind", settings.server.bind_address)
    if settings.metrics.enabled:
        _probe("metrics.port", settings.metrics_address)
    if settings.console.enabled:
        _probe("console.bind", settings.console_address)
    if settings.geo.is_enabled:
        _probe(*_region_address(settings))


def _region_address(settings: Settings) -> tuple[str, BindAddress]:
    """Returns the listen address for inter-region traffic, along with the name of its setting."""
    setting = "geo.bind" if settings.geo.bind else "geo.regions"
    return setting, settings.region_address


def check_member_addresses(settings: Settings) -> None:
    """Checks that a cluster node can listen for its peers. Discovery must already have finished.

    Raises:
        ConfigurationError: another setting of this server uses the same port.
        OperatingError: an address is in use or does not belong to this machine.
    """
    cluster = settings.cluster
    if not cluster.is_enabled:
        return
    used_addresses = {"server.bind": settings.server.bind_address}
    if settings.metrics.enabled:
        used_addresses["metrics.port"] = settings.metrics_address
    if settings.console.enabled:
        used_addresses["console.bind"] = settings.console_address
    if settings.geo.is_enabled:
        used_addresses.update([_region_address(settings)])
    setting = "cluster.bind" if cluster.bind else f"{cluster.node_id} in cluster.peers"
    addresses = (cluster.bind_address, cluster.blob_bind_address)
    for address in addresses:
        for name, other in used_addresses.items():
            if address.overlaps(other):
                raise ConfigurationError(
                    f"{setting} and {name} both need port {address.port}. Cluster traffic uses "
                    f"two consecutive ports, starting at {cluster.bind_address}"
                )
    for address in addresses:
        _probe(setting, address, "set cluster.bind if peers reach this node at a different address")


def check_open_files(settings: Settings) -> None:
    """Raises the open file limit, and warns if the limit is still low.

    Raises:
        OperatingError: the limit is too low to run a server.
    """
    limit = raise_open_files_limit()
    if limit < OPEN_FILES_MIN:
        raise OperatingError(
            f"the open file limit is {limit}, but a server needs at least {OPEN_FILES_MIN}: "
            "raise the hard limit (ulimit -Hn)"
        )
    needed = settings.server.max_connections + OPEN_FILES_OVERHEAD
    device_count = len(settings.storage.devices) or 1
    if limit < max(OPEN_FILES_RECOMMENDED, needed + cached_files_max(limit, device_count)):
        _log.warning(
            "the open file limit is low. Raise the hard limit (ulimit -Hn) or lower "
            "server.max_connections",
            limit=limit,
            advised=max(OPEN_FILES_RECOMMENDED, needed + FILES_PER_DEVICE_MAX * device_count),
        )


def warn_about_memory(share: MemoryShare) -> None:
    """Reports a memory limit that is too low. The server still starts, because it may stay idle."""
    if shortage := share.describe_shortage():
        _log.error("the memory limit is too low", reason=shortage)


def check_tls(settings: Settings) -> None:
    """Checks that the certificate, its key and the CA files of replication targets can be loaded.
    Warns if clients would reject the certificate.

    Raises:
        ConfigurationError: a file cannot be loaded.
    """
    certificate, key = settings.server.tls_cert, settings.server.tls_key
    if certificate is not None and key is not None:
        from rucket.net.certificate_dates import validity_problem

        load_certificate(certificate, key)
        if reason := validity_problem(certificate, SystemClock().wall_ms()):
            _log.warning(
                "clients will reject the certificate. Renew it, and the server will load the new "
                "certificate without a restart",
                tls_cert=str(certificate),
                reason=reason,
            )
    for target in settings.replication.targets:
        target.tls()


def _probe(setting: str, address: BindAddress, hint: str = "") -> None:
    family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
    for attempt in range(round(_PORT_WAIT_S / _POLL_INTERVAL_S) + 1):
        with socket.socket(family, socket.SOCK_STREAM) as probe:
            # Ignore connections of an earlier server that are in TIME_WAIT.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((address.host, address.port))
            except OSError as error:
                if error.errno == errno.EADDRINUSE and attempt * _POLL_INTERVAL_S < _PORT_WAIT_S:
                    time.sleep(_POLL_INTERVAL_S)
                    continue
                raise OperatingError(
                    f"can't listen on {address} ({setting}): {error.strerror}. To fix this, "
                    f"{hint or f'set {setting} to a free address'}"
                ) from error
            return
