"""Start checks: every reason to refuse a start is found before anything is written.

The writes of a start bind later ones: the identity and format of the data directory and its
devices, the master keys that are needed, the nodes of the cluster. A start that was refused and has
changed nothing can be tried again with other settings, or by the version before.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.consensus.engine import check_engine
from rucket.daemon.membership.discovery import build_finder
from rucket.daemon.preflight import (
    check_addresses,
    check_encryption_keys,
    check_member_addresses,
    check_open_files,
    check_tls,
)
from rucket.daemon.wiring.replicated_log import shared_sealing_key
from rucket.datadir.access import check_mounts, check_ownership, is_in_use
from rucket.devices.node_devices import check_node_devices

if TYPE_CHECKING:
    from rucket.config.settings import Settings


def check_machine(settings: Settings) -> Settings:
    """Checks the settings that need no data directory, and the place of that directory.

    Returns:
        The settings, with the keys of `storage.encryption.key_file`.

    Raises:
        OperatingError: why a server can't start.
    """
    settings = settings.with_encryption_keys()
    check_tls(settings)
    check_open_files(settings)
    if settings.cluster.is_on:
        check_engine()
    check_mounts(settings.storage.data_dir, [str(each.path) for each in settings.storage.devices])
    return settings


def check_data(settings: Settings) -> None:
    """Looks at the data directory, its devices, and the keys that it needs.

    Raises:
        OperatingError: why a server can't start.
    """
    check_ownership(settings.storage.data_dir)
    check_node_devices(settings.storage)
    check_encryption_keys(settings)
    if settings.auth.sealing_key is None:
        settings.storage.directory.check_sealing_key(shared_sealing_key(settings.cluster))


def check_start(settings: Settings) -> bool:
    """Looks at all of it, and neither waits for anybody nor needs the data directory for itself.

    Returns:
        Whether a server runs on the data directory; its ports are taken then, and not looked at.

    Raises:
        OperatingError: why a server can't start.
    """
    settings = check_machine(settings)
    check_data(settings)
    if settings.cluster.discover:
        build_finder(settings.cluster)
    if is_in_use(settings.storage.data_dir):
        return True
    check_addresses(settings)
    if not settings.cluster.discover:
        check_member_addresses(settings)
    return False
